// Refuses keys and edits that a local store can't serve.

import { refused } from "../json.ts";
import { joined } from "./batch.ts";
import type { Part } from "./device.ts";

/** Throws if the key is outside the local store's prefix. */
export function checkKey(key: string, prefix = ""): void {
  if (typeof key !== "string") throw refused("a key must be a string", "bad-key");
  if (!key.startsWith(prefix)) throw refused(`${key} has another prefix`, "not-seen");
}

/** Throws if these parts can't be sent as a batch. */
export function checkParts(parts: readonly Part[], prefix = ""): void {
  for (const { key, onlyIf, ttl } of parts) {
    if (typeof (ttl ?? "") !== "string") throw refused('a ttl is a text, such as "60s"', "bad-option");
    // The feed's token covers more than the prefix, but the author saw nothing else.
    checkKey(key, prefix);
    if (onlyIf !== undefined && onlyIf !== "present")
      throw refused('onlyIf needs the online client, or "present"', "bad-option");
  }
  for (const { key, ops, ttl } of joined([{ parts }]))
    if (ops.some(({ op }) => op === "delete") && (ttl || ops.some(({ op }) => op !== "delete")))
      throw refused(`an edit can't both delete and change ${key}`, "bad-edit");
}
