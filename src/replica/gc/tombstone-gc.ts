import {
  type Cell,
  compareDots,
  contestIn,
  type Dot,
  decodeRow,
  dotKey,
  EMPTY_ROW,
  garbageIn,
  keptUntilMs,
  type Row,
} from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import { commitOf, type RowKey, type RowRead, type Store } from "../../storage/store.ts";
import { dueMs } from "../expiry/expiry-index.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";
import { rowSteps } from "../rows/row-steps.ts";
import { IDLE_MS, type NextRound, RETRY_MS, Rounds, type StableVectorOf } from "../stability/rounds.ts";
import type { GcWrite, PlannedEntry } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { Pipeline, Published } from "../write/pipeline.ts";
import type { IgnoredCounts } from "./ignored-counts.ts";
import { INDEX_PAGE, tombstoneRowOf } from "./tombstone-index.ts";
import { writeInSteps } from "./write-in-steps.ts";

// Removes tombstones, in two rounds of causal stability (stability/stability.ts).
//
// 1. All owners have the tombstone, and this node has all that they wrote before. So no node continues a sum that the
//    tombstone names. This node then removes the cells that the tombstone hides.
// 2. All owners have those removals. Only now is the tombstone removed. Otherwise its removal could reach a node first,
//    and a deleted counter would show again there.

export const COLLECTED = { author: "starling", reason: "all owners have its delete" };

/** The most records in one round. More: fewer rounds for a mass delete; fewer: less memory. */
const ROUND_MAX = 100_000;
/** The most records that are read and written together. More: fewer commits; fewer: clients' writes wait less. */
const STEP = 200;

export interface TombstoneGcOptions {
  readonly env: Env;
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly owners: ReplicaSet;
  /** A lower bound on the true time (wall ms). Only this time may decide a removal (I15). */
  readonly earliestNowMs: () => number;
  readonly ignoredCounts: IgnoredCounts;
  /** Called in the first round with the records that it has read, before their hidden cells are removed. */
  readonly onStable: (records: readonly ReadRecord[], stableVectorOf: StableVectorOf) => Promise<void>;
}

type ReadRecord = RowKey & { readonly row: Row };
type IndexedRecord = ReadRecord & { readonly slot: number; readonly indexed: RowRead };

/** A record whose tombstones hid nothing after the first round. */
interface Idle extends RowKey {
  readonly dots: readonly Dot[];
}

export class TombstoneGc {
  readonly #options: TombstoneGcOptions;
  readonly #rounds: Rounds;
  #isStarted = false;

  constructor(options: TombstoneGcOptions) {
    this.#options = options;
    this.#rounds = new Rounds(options, () => this.#begin());
  }

  start(): void {
    this.#isStarted = true;
    this.#rounds.wake(RETRY_MS);
  }

  stop(): void {
    this.#rounds.stop();
  }

  committed({ rows }: Pick<Published, "rows">): void {
    const { owners, ignoredCounts } = this.#options;
    for (const { place, row } of this.#isStarted ? rows : []) {
      if (!tombstoneRowOf(place, row, owners.self)) continue;
      this.#rounds.wake();
      // At a node that is behind, a fold may overtake the entries that have rewritten its sums. Then only the next
      // round can tell.
      if (row.stubs.size === 0 && owners.notServing === null && !owners.isFollower && owners.isListed(place))
        ignoredCounts.check(place, row);
    }
  }

  async #begin(): Promise<NextRound> {
    const { store, env, owners } = this.#options;
    if (owners.isFollower) return IDLE_MS;
    const nowMs = env.clock.wallMs();
    const due: RowRead[] = [];
    let next: RowRead | undefined;
    for (let rows = await store.scanKeys(INDEX_PAGE); rows.length > 0;) {
      due.push(...rows.filter((row) => dueMs(row) <= nowMs));
      next = rows.find((row) => dueMs(row) > nowMs);
      if (next || due.length >= ROUND_MAX) break;
      rows = await store.scanKeys({ ...INDEX_PAGE, after: (rows.at(-1) as RowRead).key });
    }
    if (due.length === 0) return Math.min(IDLE_MS, next ? dueMs(next) - nowMs : IDLE_MS);
    return async (stableVectorOf) => {
      const idle = await this.#removeHidden(due, stableVectorOf);
      if (idle.length === 0) return RETRY_MS;
      return async () => ((await this.#removeTombstones(idle)) > 0 ? 0 : RETRY_MS);
    };
  }

  async #removeHidden(due: readonly RowRead[], stableVectorOf: StableVectorOf): Promise<Idle[]> {
    const { earliestNowMs, onStable, pipeline } = this.#options;
    const idle: Idle[] = [];
    for await (const records of this.#read(due)) {
      await onStable(records, stableVectorOf);
      const withHidden = records.filter(({ row }) => garbageIn(row).hidden.length > 0);
      const removals = withHidden.map((record) => removalOf(record, (row) => removableIn(row, stableVectorOf(record))));
      await writeInSteps(pipeline, removals);
      const nowMs = earliestNowMs();
      for (const { bucket, key, row } of records) {
        const stable = stableVectorOf({ bucket, key });
        const dots = garbageIn(row)
          .idle.filter((cell) => stable.covers(cell.dot) && (!cell.content.isLasting || keptUntilMs(cell) <= nowMs))
          .map(({ dot }) => dot);
        if (dots.length > 0) idle.push({ bucket, key, dots });
      }
    }
    return idle;
  }

  /** Reads the records of these index rows, a step at a time. */
  async *#read(due: readonly RowRead[]): AsyncGenerator<ReadRecord[], void> {
    for (let at = 0; at < due.length && !this.#rounds.isStopped; at += STEP) {
      const all = due
        .slice(at, at + STEP)
        .map((row) => ({ ...recordOfAuxRow(row).record, slot: row.slot, indexed: row }));
      for await (const { keys, reads } of rowSteps(this.#options, "background", all)) {
        // A damaged row must be repaired first.
        const records = keys.flatMap((key, i) => {
          const body = reads[i]?.body;
          return body === null ? [] : { ...key, row: body ? decodeRow(body) : EMPTY_ROW };
        });
        await this.#dropStale(records);
        yield records;
      }
    }
  }

  /** Corrects an index row that doesn't match its record, as after the bucket's key was destroyed. */
  async #dropStale(records: readonly IndexedRecord[]): Promise<void> {
    const { pipeline, owners } = this.#options;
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
  }

  /** Resolves with the number of records that it has changed. */
  async #removeTombstones(idle: readonly Idle[]): Promise<number> {
    let changed = 0;
    for (let at = 0; at < idle.length && !this.#rounds.isStopped; at += STEP)
      changed += await writeInSteps(
        this.#options.pipeline,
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
}

/** An award may still be outbid, and a value that it hides may belong to a higher award that hasn't arrived. Neither is
 *  possible once all owners have both. */
function removableIn(row: Row, stable: ReturnType<StableVectorOf>): readonly Cell[] {
  const { hidden } = garbageIn(row);
  const { award } = contestIn(row);
  return !award || [award, ...hidden].every(({ dot }) => stable.covers(dot)) ? hidden : [];
}

function removalOf({ bucket, key }: RowKey, cellsIn: (row: Row) => readonly { readonly dot: Dot }[]): GcWrite {
  const plan = (row: Row): PlannedEntry[] => {
    const dots = cellsIn(row).map(({ dot }) => dot);
    return [{ adds: [], removes: dots.sort(compareDots) }];
  };
  return { kind: "gc", bucket, key, ...COLLECTED, plan };
}
