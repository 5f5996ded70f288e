import {
  type Alike,
  applyEntry,
  COPIES_LEVEL,
  cellsAfter,
  compareHlc,
  copyPartition,
  countingFor,
  type Dot,
  type Entry,
  encodeEntry,
  encodeRow,
  type Group,
  type Hlc,
  IDS_LEVEL,
  type LifeWish,
  lastSeq,
  MAX_ADDS,
  MAX_EARLY_REMOVES,
  MAX_GROUP,
  MAX_REMOVES,
  needsIncarnations,
  type OpenEntry,
  observeHlc,
  onlyRemoves,
  openRow,
  planRecord,
  type RegisterContent,
  type Row,
  type Run,
  type Seen,
  type Stamp,
  TooManyLives,
  withoutHidden,
  withWaiting,
} from "../../../crdt/index.ts";
import { withTraces, writerOf } from "../../core/conflicts/field-provenance.ts";
import { withDates } from "../../core/conflicts/offline-timestamps.ts";
import { InputError, InternalError } from "../../core/kernel/assert.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import type { Limits } from "../../runtime/config/types.ts";
import { MAX_FRAME_BYTES } from "../../runtime/transport/frames.ts";
import type { LogRecord } from "../../storage/store.ts";
import { mustLeaveHolds } from "../escrow/hold.ts";
import { dotsOfSeenShares } from "../escrow/moved-shares.ts";
import { planCompensation } from "../idempotency/compensation.ts";
import { alikeOf, checkSame, type Doubled } from "../idempotency/deduplication.ts";
import { sparingNewer } from "../idempotency/late-retry.ts";
import type { Receipt } from "../idempotency/receipts.ts";
import { checkGrowth, checkRowSize } from "../limits/admission.ts";
import type { CarriedStep, CarriedWrite, WriteRequest } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";
import { checkBucketRule } from "./bucket-rules.ts";
import { Lacking } from "./causal-wait.ts";
import { planExactly, stampWithIncarnations } from "./exact-plan.ts";
import { judged } from "./judging.ts";
import type { Transaction, WorkingRow } from "./transaction.ts";

// Turns clients' requests, atomic batches and migrated values into log entries of this node.

/** The largest entry: what a frame to a peer holds, minus room for the rest of the frame. */
const MAX_ENTRY_BYTES = MAX_FRAME_BYTES - 2 ** 20;

/** Who writes, and when. */
export interface Author {
  readonly actor: ActorId;
  /** @param last the new stamp comes after this one */
  readonly stampOf: (last: Hlc) => Stamp;
  /** The time that decides which records have expired (wall ms). */
  readonly nowMs: number;
  /** May this node spend that run's shares of bounded counters? */
  readonly mayCountFor: (run: ActorId) => boolean;
  /** For a request that added to such shares: true once no node can accept it again, and all its duplicates have arrived here. */
  readonly hasAllHeard: (partition: number, dot: Dot) => boolean;
  /** The last request that another node accepted for this record, as far as this node remembers. */
  readonly lastTaken: (row: string) => Dot | undefined;
}

/** Makes one local write. Returns its entry, null if it changes nothing, or its receipt if the request was already applied. If it throws,
 *  nothing has changed. */
