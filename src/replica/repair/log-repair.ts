import type { Layout } from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import {
  commitOf,
  DamagedError,
  type LogRecord,
  type LogSpan,
  type LogSurvey,
  type Store,
  type StoreState,
  type VectorEntry,
} from "../../storage/store.ts";
import { loadPartitions, type Partition } from "../rows/partitions.ts";
import { loadVectors, type VectorAndFloor } from "../rows/stored-vectors.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Repair of a damaged replication log by truncation, so that one bad record doesn't stop replication.

/** After a repair that changed nothing, reads start no new repair for this long, because each repair reads the whole
 *  log. */
const BACKOFF_MS = 10_000;

export interface LogRepairOptions {
  readonly env: Env;
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly partitions: readonly Partition[];
  /** Checks the rows of a partition, and marks its damaged leaves. */
  readonly scrub: (partition: number) => Promise<unknown>;
}

/** Removes damaged records from the log, and raises the floor above them (docs/internals/storage.md, A damaged log). To
 *  each reader, the log then looks truncated there. Peers that are missing these entries get their effect by a snapshot
 *  (I6). */
export class LogRepair {
  readonly #options: LogRepairOptions;
  #running: Promise<void> | null = null;
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(options: LogRepairOptions) {
    this.#options = options;
  }

  /** Wraps the store so that log reads that meet damage wait for the repair. Not for use in `pipeline.alone`, which the
   *  repair needs. */
  waiting(store: Store): Store {
    return this.#guarded(store, async (read) => {
      await this.#begin();
      return read();
    });
  }

  /** Wraps the store so that log reads that meet damage start the repair, and reject with Unavailable. */
  refusing(store: Store): Store {
    return this.#guarded(store, async () => {
      this.#begin().catch(ignoreTransient);
      return null;
    });
  }

  /** @param onDamage gets the read, which gives null if it meets damage */
  #guarded(store: Store, onDamage: (read: () => Promise<LogRecord[] | null>) => Promise<LogRecord[] | null>): Store {
    const guard = async (read: () => Promise<LogRecord[] | null>): Promise<LogRecord[]> => {
      const tryRead = (): Promise<LogRecord[] | null> => read().catch(nullIfDamaged);
      const records = (await tryRead()) ?? (await onDamage(tryRead));
      if (!records) throw new Unavailable("damaged", "this node's log is damaged and being repaired; try again");
      return records;
    };
    return withLog(store, {
      readLog: (...range) => guard(() => store.readLog(...range)),
      readLogOf: (...range) => guard(() => this.#readGapless(store, range)),
    });
  }

  /** Null if records are silently missing, which a damaged index can cause. */
  async #readGapless(store: Store, range: Parameters<Store["readLogOf"]>): Promise<LogRecord[] | null> {
    const [partition, actor, from] = range;
    const p = this.#options.partitions[partition];
    const vector = p?.state.vector.seq(actor) ?? 0;
    const records = await store.readLogOf(...range);
    return p && hasGap(records, { from, vector, floor: p.state.floor.seq(actor) }) ? null : records;
  }

  async #begin(): Promise<void> {
    if (this.#running || this.#options.env.clock.monotonicMs() >= this.#notBeforeMs) await this.run();
  }

  /** Checks the whole log, and repairs it. Rejects with Unavailable if the disk is full. */
  run(): Promise<void> {
    this.#running ??= this.#run().finally(() => {
      this.#running = null;
    });
    return this.#running;
  }

  async #run(): Promise<void> {
    const { env, store, pipeline, partitions, scrub } = this.#options;
    const states = partitions.map(({ state }) => ({ vector: state.vector.copy(), floor: state.floor.copy() }));
    const { sound, damaged } = await store.checks.log();
    this.#notBeforeMs = env.clock.monotonicMs() + BACKOFF_MS;
    const isAboveFloor = ({ partition, actor, seq }: VectorEntry): boolean =>
      seq > pipeline.partition(partition).state.floor.seq(actor);
    const lost = lostEntries(states, sound).filter(isAboveFloor);
    if (lost.length + damaged.length === 0) return;
    const touched = partitionsOf(lost);
    // A peer behind the new floor will trust these rows. So any leaf that the same fault has damaged must be marked
    // first.
    for (const partition of touched) await scrub(partition);
    await pipeline.alone(async () => {
      const batch = pipeline.newBatch();
      const floors = lost.filter(isAboveFloor);
      for (const { partition, actor, seq } of floors) batch.state(partition).floor.rise(actor, seq);
      // The saved sums must not need what is dropped here.
      const sums = pipeline.sumsToSave(touched.map((id) => pipeline.partition(id)));
      await pipeline.adopt(batch, { floors, sums, dropLog: damaged }, () => {});
    });
    this.#notBeforeMs = Number.NEGATIVE_INFINITY;
    report(env, damaged, lost);
  }
}

