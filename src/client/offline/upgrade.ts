// Rewrites the edits that an older version of the application has left.

import { refused, toJson } from "../json.ts";
import { checkNames } from "../options.ts";
import type { Op } from "../recorder.ts";
import { onlyRemoves } from "../recorder.ts";
import { joined } from "./batch.ts";
import type { Edit, Part, Refusal } from "./device.ts";
import { placeOf } from "./places.ts";
import type { OfflineOptions } from "./types.ts";

/** A removal takes only what its author saw, so at another place it would succeed and do nothing. */
const MOVED = {
  slug: "seen-lost",
  detail: "upgrade has moved a removal to a place whose values its author has not seen",
};

/** Returns the edit as this version would have made it, or else with a refusal. Its name stays, so that a mark still finds it. */
export function upgraded(edit: Edit, { version = 0, upgrade, prefix }: OfflineOptions): Edit {
  const { version: from = 0, saw, refusal } = edit;
  if (from >= version) return edit;
  try {
    if (!upgrade) throw new Error("openOffline has no upgrade");
    const parts = JSON.parse(toJson(upgrade(JSON.parse(toJson(edit.parts)), from) ?? [])) as Part[];
    if (!(parts.length > 0 && parts.every(({ ops }) => ops.length > 0 && ops.every(isOnePlace))))
      throw new Error("upgrade must return records with operations, and one in each update");
    // A node would count 1.
    if (parts.some(({ ops }) => ops.some(lacksAmount))) throw new Error("upgrade must give each count its `by`");
    for (const part of parts) checkNames(part, "key ops ttl onlyIf");
    checkParts(parts, prefix);
    const sights = parts.map(({ key, ops }) => {
      const at = edit.parts.findIndex((part) => part.key === key);
      const old = edit.parts[at]?.ops.map(toJson) ?? [];
      // The members that a value changes are known only for the operations that have stayed as they were.
      const changed = ops.map((op) => saw?.[at]?.changed[old.indexOf(toJson(op))]);
      return { revision: undefined, sawMore: undefined, ...saw?.[at], changed };
    });
    const before = removalsOf(edit.parts);
    const isMoved = before.length > 0 && removalsOf(parts).some((place) => !before.includes(place));
    // These refusals say that the edit may have counted, or have it act on what shows anyway.
    const isDecided = /unknown|restored/.test(refusal?.slug ?? "");
    return { ...edit, parts, version, saw: saw && sights, ...(isMoved && !isDecided && { refusal: MOVED }) };
  } catch (cause) {
    const detail = `this edit of version ${from} can't be upgraded: ${cause}`;
    // An earlier refusal may say that the edit has counted.
    return { ...edit, refusal: refusal ?? { slug: "upgrade-failed", detail } };
  }
}

/** Such a refusal may have come about when the copy was opened, before the application could hear of it. */
export function isOfUpgrade({ slug, detail }: Refusal): boolean {
  return slug === "upgrade-failed" || detail === MOVED.detail;
}

/** The places at which these parts remove values without leaving a new one, which would show as a conflict. */
function removalsOf(parts: readonly Part[]): string[] {
  return parts.flatMap(({ key, ops }) => ops.filter(onlyRemoves).map((op) => toJson([key, placeOf(op)[1]])));
}

function lacksAmount(outer: Op): boolean {
  const [{ op, by }] = placeOf(outer);
  return /crement|take|give/.test(op) && by === undefined;
}

function isOnePlace({ op, ops }: Op): boolean {
  return op !== "update" || ((ops as Op[]).length === 1 && (ops as Op[]).every(isOnePlace));
}

/** Throws if the key is outside the copy, which knows nothing of its record. */
export function checkKey(key: string, prefix = ""): void {
  if (!key.startsWith(prefix)) throw refused(`${key} has another prefix`, "not-seen");
}

/** Throws if a batch can't do what these parts say. */
export function checkParts(parts: readonly Part[], prefix = ""): void {
  for (const { key, onlyIf, ttl } of parts) {
    if (ttl && typeof ttl !== "string") throw refused('a ttl is a text, such as "60s"', "bad-option");
    // The feed's token covers more than the prefix, but the author saw nothing else.
    checkKey(key, prefix);
    if (onlyIf !== undefined && onlyIf !== "present")
      throw refused('onlyIf needs the online client, or "present"', "bad-option");
  }
  for (const { key, ops, ttl } of joined([{ parts }]))
    if (ops.some(({ op }) => op === "delete") && (ttl || ops.some(({ op }) => op !== "delete")))
      throw refused(`an edit can't both delete and change ${key}`, "bad-edit");
}
