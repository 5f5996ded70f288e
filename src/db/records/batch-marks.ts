import type { RequestMark } from "../../../crdt/index.ts";
import { present } from "../../core/kernel/assert.ts";
import { equalBytes } from "../../core/kernel/bytes.ts";
import type { WriteRequest } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";

// A record knows a write of a batch by the request's Idempotency-Key and a number. If that were the item's place in the batch, a
// repetition with its items in another order would count twice. So the first write of each record has the number 0.

/** Nodes of earlier releases number by place. All must agree, or two sides of a cut would take one request for two. */
const FIRST_IS_0_LEVEL = 4;

/** Gives the requests of a batch their marks.
 *  @param records the record that each item writes, also if the item is refused; null for a read
 *  @returns a function that takes an item's place in `records`, and the mark that is numbered by place */
export function makeMarker(
  { idempotency, plane }: LocalShard,
  context: Context,
  records: readonly (RowKey | null)[],
): (at: number, byPlace: RequestMark) => Pick<WriteRequest, "mark" | "otherMarkId"> {
  const isFirst0 = (plane.state?.featureLevel ?? 0) >= FIRST_IS_0_LEVEL;
  let firsts: ReadonlySet<number> | undefined;
  let id: Uint8Array | undefined;
  return (at, byPlace) => {
    firsts ??= firstPlaces(records);
    id ??= idempotency.firstIdOf(context, context.caller.name);
    if (!firsts.has(at) || equalBytes(id, byPlace.id)) return { mark: byPlace };
    // The request may have been taken before the level was final, or at a node that has heard of that sooner.
    return isFirst0 ? { mark: { ...byPlace, id }, otherMarkId: byPlace.id } : { mark: byPlace, otherMarkId: id };
  };
}

function firstPlaces(records: readonly (RowKey | null)[]): ReadonlySet<number> {
  const places = records.flatMap((record, at) => (record ? [[`${record.bucket}/${record.key}`, at] as const] : []));
  return new Set(new Map(places.reverse()).values());
}

/** @param byPlace one for each request */
export function withMarks(
  local: LocalShard,
  context: Context,
  requests: readonly WriteRequest[],
  byPlace: readonly RequestMark[],
): WriteRequest[] {
  const marker = makeMarker(local, context, requests);
  return requests.map((one, at) => ({ ...one, ...marker(at, present(byPlace[at], "each request has a mark")) }));
}
