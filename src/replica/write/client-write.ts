import {
  type Alike,
  cellsAfter,
  compareHlc,
  type Entry,
  lastSeq,
  MAX_ADDS,
  type OpenEntry,
  observeHlc,
  type Stamp,
  type TtlOptions,
  withIncarnations,
  withLifetimes,
  withSureTime,
} from "../../../crdt/index.ts";
import { withDates } from "../../core/conflicts/offline-timestamps.ts";
import { mustReachCounts } from "../../core/conflicts/redis-numbers.ts";
import { InputError } from "../../kernel/assert.ts";
import { mustLeaveHolds } from "../escrow/hold.ts";
import { checkSame } from "../idempotency/deduplication.ts";
import type { Receipt } from "../idempotency/receipts.ts";
import type { ClientWrite } from "../types/records.ts";
import { checkBucketRule, checkDeclared, checkNotBeingDeleted } from "./bucket-rules.ts";
import { planWrite } from "./client-plan.ts";
import { idOfWrite } from "./exact-plan.ts";
import { judged } from "./judging.ts";
import { type Author, applyInParts, mustBeWritable, nextSeq, stampInRecord } from "./local-write.ts";
import type { Plan } from "./plan.ts";
import { checkRecordLimits } from "./record-limits.ts";
import type { Transaction, WorkingRow } from "./transaction.ts";

// Turns a client's write into a log entry of this node.

/** Returns the write's entry, null if it changes nothing, or its receipt if the request was already applied. If it
 *  throws, nothing has changed. */
export function writeForClient(
  batch: Transaction,
  working: WorkingRow,
  request: ClientWrite,
  author: Author,
  overBudget?: Error,
): Entry | Receipt | null {
  mustBeWritable(batch, working, request);

  // 1. Deduplicate. This comes first, because a request that was already applied must not be refused.
  const receipt = earlierReceipt(batch, request);
  if (receipt) return receipt;

  // 2. Check preconditions.
  const ttlOptions = batch.context.expiryFilter.proposalOf(request, author.nowMs);
  checkPreconditions(batch, working, request, ttlOptions);

  // 3. Plan. An idempotent request is recorded even if it changes nothing, because a later repetition might.
  const { plan, alike } = planWrite(batch, working, request, author, ttlOptions);
  const isIdle = plan.adds.length === 0 && plan.removes.length === 0 && !request.idempotencyKey;
  const { judge } = request;
  if (isIdle && !judge) return null;

  // 4. Validate the plan, and then its entry. A validator may also refuse a write that changes nothing.
  checkPlan(working, request, plan);
  let entry = entryOf(batch, working, request, author, plan);
  if (judge) entry = judged(batch, working, { request, judge, ttlOptions, overBudget }, entry);
  if (isIdle) return null;
  addRequestMetadata(batch, working, request, author, entry, alike);
  checkRecordLimits(batch, working, entry, request);

  // 5. Apply.
  return apply(batch, working, request, entry, plan);
}

/** Null unless the request was already applied. Throws `other-body` if another request has used its idempotency key. */
function earlierReceipt(batch: Transaction, request: ClientWrite): Receipt | null {
  const receipt = batch.receipts.ofRequest(request);
  if (receipt && request.idempotencyKey) checkSame(receipt, request.idempotencyKey);
  return receipt;
}

/** Checks the request's own conditions, such as If-Match, and then the settings and the quota of its bucket. */
function checkPreconditions(
  batch: Transaction,
  working: WorkingRow,
  request: ClientWrite,
  ttlOptions: TtlOptions,
): void {
  const { expiryFilter, owners } = batch.context;
  if (request.guard) {
    const shown = expiryFilter.show(working.row, ttlOptions.nowMs);
    const alike = expiryFilter.showBeforeDuplicates(working.row, ttlOptions.nowMs);
    request.guard(shown.row, alike, shown, working.row);
  }
  mustReachCounts(() => expiryFilter.show(working.row, ttlOptions.nowMs).row, request.ops);
  const { bucket } = working.place;
  const rule = owners.rules.byBucket?.get(bucket);
  if (rule) checkBucketRule(request, rule, owners.rules.usedBytes(bucket));
  checkDeclared(request, owners.rules);
  checkNotBeingDeleted(request, owners);
}

