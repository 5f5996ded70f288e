import { InputError, present } from "../../../kernel/assert.ts";
import type { ClientWrite, PartitionSeen, WriteResult } from "../../../replica/api.ts";
import { RefusedItem } from "../../../replica/api.ts";
import { durableText } from "../../consistency/durability.ts";
import { mustBeReadable } from "../../consistency/readiness.ts";
import { meetSession, sessionOf } from "../../consistency/session.ts";
import type { Context } from "../../context.ts";
import { checkReason } from "../../keys.ts";
import type { LocalShard } from "../../local-shard.ts";
import { withIdempotencyKeys } from "../../shard/idempotency.ts";
import { wroteOf } from "../../shard/write-position.ts";
import type { View } from "../../values/json.ts";
import {
  awaitedBy,
  type Batch,
  type BatchOutcome,
  refusedWhole,
  type SeenTerms,
  tryRequest,
  untilDurable,
} from "../batch.ts";
import { writeAllForClient } from "../client-writes.ts";
import { marksOf } from "../device-marks.ts";
import {
  contextOfOwn,
  meetClaim,
  ownDots,
  type ResolvedClaim,
  type Seen,
  seenExactly,
  vectorOf,
  withoutUndone,
} from "../seen.ts";
import { checkSeenBatch } from "../seen-batch.ts";
import type { OfflineItem } from "./checks.ts";
import { countingApart, withDatedResets } from "./counts.ts";
import { offlineRequest, sharedSums } from "./items.ts";
import { HasCounted, markRequest } from "./marks.ts";
import { byRevision, knownAfter } from "./revisions.ts";

// Atomic batches of a device's edits, with a change feed token as causal context. The device follows the feed, so results have no values.

export async function runBatchWithoutNames(
  local: LocalShard,
  context: Context,
  batch: Batch,
  terms: SeenTerms,
): Promise<BatchOutcome> {
  checkSeenBatch(batch, terms);
  const arrivalMs = local.env.clock.wallMs();
  const { items } = batch;
  const awaited = awaitedBy(local, context, items);
  const before = sessionOf(local, context);
  const blind = requestsOf(local, context, batch);
  const { bucket } = present(items[0], "the batch has an item");
  const marks = terms.mark && marksOf(local, context, terms.mark.device);
  const mark = marks && terms.mark ? markRequest(local, context, bucket, marks, terms.mark.value) : null;
  const after = terms.mark?.after === undefined ? [] : local.tokens.openReceipt(terms.mark.after).wrote;
  // A node with stale data would not find the mark of a batch that was already applied.
  await mustBeReadable(local);
  if (context.readLevel === "all") await meetSession(local, context, { bucket });
  const claim = { token: terms.seen ?? "", isLate: terms.late ?? false, after };
  const resolved = await meetClaim(local, context.caller, claim, items, (at, error) => refusedWhole(items, at, error));
  const offline = await offlineItems(local, batch, blind, resolved);
  const seenAt = (at: number): Seen => offline[at]?.seen ?? present(resolved.seen[at], "each item has one");
  const requests = blind.map((request, at) => ({
    ...(offline[at] ? offlineRequest(local, offline[at], marks ?? context.caller.name, arrivalMs) : request),
    ops: withoutUndone((offline[at]?.request ?? request).ops, seenAt(at)),
    seen: offline[at] || mark ? seenAt(at) : seenExactly(claim, resolved, seenAt(at)),
  }));
  const asSent = blind.map((request, at) => ({ ...request, ops: withoutUndone(request.ops, seenAt(at)) }));
  const { results, last } = await write(local, context, batch, { requests, asSent, mark, marks: marks ?? "" });
  const waits = await untilDurable(local, awaited, items, results);
  const views = results.map((result, at): View => {
    // Excludes values known only by the revision: a later edit gets this context even if a pending edit hid those values from its author.
    const claimed = present(resolved.seen[at], "each item has one");
    // The response's context replaces the request's, so it must still name the writer's values on the other side of a network partition.
    const missing = claimed.dots.filter((dot) => !result.vector.covers(dot));
    const values = result.dots.length === 0 ? [] : [...ownDots(result, claimed), ...missing];
    const own = offline[at] && result.dots.length > 0 ? [...values, ...sharedSums(result, claimed, values)] : values;
    const item = present(items[at], "it has a result");
    const contextOf = (): string | null =>
      offline[at] || mark ? local.tokens.contextOfDots(item, own) : contextOfOwn(local, item, result, own);
    const token = own.length === 0 ? null : contextOf();
    const known = offline[at] && knownAfter(local, offline[at], result, token === null ? [] : own);
    return { status: 204, context: token ?? undefined, ...known, durable: durableText(local, [wroteOf(result)]) };
  });
  const receipt = (last && local.tokens.receipt([last], 0)) ?? undefined;
  return { results: views, before, seen: results, waits, after: receipt, isLate: resolved.isLate };
}