/** Like `loadPartitions`, but repairs the log first if it meets a damaged record. The sums are then missing the changes
 *  of the lost records, so the caller must check the rows of the partitions in `unchecked`. */
export async function loadRepairing(
  { store, env }: Pick<LogRepairOptions, "store" | "env">,
  loaded: StoreState,
  layout: Layout,
): Promise<{ readonly saved: StoreState; readonly partitions: Partition[]; readonly unchecked: readonly number[] }> {
  const partitions = await loadPartitions(store, loaded, layout).catch(nullIfDamaged);
  if (partitions) return { saved: loaded, partitions, unchecked: [] };
  const { sound, damaged } = await store.checks.log();
  const floors = lostEntries(loadVectors(loaded, 2 ** layout.partitionBits).loaded, sound);
  await store.commit(commitOf({ floors, dropLog: damaged }));
  report(env, damaged, floors);
  const saved = { ...loaded, floors: [...loaded.floors, ...floors] };
  const repaired = await loadPartitions(store, saved, layout);
  const unchecked = partitionsOf(floors);
  for (const id of unchecked) repaired[id]?.sums.requireFullSave();
  return { saved, partitions: repaired, unchecked };
}

function partitionsOf(entries: readonly VectorEntry[]): number[] {
  return [...new Set(entries.map(({ partition }) => partition))];
}

function report(env: Env, damaged: LogSurvey["damaged"], floors: readonly VectorEntry[]): void {
  env.log.error("storage.log-repaired", { damagedPieces: damaged.length, partitions: partitionsOf(floors) });
}

function nullIfDamaged(error: unknown): null {
  if (error instanceof DamagedError) return null;
  throw error;
}

type LogReads = Pick<Store, "readLog" | "readLogOf">;

/** The same store, whose log is read in another way. */
function withLog(store: Store, { readLog, readLogOf }: LogReads): Store {
  return {
    readLog,
    readLogOf,
    staging: store.staging,
    checks: store.checks,
    failed: store.failed,
    load: () => store.load(),
    commit: (commit) => store.commit(commit),
    readRows: (keys, maxBytes) => store.readRows(keys, maxBytes),
    scanKeys: (range) => store.scanKeys(range),
    pageSlots: (...range) => store.pageSlots(...range),
    buckets: (listing) => store.buckets(listing),
    scanConflicts: (range) => store.scanConflicts(range),
    countConflicts: () => store.countConflicts(),
    scanOpenings: (range) => store.scanOpenings(range),
    countOpenings: () => store.countOpenings(),
    logActors: () => store.logActors(),
    logSize: () => store.logSize(),
    readDeletion: (key) => store.readDeletion(key),
    readJournal: (...page) => store.readJournal(...page),
    journalSize: (afterSeq) => store.journalSize(afterSeq),
    openSnapshot: (...of) => store.openSnapshot(...of),
    usage: () => store.usage(),
    placeRows: () => store.placeRows(),
    close: () => store.close(),
  };
}

// The log of a partition has every entry between its floor and its vector. An entry that is missing there was lost to
// damage.

/** For each actor in each partition, the highest seq above the floor that the vector covers and that no span has.
 *  Actors without a gap are left out.
 *  @param states one for each partition */
function lostEntries(states: readonly VectorAndFloor[], sound: readonly LogSpan[]): VectorEntry[] {
  const missing = states.map(({ vector, floor }) => new Map(vector.beyond(floor).entries()));
  for (const { partition, actor, first, last } of sound.toSorted((a, b) => b.last - a.last)) {
    const seq = missing[partition]?.get(actor) ?? 0;
    if (first <= seq && seq <= last) missing[partition]?.set(actor, first - 1);
  }
  return missing.flatMap((seqs, partition) =>
    [...seqs].flatMap(([actor, seq]) =>
      seq > (states[partition]?.floor.seq(actor) ?? 0) ? [{ partition, actor, seq }] : [],
    ),
  );
}

/** Do the records that a read of one actor's log returned skip an entry above the floor?
 *  @param seqs the seq that was asked for, the floor after the read, and the vector before it */
function hasGap(
  records: readonly LogRecord[],
  seqs: { readonly from: number; readonly floor: number; readonly vector: number },
): boolean {
  let next = Math.max(seqs.from, seqs.floor + 1);
  if (records.length === 0) return next <= seqs.vector;
  for (const { first, last } of records) {
    if (first > next) return true;
    next = Math.max(next, last + 1);
  }
  return false;
}
