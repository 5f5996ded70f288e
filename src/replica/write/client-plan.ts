import {
  type Alike,
  countingFor,
  type Dot,
  onlyRemoves,
  planRecord,
  type Row,
  type Seen,
  TooManyLives,
  type TtlOptions,
  withReserves,
  withWaiting,
} from "../../../crdt/index.ts";
import { withPatchTraces, withTraces, writerOf } from "../../core/conflicts/field-provenance.ts";
import { asReadPlainly } from "../../core/conflicts/hidden-values.ts";
import { mergesJsonAt, mergesSomeJson } from "../../core/conflicts/policy.ts";
import { dotsOfSeenShares } from "../escrow/moved-shares.ts";
import { opsWithOpening } from "../escrow/new-stock.ts";
import { alikeOf } from "../idempotency/deduplication.ts";
import { sparingNewer } from "../idempotency/late-retry.ts";
import { digestOfValues } from "../idempotency/value-digest.ts";
import type { ClientWrite } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";
import { completed } from "./abridged-context.ts";
import { MissingWrites } from "./causal-wait.ts";
import { planExactly } from "./exact-plan.ts";
import type { Author } from "./local-write.ts";
import type { Plan } from "./plan.ts";
import { besideDeletes, writableOf } from "./remainders.ts";
import type { Transaction, WorkingRow } from "./transaction.ts";
import { forUniqueKey } from "./unique-keys.ts";
import { mustNotLeaveSeenCounts } from "./unnamed-counts.ts";

// The planning step of a client's write (client-write.ts): which values its operations add, and which dots they remove.

export interface PlannedWrite {
  readonly plan: Plan;
  /** For an idempotent request: what its entry tells other nodes that accept the same request. */
  readonly alike?: Alike;
}

/** Changes nothing. Throws if the operations don't suit the record, or if the write must wait for other writes. */
export function planWrite(
  batch: Transaction,
  working: WorkingRow,
  request: ClientWrite,
  author: Author,
  ttlOptions: TtlOptions,
): PlannedWrite {
  const { expiryFilter, maxDriftMs } = batch.context;
  let input = asSeen(working, request);
  if (input.keepsHidden) input = keepingHidden(batch, working, input, ttlOptions.nowMs);
  if (input.retry)
    input = sparingNewer(expiryFilter.show(working.row, ttlOptions.nowMs).row, input, input.retry, maxDriftMs);
  const usual = besideDeletes(batch, working.row, input, planOf(batch, working, input, author, ttlOptions));
  const plan = forUniqueKey(batch, working.row, request, usual, ttlOptions.nowMs);
  return request.idempotencyKey ? sharedWith(batch, working.row, plan, request) : { plan };
}

/** A stub records the removal of a value that hasn't arrived yet. An idempotent request may then be a retry that is
 *  older than the current values, so it waits briefly. After that, its values become siblings of the current values
 *  instead of replacing them. */
function asSeen({ row, place }: WorkingRow, request: ClientWrite): ClientWrite {
  if (!request.idempotencyKey || row.stubs.size === 0 || request.seen !== "blind") return request;
  const isRemoval = request.ops.some(onlyRemoves);
  if (!request.hasWaited || isRemoval) throw new MissingWrites(place.partition, [...row.stubs.values()]);
  return { ...request, seen: { dots: [] } };
}

function keepingHidden(batch: Transaction, { row }: WorkingRow, request: ClientWrite, nowMs: number): ClientWrite {
  const { expiryFilter, policies } = batch.context;
  const { row: all, remainder } = expiryFilter.show(row, nowMs);
  const read = asReadPlainly(all, policies.of(request.bucket, request.key));
  if ((read === all && !remainder) || request.seen !== "blind") return request;
  return { ...request, seen: { dots: [...read.cells.values()].map(({ dot }) => dot) } };
}

/** Another node may accept the same request, so what the request adds to shares of bounded counters can be spent only
 *  later. */
function sharedWith(
  batch: Transaction,
  row: Row,
  plan: Plan,
  { ops, idempotencyKey, hasOwnValues = false }: ClientWrite,
): PlannedWrite {
  const { sha256 } = batch.context;
  const alike = alikeOf(row, plan.adds, ops, !hasOwnValues);
  const digest = hasOwnValues && idempotencyKey && digestOfValues(sha256, idempotencyKey, plan.adds);
  if (digest) return { plan, alike: { ...alike, digest } };
  return { plan: alike.shared ? { ...plan, adds: withWaiting(plan.adds, alike.shared) } : plan, alike };
}

function planOf(
  batch: Transaction,
  { row, place }: WorkingRow,
  request: ClientWrite,
  { actor, mayCountFor, isStable }: Author,
  ttlOptions: TtlOptions,
): Plan {
  const { owners, policies, expiryFilter } = batch.context;
  const isUncommitted = (dot: Dot): boolean =>
    dot.actor === actor && !batch.context.partitions[place.partition]?.state.vector.covers(dot);
  const shown = (): Row => expiryFilter.show(row, ttlOptions.nowMs).row;
  const given = withReserves(row, shown, opsWithOpening(request, owners, shown, isUncommitted));
  const ops = countingFor(row, given, mayCountFor, (dot) => isStable(place.partition, dot));
  const covered = (): Row => (request.coversRemainder && expiryFilter.show(row, ttlOptions.nowMs).remainder) || shown();
  const seen = request.seen === "blind" ? "blind" : dotsOf(covered(), request.seen);
  if (seen !== "blind" && request.seenCounts)
    seen.push(...dotsOfSeenShares(expiryFilter.show(row, ttlOptions.nowMs).row, request.seenCounts));
  const planWith = (exactOps: typeof ops, known: Seen): ReturnType<typeof planRecord> =>
    refusingTooManyLifetimes(() =>
      planRecord(writableOf(row, ops, request.step !== undefined), exactOps, known, actor, ttlOptions),
    );
  const here = batch.stateNow(place.partition).vector;
  const next = { actor, seq: here.seq(actor) + 1 };
  mustNotLeaveSeenCounts(request, row, shown);
  const whole = completed(request, { shown, partition: place.partition, here });
  const plan = planExactly({ request: whole, stored: row, shown, next }, ops, seen, planWith);
  const traced = request.patched ? { ...plan, adds: withPatchTraces(shown(), plan, request.patched) } : plan;
  const policy = policies.of(request.bucket, request.key);
  if (!mergesSomeJson(policy)) return traced;
  const writer = writerOf(request, next, plan.removes);
  return { ...plan, adds: withTraces(shown(), traced, writer, (path) => mergesJsonAt(policy, path)) };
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

/** @param shown the values that the reader saw: a vector also covers other values */
function dotsOf(shown: Row, seen: Exclude<ClientWrite["seen"], "blind">): Dot[] {
  if (!("vector" in seen)) return [...seen.dots];
  const covered = [...shown.cells.values()].map(({ dot }) => dot).filter((dot) => seen.vector.covers(dot));
  return "dots" in seen ? [...seen.dots, ...covered] : covered;
}
