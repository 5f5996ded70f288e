import { utf8Header } from "./headers.ts";
import { refused } from "./json.ts";
import { checkWriteOptions } from "./options.ts";
import type { Placed, Transport } from "./transport.ts";
import type { Condition, WriteOptions } from "./types.ts";

/** Tells nodes to leave the new value out of their answer. */
export const WITHOUT_VALUE = { prefer: "return=minimal" };

/** Its path must end so that a query parameter can follow. */
export interface Write extends Placed {
  /** A node that lacks what the session has seen would confirm such a write, and leave the values. */
  readonly removes?: boolean;
}

/** Sends a write with its options. */
export function write(transport: Transport, ask: Write, options: WriteOptions = {}): Promise<Response> {
  checkWriteOptions(options);
  const { reason, durable, w = durable, ttl, idempotencyKey, onlyIf } = options;
  if (idempotencyKey === "") throw refused("an empty idempotencyKey names no write", "bad-option");
  const { ifMatch, ifNoneMatch } = conditionOf(onlyIf);
  const needsSession = ask.removes && !transport.options.evenIfOlder;
  const headers = {
    "content-type": "application/json",
    "starling-reason": reason && utf8Header(reason),
    // Programs without types pass the number of an order, which may be 0.
    "idempotency-key": (idempotencyKey ?? undefined) === undefined ? undefined : utf8Header(String(idempotencyKey)),
    "if-match": ifMatch,
    "if-none-match": ifNoneMatch,
    ...ask.headers,
    ...(needsSession && { prefer: ["session", ask.headers?.prefer ?? []].flat().join() }),
  };
  const path = `${ask.path}${ttl ? `ttl=${ttl}&` : ""}${w ? `w=${w}` : ""}`;
  // A holder checks a condition against its own data, so clients with and without a shard map must ask the same node.
  return transport.write({ ...ask, headers, path, place: onlyIf === undefined ? ask.place : undefined });
}

/** Converts `onlyIf` to the names that batches and headers use. */
export function conditionOf(onlyIf: Condition | undefined): {
  readonly ifMatch?: string;
  readonly ifNoneMatch?: string;
} {
  if (onlyIf === undefined) return {};
  const tag = onlyIf === "present" || onlyIf === "absent" ? null : onlyIf?.tag;
  if (tag === undefined) throw refused('onlyIf is "present", "absent" or what read() has returned', "bad-option");
  if (tag) return { ifMatch: tag };
  return onlyIf === "present" ? { ifMatch: "*" } : { ifNoneMatch: "*" };
}