/** One for each item; null for an item without `offline`. */
function offlineItems(
  local: LocalShard,
  { items, terms }: Batch,
  requests: readonly ClientWrite[],
  { seen, doubts, untold, mayHaveMoved }: ResolvedClaim,
): Promise<(OfflineItem | null)[]> {
  const pending = items.map(async (item, at) => {
    if (!("offline" in item) || !item.offline) return null;
    const request = present(requests[at], "each item has one");
    const isBehind = doubts[at] === "not-here";
    return byRevision(local, {
      request: { ...request, ops: withDatedResets(isBehind ? await countingApart(local, request) : request.ops) },
      terms: item.offline,
      policy: local.policies.of(request.bucket, request.key),
      seen: present(seen[at], "each item has one"),
      doubt: doubts[at] ?? null,
      own: seen[at]?.dots ?? [],
      untold: untold[at] ?? [],
      mayHaveMoved,
      isBehind,
      isLate: terms?.late ?? false,
    });
  });
  return Promise.all(pending);
}

function requestsOf(local: LocalShard, context: Context, { items }: Batch): ClientWrite[] {
  if (context.reason !== undefined) checkReason(context.reason);
  return items.map((item, at) => {
    const { context: _, ...bare } = { context: undefined, ...item };
    const request = present(tryRequest(local, context, bare), "the batch has no gets");
    if (request instanceof Error) throw refusedWhole(items, at, request);
    return request;
  });
}

interface Writes {
  readonly requests: readonly ClientWrite[];
  /** The requests without this node's additions to their operations. Every node that receives the batch must compute the same hash. */
  readonly asSent: readonly ClientWrite[];
  readonly mark: ClientWrite | null;
  /** The prefix of the mark's key. */
  readonly marks: string;
}

interface Written {
  /** One for each item. */
  readonly results: readonly WriteResult[];
  /** The write of the mark. A node that has it has the whole batch. */
  readonly last: PartitionSeen | null;
}

async function write(
  local: LocalShard,
  context: Context,
  { items }: Batch,
  { requests, asSent, mark, marks }: Writes,
): Promise<Written> {
  // The mark comes first, so that a batch that was already applied never gets a refusal for one of its items.
  const all = mark ? [mark, ...requests] : requests;
  // After a 503 the device would retry forever. This error makes it send smaller batches.
  const { queuedWrites } = local.config.limits;
  if (all.length > queuedWrites)
    throw new InputError(
      "too-many-items",
      `a batch and its mark are at most ${queuedWrites} writes (limits.queued_writes)`,
    );
  // A retry is the same request, even if a move has routed it to another shard.
  const names = local.idempotency.keysOf(
    context,
    context.caller.name,
    mark ? [{ ...mark, key: marks }, ...asSent] : asSent,
  );
  const named = withIdempotencyKeys(all, names);
  const outcomes = await writeAllForClient(local, context, named, true);
  const [first] = outcomes;
  if (first instanceof RefusedItem) {
    if (mark && first.refusal instanceof HasCounted) return asAlreadyApplied(local, mark, requests.length);
    throw mark && first.at === 0 ? first.refusal : refusedWhole(items, first.at - (mark ? 1 : 0), first.refusal);
  }
  if (first instanceof Error) throw first;
  const results = outcomes.filter((outcome): outcome is WriteResult => !(outcome instanceof Error));
  return mark && first ? { results: results.slice(1), last: wroteOf(first) } : { results, last: null };
}

/** The result of a batch that was already applied. What its items wrote is unknown, so they have no dots and the mark's durability. */
async function asAlreadyApplied(local: LocalShard, mark: ClientWrite, items: number): Promise<Written> {
  const { row, keyHash, digest, partition } = await local.replica.read(mark);
  const vector = vectorOf([...row.cells.values()].map(({ dot }) => dot));
  const result = { row, keyHash, digest, partition, vector, dots: [], isRepeated: true, stamp: null };
  return { results: Array.from({ length: items }, () => result), last: { partition, vector } };
}
