import { utf8Header } from "./headers.ts";
import { refused } from "./json.ts";
import type { Digits } from "./large-integers.ts";
import { checkWriteOptions } from "./options.ts";
import type { Place } from "./routes.ts";
import type { Placed, Transport } from "./transport.ts";
import type { Condition, Snapshot, WriteOptions } from "./types.ts";

// Turns the options of a write (TTL, durability, condition, idempotency key) into headers and query parameters.

/** Tells nodes to leave the new value out of their response. */
export const WITHOUT_VALUE = { prefer: "return=minimal" };

/** Its path must end so that a query parameter can follow. */
export interface Write extends Placed {
  /** True if a node that is missing what the session has seen would confirm the write wrongly. */
  readonly needsSession?: boolean;
}

/** Sends a write with its options. */
export function write(transport: Transport, request: Write, options: WriteOptions = {}): Promise<Response> {
  checkWriteOptions(options);
  const { reason, durable, w = durable, ttl, idempotencyKey, onlyIf } = options;
  checkTtl(ttl);
  const { ifMatch, ifNoneMatch } = conditionOf(onlyIf, request.place);
  const needsSession = (request.needsSession || onlyIf !== undefined) && !transport.options.evenIfOlder;
  const headers = {
    "content-type": "application/json",
    "starling-reason": reason && utf8Header(reason),
    "idempotency-key": headerOfKey(idempotencyKey),
    "if-match": ifMatch,
    "if-none-match": ifNoneMatch,
    ...request.headers,
    ...(needsSession && { prefer: ["session", request.headers?.prefer ?? []].flat().join() }),
  };
  const path = `${request.path}${ttl ? `ttl=${ttl}&` : ""}${w ? `w=${w}` : ""}`;
  const shown = needsSession ? transport.streamed.of(request.items ?? []) : [];
  // A holder checks a condition against its own data, so clients with and without a shard map must use the same node.
  return transport.write({ ...request, headers, path, shown, place: onlyIf === undefined ? request.place : undefined });
}

/** Rejects numbers: a computed remaining time may be 0 or NaN, which would be treated as no TTL. */
export function checkTtl(ttl: unknown): void {
  if (typeof ttl === "number") throw refused('a ttl has a unit, such as "60s"', "bad-ttl");
}

/** Untyped programs may pass an order number, which may be 0, or an id with its own `toString`. Other values are rejected: different
 *  values could give the same string, and a node would treat their writes as one. */
export function headerOfKey(key: unknown): string | undefined {
  if (key === undefined || key === null) return undefined;
  if (key === "") throw refused("an empty idempotencyKey names no write", "bad-option");
  const isLossy =
    key instanceof Date || /function|boolean/.test(typeof key) || ArrayBuffer.isView(key) || Number.isNaN(key);
  if (isLossy || String(key).includes("[object ")) throw refused("an idempotencyKey must be a text", "bad-option");
  return utf8Header(String(key));
}

/** Which record each read came from. All absent records have the same tag, so a node can't detect a condition that was read from another
 *  record. The map's key is the read's `set` function, because copies of the read have it too. */
export const placeOfRead = new WeakMap<object, Place>();

/** The large integers of each read, by the same key. */
export const digitsOfRead = new WeakMap<object, Digits>();

export function digitsOf(onlyIf: Condition | undefined): Digits | undefined {
  return digitsOfRead.get((onlyIf as Snapshot<unknown> | undefined)?.set as object);
}

/** Converts `onlyIf` to the names that batches and headers use. */
export function conditionOf(
  onlyIf: Condition | undefined,
  place: Place | undefined,
): {
  readonly ifMatch?: string;
  readonly ifNoneMatch?: string;
} {
  if (onlyIf === undefined) return {};
  const tag = onlyIf === "present" || onlyIf === "absent" ? null : onlyIf?.tag;
  if (tag === undefined) throw refused('onlyIf is "present", "absent" or what read() has returned', "bad-option");
  const read = placeOfRead.get((onlyIf as Snapshot<unknown>).set);
  if (read && (read.key !== place?.key || read.bucket !== place.bucket))
    throw refused(`onlyIf needs a read of the record that is written, and not of ${read.key}`, "bad-option");
  if (tag) return { ifMatch: tag };
  return onlyIf === "present" ? { ifMatch: "*" } : { ifNoneMatch: "*" };
}