export function write(
  batch: Transaction,
  working: WorkingRow,
  request: WriteRequest,
  author: Author,
  overBudget?: Error,
): Entry | Receipt | null {
  const { actor, nowMs } = author;
  const { bucket, key, partition, leaf } = working.place;
  const { partitions, maxDriftMs, expiryFilter, policies } = batch.context;
  batch.context.owners.mustTake(request);
  if (partitions[partition]?.damaged.has(leaf))
    throw new Unavailable("damaged", "this record's storage is damaged and being healed from a peer; try again");
  const receipt = batch.receipts.ofRequest(request);
  if (request.carried) return receipt || writeCarried(batch, working, request, request.carried, author);
  if (request.collects) return writeCollected(batch, working, request.collects(working.row), author);
  if (request.mark && receipt) {
    checkSame(receipt, request.mark);
    return receipt;
  }
  const wish = expiryFilter.proposalOf(request, nowMs);
  if (request.guard) {
    const shown = expiryFilter.show(working.row, wish.nowMs);
    const alike = expiryFilter.showBeforeCopies(working.row, wish.nowMs);
    request.guard(shown.row, alike, shown, request.seenCounts, working.row);
  }
  // After the receipt check: a request that was already applied must not be refused.
  const { rules } = batch.context.owners;
  const rule = rules.byBucket?.get(bucket);
  if (rule) checkBucketRule(request, rule, rules.usedBytes(bucket));
  let input = asSeen(working, request);
  if (input.retry) input = sparingNewer(expiryFilter.show(working.row, wish.nowMs).row, input, input.retry, maxDriftMs);
  const planned = planOf(batch, working, input, author, wish);
  const { plan, alike } = request.mark ? sharedWith(batch, working.row, planned, request) : { plan: planned };
  // An idempotent request is recorded even if it changes nothing, because a later repetition might.
  const isIdle = plan.adds.length === 0 && plan.removes.length === 0 && !request.mark;
  const { judge } = request;
  if (isIdle && !judge) return null;
  mustLeaveHolds(working.row, plan.removes, request);
  // Peers reject larger entries, and would wait for this one for ever.
  if (plan.adds.length > MAX_ADDS)
    throw new InputError(
      "too-many-ops",
      `a write adds at most ${MAX_ADDS} values and elements, not ${plan.adds.length}`,
    );
  const { mark, requestId } = request;
  const { removes } = plan;
  const first = batch.stateNow(partition).vector.seq(actor) + 1;
  const stamp = stampFor(batch, working, plan, author, request);
  const adds = request.offline
    ? withDates(working.row, { ...plan, next: { actor, seq: first }, stamp }, request.offline, policies.of(bucket, key))
    : plan.adds;
  let entry: OpenEntry = { actor, first, bucket, key, adds, removes, stamp };
  if (judge) entry = judged(batch, working, { request, judge, wish, overBudget }, entry);
  if (isIdle) return null;
  if (mark) entry.request = mark;
  if (alike) entry.alike = alike;
  if (requestId !== undefined && batch.context.owners.featureLevel >= 2) entry.requestId = requestId;
  // A node must have the preceding request before this entry. Otherwise it would treat a retry of that request as new, and undo this write.
  const last = batch.context.owners.mayNoteCopies ? author.lastTaken(working.id) : undefined;
  if (last && last.actor !== actor) entry.after = last;
  check(batch, working, entry, request);
  batch.hlc = stamp.hlc;
  const written = applyInParts(batch, working, entry, request.ops);
  const { apart } = planned;
  if (apart) applyInParts(batch, working, { actor, first: lastSeq(written) + 1, bucket, key, stamp, ...apart }, []);
  for (const { path, content } of adds)
    if (content.kind === "counter" && content.base === 0) batch.context.folds.grew(working.place, working.row, path);
  if (request.settles) batch.conflicts.markAsResolution(working.id);
  return written;
}

/** The stamp of a client's write. It comes after the stamps of the row's values. */
function stampFor(
  batch: Transaction,
  working: WorkingRow,
  { adds }: Plan,
  author: Author,
  request: WriteRequest,
): Stamp {
  let floor = batch.hlc;
  for (const { stamp } of cellsAfter(working.row, floor))
    if (compareHlc(stamp.hlc, floor) > 0) floor = observeHlc(floor, stamp.hlc, batch.wallMs, batch.context.maxDriftMs);
  return inRecord(batch, working, author.stampOf(floor), adds, author, request);
}

