import { InputError, present } from "../../kernel/assert.ts";
import { type ClientWrite, RefusedItem, type WriteResult } from "../../replica/api.ts";
import { durableText } from "../consistency/durability.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { meetSession, sessionOf } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import { checkReason } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import { withIdempotencyKeys } from "../shard/idempotency.ts";
import { wroteOf } from "../shard/write-position.ts";
import type { View } from "../values/json.ts";
import {
  awaitedBy,
  type Batch,
  type BatchOutcome,
  refusedWhole,
  type SeenTerms,
  tryRequest,
  untilDurable,
} from "./batch.ts";
import { writeAllForClient } from "./client-writes.ts";
import { basisOf } from "./read-basis.ts";
import { contextOfOwn, meetClaim, ownDots, type Seen, seenExactly, withoutUndone } from "./seen.ts";

// Atomic batches with a change feed token as their causal context. The writer follows the feed, so results have no
// values (docs/reference/sync-protocol.md, Writing with a feed token).

/** The terms of a batch from a writer that follows the change feed; null for any other batch. */
export function seenTermsOf({ terms = {} }: Batch): SeenTerms | null {
  return Object.values(terms).some((value) => value !== undefined) ? terms : null;
}

/** Throws InputError unless the batch is atomic, writes to one bucket, and has one write per key. */
export function checkSeenBatch({ isAtomic, items }: Batch, { seen }: SeenTerms): void {
  const refusal = (rule: string): InputError => new InputError("bad-item", `a batch with seen or late ${rule}`);
  if (seen === undefined) throw refusal('names a token of changes in seen, or "" if its writer saw nothing');
  if (!isAtomic) throw refusal("needs ?atomic");
  if (new Set(items.map(({ bucket }) => bucket)).size !== 1) throw refusal("writes to one bucket");
  if (items.some(({ action }) => action === "get")) throw refusal("has no gets");
  // The second item would not have seen the first one.
  if (new Set(items.map(({ key }) => key)).size < items.length)
    throw refusal("has each key once: put the operations of one record into one item");
}

export async function runSeenBatch(
  local: LocalShard,
  context: Context,
  batch: Batch,
  terms: SeenTerms,
): Promise<BatchOutcome> {
  checkSeenBatch(batch, terms);
  const { items } = batch;
  const awaited = awaitedBy(local, context, items);
  const before = sessionOf(local, context);
  const blind = blindRequestsOf(local, context, batch);
  const { bucket } = present(items[0], "the batch has an item");
  await mustBeReadable(local);
  if (context.readLevel === "all") await meetSession(local, context, { bucket });
  const claim = { token: terms.seen ?? "", isLate: terms.late ?? false };
  const resolved = await meetClaim(local, context.caller, claim, items, (at, error) => refusedWhole(items, at, error));
  const seenAt = (at: number): Seen => present(resolved.seen[at], "each item has one");
  // Every node that receives the batch must compute the same hash, so that doesn't cover what this node has resolved.
  const asSent = blind.map((request, at) => ({ ...request, ops: withoutUndone(request.ops, seenAt(at)) }));
  const keys = local.idempotency.keysOf(context, context.caller.name, asSent);
  const requests = asSent.map((request, at) => {
    const seen = seenExactly(claim, resolved, seenAt(at));
    return { ...request, seen, ...basisOf({ seen, ifMatch: undefined, life: request.life }) };
  });
  const results = await writeAll(local, context, batch, withIdempotencyKeys(requests, keys));
  const waits = await untilDurable(local, awaited, items, results);
  const views = results.map((result, at): View => {
    // The response's context replaces the request's, so it must still name the writer's values on the other side of a
    // network partition.
    const missing = seenAt(at).dots.filter((dot) => !result.vector.covers(dot));
    const own = result.dots.length === 0 ? [] : [...ownDots(result, seenAt(at)), ...missing];
    const token = own.length === 0 ? null : contextOfOwn(local, present(items[at], "it has a result"), result, own);
    return { status: 204, context: token ?? undefined, durable: durableText(local, [wroteOf(result)]) };
  });
  return { results: views, before, seen: results, waits, isLate: resolved.isLate };
}

function blindRequestsOf(local: LocalShard, context: Context, { items }: Batch): ClientWrite[] {
  if (context.reason !== undefined) checkReason(context.reason);
  return items.map((item, at) => {
    const { context: _, ...bare } = { context: undefined, ...item };
    const request = present(tryRequest(local, context, bare), "the batch has no gets");
    if (request instanceof Error) throw refusedWhole(items, at, request);
    return request;
  });
}

async function writeAll(
  local: LocalShard,
  context: Context,
  { items }: Batch,
  requests: readonly ClientWrite[],
): Promise<WriteResult[]> {
  // After a 503 the writer would retry forever. This error makes it send smaller batches.
  const { queuedWrites } = local.config.limits;
  if (requests.length > queuedWrites)
    throw new InputError("too-many-items", `a batch has at most ${queuedWrites} writes (limits.queued_writes)`);
  const outcomes = await writeAllForClient(local, context, requests, true);
  const [first] = outcomes;
  if (first instanceof RefusedItem) throw refusedWhole(items, first.at, first.refusal);
  if (first instanceof Error) throw first;
  return outcomes.filter((outcome): outcome is WriteResult => !(outcome instanceof Error));
}