function checkPlan(working: WorkingRow, request: ClientWrite, plan: Plan): void {
  mustLeaveHolds(working.row, plan.removes, request);
  // Peers reject larger entries, and would wait for this one for ever.
  if (plan.adds.length > MAX_ADDS)
    throw new InputError(
      "too-many-ops",
      `a write adds at most ${MAX_ADDS} values and elements, not ${plan.adds.length}`,
    );
}

/** Gives a plan its dots and its stamp. */
function entryOf(batch: Transaction, working: WorkingRow, request: ClientWrite, author: Author, plan: Plan): OpenEntry {
  const { bucket, key } = working.place;
  const { policies } = batch.context;
  const { actor } = author;
  const first = nextSeq(batch, working, actor);
  const stamp = stampFor(batch, working, plan, author, request);
  const adds = request.offline
    ? withDates(working.row, { ...plan, next: { actor, seq: first }, stamp }, request.offline, policies.of(bucket, key))
    : plan.adds;
  return { actor, first, bucket, key, adds, removes: plan.removes, stamp };
}

/** The stamp of a client's write. It comes after the stamps of the row's values. */
function stampFor(
  batch: Transaction,
  working: WorkingRow,
  { adds, lifetimes, sureMs, incarnations }: Plan,
  author: Author,
  request: ClientWrite,
): Stamp {
  let floor = batch.hlc;
  for (const { stamp } of cellsAfter(working.row, floor))
    if (compareHlc(stamp.hlc, floor) > 0) floor = observeHlc(floor, stamp.hlc, batch.wallMs, batch.context.maxDriftMs);
  const stamp = incarnations
    ? withIncarnations(author.stampOf(floor), incarnations)
    : stampInRecord(batch, working, author.stampOf(floor), adds, author, request);
  if (!lifetimes) return stamp;
  const next = { actor: author.actor, seq: nextSeq(batch, working, author.actor) };
  return withLifetimes(withSureTime(stamp, sureMs), adds, lifetimes, () => idOfWrite(request, next));
}

/** Adds what other nodes need to trace the request, to recognize its duplicates, and to apply it in order. */
function addRequestMetadata(
  batch: Transaction,
  working: WorkingRow,
  request: ClientWrite,
  author: Author,
  entry: OpenEntry,
  alike: Alike | undefined,
): void {
  const { requestId } = request;
  if (request.idempotencyKey) entry.request = request.idempotencyKey;
  if (alike) entry.alike = alike;
  if (requestId !== undefined) entry.requestId = requestId;
  // A node must have the preceding request before this entry. Otherwise it would treat a retry of that request as new,
  // and undo this write.
  const last = batch.lastPeerRequest(working.id);
  if (last && last.actor !== author.actor) entry.after = last;
}

/** Applies the entry, and after it the part of the plan that needs an entry of its own. Returns the former. */
function apply(batch: Transaction, working: WorkingRow, request: ClientWrite, entry: Entry, { apart }: Plan): Entry {
  const { actor, bucket, key, adds, stamp } = entry;
  batch.hlc = stamp.hlc;
  const written = applyInParts(batch, working, entry, request.ops);
  if (apart) applyInParts(batch, working, { actor, first: lastSeq(written) + 1, bucket, key, stamp, ...apart }, []);
  for (const { path, content } of adds)
    if (content.kind === "counter" && content.base === 0) batch.context.folds.grew(working.place, working.row, path);
  if (request.settles) batch.conflicts.markAsResolution(working.id);
  return written;
}