function inRecord(
  batch: Transaction,
  { row, place }: WorkingRow,
  stamp: Stamp,
  adds: Plan["adds"],
  { actor, nowMs }: Author,
  request?: WriteRequest,
): Stamp {
  const { owners, expiryFilter } = batch.context;
  if (owners.featureLevel < IDS_LEVEL || !needsIncarnations(adds)) return stamp;
  const next = { actor, seq: batch.stateNow(place.partition).vector.seq(actor) + 1 };
  return stampWithIncarnations(stamp, expiryFilter.show(row, nowMs).row, next, request);
}

/** A stub marks the removal of a value that hasn't arrived yet. An idempotent request may then be a retry that is older than the current
 *  values, so it waits briefly. After that, its values become siblings of the current values instead of replacing them. */
function asSeen({ row, place }: WorkingRow, request: WriteRequest): WriteRequest {
  if (!request.mark || row.stubs.size === 0 || request.seen !== "blind") return request;
  const isRemoval = request.ops.some(onlyRemoves);
  if (!request.hasWaited || isRemoval) throw new Lacking(place.partition, [...row.stubs.values()]);
  return { ...request, seen: { dots: [] } };
}

type Plan = Pick<Entry, "adds" | "removes">;

/** Another node may accept the same request, so what the request adds to shares of bounded counters can be spent only later. */
function sharedWith(
  batch: Transaction,
  row: Row,
  plan: Plan,
  { ops, hasOwnValues = false }: WriteRequest,
): { readonly plan: Plan; readonly alike?: Alike } {
  if (batch.context.owners.featureLevel < COPIES_LEVEL) return { plan };
  const alike = alikeOf(row, plan.adds, ops, !hasOwnValues);
  return { plan: alike.shared ? { ...plan, adds: withWaiting(plan.adds, alike.shared) } : plan, alike };
}

function planOf(
  batch: Transaction,
  { row, place }: WorkingRow,
  request: WriteRequest,
  { actor, mayCountFor, hasAllHeard }: Author,
  wish: LifeWish,
): ReturnType<typeof planRecord> {
  const { owners, policies, expiryFilter } = batch.context;
  const ops = countingFor(row, request.ops, mayCountFor, (dot) => hasAllHeard(place.partition, dot));
  const seen = request.seen === "blind" ? "blind" : dotsOf(expiryFilter.show(row, wish.nowMs).row, request.seen);
  if (seen !== "blind" && request.seenCounts)
    seen.push(...dotsOfSeenShares(expiryFilter.show(row, wish.nowMs).row, request.seenCounts));
  const planWith = (exactOps: typeof ops, known: Seen): ReturnType<typeof planRecord> =>
    refusingTooManyLifetimes(() => planRecord(withoutHidden(row), exactOps, known, actor, owners.featureLevel, wish));
  const next = { actor, seq: batch.stateNow(place.partition).vector.seq(actor) + 1 };
  const shown = (): Row => expiryFilter.show(row, wish.nowMs).row;
  const plan =
    owners.featureLevel < IDS_LEVEL
      ? planWith(ops, seen)
      : planExactly({ request, stored: row, shown, next }, ops, seen, planWith);
  const isMerged = owners.featureLevel >= 2 && policies.of(request.bucket, request.key).name === "json-merge";
  if (!isMerged) return plan;
  return { ...plan, adds: withTraces(shown(), plan, writerOf(request, next, plan.removes)) };
}

function refusingTooManyLifetimes<T>(plan: () => T): T {
  try {
    return plan();
  } catch (error) {
    if (!(error instanceof TooManyLives)) throw error;
    throw new Unavailable(
      "catching-up",
      "this record has expired too often while this node has no link to a member that others reach. That member may have extended the old values, so there is no room for new ones: ask another node",
    );
  }
}

/** Makes writes atomically. A trial on copies runs first, so that a refusal leaves nothing behind, and each entry can name the other
 *  entries of its group. `write` must do the same both times. */
