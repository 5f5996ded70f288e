import {
  compareDots,
  type Dot,
  decodeRow,
  dotKey,
  EMPTY_ROW,
  garbageIn,
  keptUntilMs,
  type Row,
  type VersionVector,
} from "../../../crdt/index.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import type { Env } from "../../runtime/env/env.ts";
import { commitOf, type RowKey, type RowRead, type Store, StoreFailedError } from "../../storage/store.ts";
import { dueMs } from "../expiry/expiry-index.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";
import type { Partition } from "../rows/partitions.ts";
import type { GcWrite, PlannedEntry } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Pipeline, Published } from "../write/pipeline.ts";
import type { FoldSchedule } from "./fold-schedule.ts";
import { foldIntentOf, foldOf } from "./fold-writes.ts";
import type { IgnoredCounts } from "./ignored-counts.ts";
import { INDEX_PAGE, tombstoneRowOf } from "./tombstone-index.ts";

// Removes tombstones, in two rounds of causal stability.
//
// 1. All owners have the tombstone, and this node has all that they wrote before. So no node continues a sum that the
//    tombstone names. This node then removes the cells that the tombstone hides.
// 2. All owners have those removals. Only now is the tombstone removed. Otherwise its removal could reach a node first,
//    and a deleted counter would show again there.
//
// A former holder of a shard may not know that it was replaced, and may still continue a sum. So both rounds also wait
// until it has stopped writing and has handed over its writes, or is no longer a member.
//
// The first round also serves to fold counters: one such round precedes a fold intent, and another precedes its fold
// (crdt/folds/fold-plan.ts).

export const COLLECTED = { author: "starling", reason: "all owners have its delete" };

/** The most records in one round. More: fewer rounds for a mass delete; fewer: less memory. */
const ROUND_MAX = 100_000;
/** How many records are read and written together. More: fewer commits; fewer: clients' writes wait less. */
const STEP = 200;
/** How often a round checks whether the other owners have caught up. */
const POLL_MS = 1_000;
/** The longest pause, because the clock may jump. */
const LONGEST_MS = 3_600_000;
/** The pause after a round that removed nothing, as when its bucket is moving. */
const RETRY_MS = 30_000;

export interface TombstoneGcOptions {
  readonly env: Env;
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly owners: ReplicaSet;
  readonly partitions: readonly Partition[];
  /** A lower bound on the true time (wall ms). Only this time may decide a removal (I15). */
  readonly earliestNowMs: () => number;
  readonly folds: FoldSchedule;
  readonly ignoredCounts: IgnoredCounts;
}

/** A record whose tombstones hid nothing after the first round. */
interface Idle extends RowKey {
  readonly dots: readonly Dot[];
}

/** Work that waits until all owners have these vectors. */
type Round = { readonly vectors: readonly VersionVector[] } & (
  | { readonly due: readonly RowRead[]; readonly grown: readonly RowKey[] }
  | { readonly idle: readonly Idle[] }
);

export class TombstoneGc {
  readonly #options: TombstoneGcOptions;
  readonly #task: PeriodicTask;
  #round: Round | null = null;
  #isStarted = false;

