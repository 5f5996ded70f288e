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

type Marks = Pick<WriteRequest, "mark" | "otherMarkId">;

/** Returns a function that gives each write of one batch, in order, its marks. It takes the mark that is numbered by place. */
export function makeMarker(
  { idempotency, plane }: LocalShard,
  context: Context,
): (record: RowKey, byPlace: RequestMark) => Marks {
  const isFirst0 = (plane.state?.featureLevel ?? 0) >= FIRST_IS_0_LEVEL;
  const met = new Set<string>();
  const id = idempotency.firstIdOf(context, context.caller.name);
  return (record, byPlace) => {
    const name = `${record.bucket}/${record.key}`;
    const isFirst = !met.has(name);
    met.add(name);
    if (!id || !isFirst || equalBytes(id, byPlace.id)) return { mark: byPlace };
    // The request may have been taken before the level was final, or at a node that has heard of that sooner.
    return isFirst0 ? { mark: { ...byPlace, id }, otherMarkId: byPlace.id } : { mark: byPlace, otherMarkId: id };
  };
}

/** @param byPlace one for each request */
export function withMarks(
  local: LocalShard,
  context: Context,
  requests: readonly WriteRequest[],
  byPlace: readonly RequestMark[],
): WriteRequest[] {
  const marker = makeMarker(local, context);
  return requests.map((one, at) => ({ ...one, ...marker(one, present(byPlace[at], "each request has a mark")) }));
}