export function together<T>(batch: Transaction, rows: readonly string[], write: (batch: Transaction) => T): T {
  const trial = batch.trial(rows);
  const tried = write(trial);
  if (trial.places > MAX_GROUP)
    throw new InputError(
      "too-many-items",
      `writes that count together are at most ${MAX_GROUP}, not ${trial.places}; each ${MAX_EARLY_REMOVES} values that one replaces or removes count as one`,
    );
  if (trial.log.length === 0) return tried;
  try {
    return batch.together(groupsOf(trial.log), () => write(batch));
  } catch (cause) {
    throw new InternalError("an atomic write was refused after its trial had succeeded", { cause });
  }
}

/** By partition: the group that names all entries in the other partitions. A single entry needs no group. */
function groupsOf(log: readonly LogRecord[]): ReadonlyMap<number, Group> {
  if (log.length < 2) return new Map();
  const runs = new Map<number, Run>();
  for (const { partition, first, last } of log)
    runs.set(partition, { partition, first: runs.get(partition)?.first ?? first, last });
  const inOrder = [...runs.values()].sort((a, b) => a.partition - b.partition);
  return new Map(
    inOrder.map(({ partition, first, last }) => [
      partition,
      { first, last, elsewhere: inOrder.filter((run) => run.partition !== partition) },
    ]),
  );
}

/** Compensates for what this node wrote for a request that another node applied, too. */
export function takeBack(batch: Transaction, working: WorkingRow, { copy, after }: Doubled, author: Author): void {
  const plan = planCompensation(working.row, copy, author.actor, author.mayCountFor);
  writeOwn(batch, working, { ...plan, after }, author);
}

/** Writes a change that the node has planned by itself. No limit refuses it. */
export function writeOwn(
  batch: Transaction,
  working: WorkingRow,
  plan: Pick<Entry, "adds" | "removes" | "after">,
  author: Author,
): Entry | null {
  if (plan.adds.length === 0 && plan.removes.length === 0) return null;
  const { bucket, key, partition } = working.place;
  const { actor } = author;
  const stamp = inRecord(batch, working, author.stampOf(batch.hlc), plan.adds, author);
  batch.hlc = stamp.hlc;
  const first = batch.state(partition).vector.seq(actor) + 1;
  return applyInParts(batch, working, { actor, first, bucket, key, ...plan, stamp }, []);
}

/** Returns the last entry; null if nothing changes. */
function writeCollected(
  batch: Transaction,
  working: WorkingRow,
  steps: readonly CarriedStep[],
  author: Author,
): Entry | null {
  const { bucket, key, partition } = working.place;
  const { actor } = author;
  let last: Entry | null = null;
  for (const { stamp, ...plan } of steps) {
    const first = batch.stateNow(partition).vector.seq(actor) + 1;
    if (stamp) last = applyInParts(batch, working, { actor, first, bucket, key, ...plan, stamp }, []);
    else last = writeOwn(batch, working, plan, author) ?? last;
  }
  return last;
}

/** An entry removes at most MAX_REMOVES dots: a larger removal becomes several entries of one transaction. Returns the last entry, which
 *  has everything that is added. */
function applyInParts(batch: Transaction, working: WorkingRow, entry: Entry, ops: WriteRequest["ops"]): Entry {
  let rest = entry;
  while (rest.removes.length > MAX_REMOVES) {
    const { request: _, ...bare } = rest;
    batch.apply(working, { ...bare, adds: [], removes: rest.removes.slice(0, MAX_REMOVES) });
    rest = { ...rest, first: rest.first + 1, removes: rest.removes.slice(MAX_REMOVES) };
  }
  batch.apply(working, rest, ops);
  return rest;
}

/** Refuses a write that would grow a record above its limits. The write is tried, on a copy of all that it changes, only if the record
 *  comes near them. */