  constructor(options: TombstoneGcOptions) {
    this.#options = options;
    this.#task = new PeriodicTask(options.env, () =>
      this.#step().catch((error: unknown) => {
        // The disk is full, or the store is closing. A failure is reported where it happened.
        if (!(error instanceof Unavailable || error instanceof StoreFailedError || this.#task.isStopped)) throw error;
        return RETRY_MS;
      }),
    );
  }

  start(): void {
    this.#isStarted = true;
    this.#options.folds.onWaiting = () => this.#task.within(POLL_MS);
    this.#task.within(RETRY_MS);
  }

  stop(): void {
    this.#task.stop();
  }

  committed({ rows }: Pick<Published, "rows">): void {
    const { owners, ignoredCounts } = this.#options;
    for (const { place, row } of this.#isStarted ? rows : []) {
      if (!tombstoneRowOf(place, row, owners.self)) continue;
      this.#task.within(POLL_MS);
      // At a node that is behind, a fold may overtake the entries that have rewritten its sums. Then only the next
      // round can tell.
      if (row.stubs.size === 0 && owners.notServing === null && !owners.isFollower && owners.isListed(place))
        ignoredCounts.check(place, row);
    }
  }

  /** Resolves with the time until the next step. */
  async #step(): Promise<number> {
    const round = this.#round;
    if (this.#options.owners.isFollower) return LONGEST_MS;
    if (!round) return this.#begin();
    if (!this.#isEverywhere(round.vectors)) return POLL_MS;
    this.#round = null;
    if ("idle" in round) return (await this.#removeTombstones(round.idle)) > 0 ? 0 : RETRY_MS;
    const idle = await this.#removeHidden(round.due, round.vectors);
    const { folds } = this.#options;
    await this.#write(round.grown.map((record) => foldIntentOf(record, this.#stableAt(record, round.vectors), folds)));
    if (idle.length === 0) return RETRY_MS;
    this.#round = { idle, vectors: this.#vectors() };
    return 0;
  }

  async #begin(): Promise<number> {
    const { store, env, folds } = this.#options;
    const nowMs = env.clock.wallMs();
    const due: RowRead[] = [];
    let next: RowRead | undefined;
    for (let rows = await store.scanKeys(INDEX_PAGE); rows.length > 0;) {
      due.push(...rows.filter((row) => dueMs(row) <= nowMs));
      next = rows.find((row) => dueMs(row) > nowMs);
      if (next || due.length >= ROUND_MAX) break;
      rows = await store.scanKeys({ ...INDEX_PAGE, after: (rows.at(-1) as RowRead).key });
    }
    const grown = folds.take();
    if (due.length + grown.length === 0) return Math.min(LONGEST_MS, next ? dueMs(next) - nowMs : LONGEST_MS);
    this.#round = { due, grown, vectors: this.#vectors() };
    return 0;
  }

  #vectors(): VersionVector[] {
    return this.#options.partitions.map(({ state }) => state.vector.copy());
  }

  #stableAt(record: RowKey, vectors: readonly VersionVector[]): VersionVector {
    return vectors[this.#options.pipeline.place(record).partition] as VersionVector;
  }

  /** Does each owner have these vectors, and does this node have all that the owner had written by then? */
  #isEverywhere(vectors: readonly VersionVector[]): boolean {
    const { owners, partitions } = this.#options;
    if (owners.notServing !== null || owners.mayBeMore() || owners.awaitsFormerOwner) return false;
    return partitions.every(({ id, stable, shown, state }) => {
      const vector = vectors[id] as VersionVector;
      const hasIt = (theirs?: VersionVector): boolean =>
        Boolean(theirs?.reaches(vector) && state.vector.reaches(theirs));
      return stable?.vector.reaches(vector) || owners.others.every((owner) => hasIt(shown.get(owner.id)?.vector));
    });
  }

  async #removeHidden(due: readonly RowRead[], vectors: readonly VersionVector[]): Promise<Idle[]> {
    const { earliestNowMs, ignoredCounts } = this.#options;
    const idle: Idle[] = [];
    for (let at = 0; at < due.length && !this.#task.isStopped; at += STEP) {
      const records = await this.#read(due.slice(at, at + STEP));
      const folding = records.filter(({ row }) => garbageIn(row).folding.length > 0);
      for (const record of folding) ignoredCounts.check(record, record.row);
      await this.#write(folding.map((record) => foldOf(record, this.#stableAt(record, vectors))));
      const withHidden = records.filter(({ row }) => garbageIn(row).hidden.length > 0);
      await this.#write(withHidden.map((record) => removalOf(record, (row) => garbageIn(row).hidden)));
      const nowMs = earliestNowMs();
      for (const { bucket, key, row } of records) {
        const stable = this.#stableAt({ bucket, key }, vectors);
        const dots = garbageIn(row)
          .idle.filter((cell) => stable.covers(cell.dot) && (!cell.content.isLasting || keptUntilMs(cell) <= nowMs))
          .map(({ dot }) => dot);
        if (dots.length > 0) idle.push({ bucket, key, dots });
      }
    }
    return idle;
  }

  /** Reads the records of these index rows. Corrects an index row that doesn't match its record, as after the bucket's
   *  key was destroyed. */
  async #read(due: readonly RowRead[]): Promise<(RowKey & { readonly row: Row })[]> {
    const { store, pipeline, owners } = this.#options;
    const keys = due.map((row) => ({ ...recordOfAuxRow(row).record, slot: row.slot }));
    const reads = await store.readRows(keys);
    // A damaged row must be repaired first.
    const records = keys.flatMap((key, at) => {
      const body = reads[at]?.body;
      return body === null ? [] : { ...key, row: body ? decodeRow(body) : EMPTY_ROW, indexed: due[at] as RowRead };
    });
    const stale = records.filter(
      (record) => tombstoneRowOf(record, record.row, owners.self)?.key !== record.indexed.key,
    );
    const rows = stale.map(({ indexed: { bucket, key, slot } }) => ({
      bucket,
      key,
      slot,
      body: null,
      conflict: false,
    }));
    if (rows.length > 0) await pipeline.housekeep(commitOf({ rows }));
    return records;
  }

  /** Resolves with the number of records that it has changed. */
  async #removeTombstones(idle: readonly Idle[]): Promise<number> {
    let changed = 0;
    for (let at = 0; at < idle.length && !this.#task.isStopped; at += STEP)
      changed += await this.#write(
        idle.slice(at, at + STEP).map((record) => {
          const stable = new Set(record.dots.map(dotKey));
          return removalOf(record, (row) => {
            const garbage = garbageIn(row);
            // More hidden cells have arrived, or could not be removed. The next round begins with them.
            return garbage.hidden.length > 0 ? [] : garbage.idle.filter(({ dot }) => stable.has(dotKey(dot)));
          });
        }),
      );
    return changed;
  }

  async #write(writes: readonly GcWrite[]): Promise<number> {
    const { pipeline } = this.#options;
    let changed = 0;
    for (const step of pipeline.stepsOf(writes)) {
      const results = await pipeline.write(step);
      changed += results.filter((result) => !(result instanceof Error) && result.entry).length;
    }
    return changed;
  }
}

function removalOf({ bucket, key }: RowKey, cellsIn: (row: Row) => readonly { readonly dot: Dot }[]): GcWrite {
  const plan = (row: Row): PlannedEntry[] => {
    const dots = cellsIn(row).map(({ dot }) => dot);
    return [{ adds: [], removes: dots.sort(compareDots) }];
  };
  return { kind: "gc", bucket, key, ...COLLECTED, plan };
}