function check(batch: Transaction, working: WorkingRow, entry: Entry, request: WriteRequest): void {
  const { limits } = batch.context;
  const bytesMax = entry.adds.reduce((sum, add) => sum + roughSize(add), working.bytesMax);
  const mayBeTooLarge = bytesMax > limits.rowBytes;
  if (mayBeTooLarge || working.row.cells.size >= limits.siblings) {
    const open = openRow(working.row);
    applyEntry(copyPartition(batch.state(working.place.partition)), open, entry, working.place.leaf);
    checkGrowth(working.row, open, request.ops, limits);
    if (mayBeTooLarge) {
      checkSize(working, open, entry, limits);
      return;
    }
  }
  working.bytesMax = bytesMax;
}

function checkSize(working: WorkingRow, after: Row, entry: Entry, limits: Limits): void {
  const rowBytes = encodeRow(after).length;
  checkRowSize(encodeRow(working.row).length, rowBytes, limits);
  working.bytesMax = rowBytes;
  // A record that siblings had grown may be replaced by one above the size limit, but an entry must fit in one frame. Only its adds matter,
  // and they are in the record: large removals are split over several entries.
  if (rowBytes < MAX_ENTRY_BYTES / 2) return;
  const entryBytes = encodeEntry({ ...entry, removes: [] }).length;
  if (entryBytes > MAX_ENTRY_BYTES)
    throw new InputError(
      "write-too-large",
      `a write has at most ${MAX_ENTRY_BYTES} bytes, not ${entryBytes}: write its fields one by one`,
    );
}

/** @param shown the values that the reader saw: a vector also covers other values */
function dotsOf(shown: Row, seen: Exclude<WriteRequest["seen"], "blind">): Dot[] {
  if (!("vector" in seen)) return [...seen.dots];
  const covered = [...shown.cells.values()].map(({ dot }) => dot).filter((dot) => seen.vector.covers(dot));
  return "dots" in seen ? [...seen.dots, ...covered] : covered;
}

/** The most bytes that the trace of a value's fields takes (core/conflicts/field-provenance.ts). */
const TRACE_BYTES = 49_152;

const ORIGIN_BYTES = 80;
const RANGE_BYTES = 128;

function metadataBytes({ trace, origin }: RegisterContent): number {
  return (trace ? TRACE_BYTES : 0) + (origin ? ORIGIN_BYTES : 0);
}

/** Errs on the high side. The path counts for each add, because a request can name a long path once for a thousand adds. */
function roughSize({ path, content }: Entry["adds"][number]): number {
  let bytes = 112;
  for (const field of path) bytes += 3 * field.length;
  if (content.kind === "register")
    return bytes + content.bytes.length + content.contentType.length + metadataBytes(content);
  if (content.kind === "tombstone")
    return (
      bytes +
      16 * (content.ids.length + content.elements.length) +
      RANGE_BYTES * (content.ranges.length + (content.stock?.shares.length ?? 0))
    );
  return bytes + (content.kind === "element" ? content.element.length : 192); // a document's bytes are stored elsewhere
}

/** Writes values that come from another replica, or removes those that went there (migration/). No limit of a record refuses them: they
 *  were accepted once. Returns the last entry; null if nothing changes. */
function writeCarried(
  batch: Transaction,
  working: WorkingRow,
  { bucket, key, mark }: WriteRequest,
  { plan }: CarriedWrite,
  { actor, stampOf }: { readonly actor: ActorId; readonly stampOf: (last: Hlc) => Stamp },
): Entry | null {
  const now = (): Stamp => {
    const stamp = stampOf(batch.hlc);
    batch.hlc = stamp.hlc;
    return stamp;
  };
  const next = (): number => batch.stateNow(working.place.partition).vector.seq(actor) + 1;
  const editsBefore = batch.edits.length;
  let last: Entry | null = null;
  for (const { adds, removes, stamp = now() } of plan(working.row, { actor, seq: next() })) {
    last = { actor, first: next(), bucket, key, adds, removes, stamp };
    batch.apply(working, last);
  }
  for (const edit of batch.edits.slice(editsBefore)) edit.isCarried = true;
  if (mark) {
    last = { actor, first: next(), bucket, key, adds: [], removes: [], stamp: now(), request: mark };
    batch.apply(working, last);
  }
  return last;
}
