import type { Entry, Hlc, Stamp, VersionVector } from "../../../crdt/index.ts";
import { decodeRow, EMPTY_ROW, HLC_ZERO, leafOf, stateOfLeaf } from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import { Histogram } from "../../kernel/histogram.ts";
import type { ActorId, NodeId } from "../../kernel/ids.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { MemoryPart } from "../../runtime/env/memory-account.ts";
import { sumOfBodies } from "../../storage/byte-limit.ts";
import type { Commit, LogRecord, RowKey, RowRead, SavedSums, Store, StoreState } from "../../storage/store.ts";
import { commitOf, DiskFullError } from "../../storage/store.ts";
import type { Receipt } from "../idempotency/receipts.ts";
import { type DiskSpaceMonitor, diskFull } from "../limits/disk-space.ts";
import { fitWhenDecoded } from "../rows/cell-weight.ts";
import { LogTail } from "../rows/log-tail.ts";
import type { Partition } from "../rows/partitions.ts";
import type { KeyLocation } from "../rows/row-ids.ts";
import { KeyLocator, rowId } from "../rows/row-ids.ts";
import { stepWeight, whileHolding } from "../rows/row-steps.ts";
import { VectorPacker } from "../rows/stored-vectors.ts";
import { Stability, type StabilityOptions } from "../stability/stability.ts";
import type { Program } from "../types/program.ts";
import type { Write } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { Traces } from "../types/traces.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { ConflictChange } from "./conflict-tracker.ts";
import { EarlyMemory } from "./early-memory.ts";
import { GroupCommit } from "./group-commit.ts";
import { RowsTooHeavy } from "./heavy-jobs.ts";
import type { Accepted, Heavy, ProgramWrite, Received } from "./jobs.ts";
import { OwnActors } from "./own-actors.ts";
import { PeerRequests } from "./peer-requests.ts";
import { Planner } from "./planner.ts";
import { CommittedRowCache } from "./row-cache.ts";
import { RunActor } from "./run-actor.ts";
import type { Edit, TransactionContext, WorkingRow } from "./transaction.ts";
import { Transaction } from "./transaction.ts";
import { Watches } from "./watches.ts";

// The single-writer commit pipeline, through which every local and remote change passes.

export interface PipelineOptions extends TransactionContext {
  readonly owners: TransactionContext["owners"] &
    StabilityOptions["owners"] &
    Pick<ReplicaSet, "endedRuns" | "mustTakeEntries">;
  readonly node: NodeId;
  readonly isReplaying?: boolean;
  readonly store: Store;
  readonly env: Env;
  readonly saved: StoreState;
  readonly room: DiskSpaceMonitor;
  /** Memory for the newest entries, until they are pushed. */
  readonly tailBytes: number;
  readonly nextStamp: (last: Hlc) => Pick<Stamp, "hlc" | "suspect">;
  /** Called after each commit, with what became visible. */
  readonly onCommit: (published: Published) => void;
  readonly onFailure: (reason: string) => void;
  /** Called when a row with a bad checksum was read. Marks the row's leaf as damaged, at once in memory. */
  readonly onDamage: (partition: number, leaf: number) => void;
}

export interface Published {
  readonly log: readonly LogRecord[];
  /** The seqs that rose. A snapshot raises them without entries. */
  readonly vectors: Commit["vectors"];
  readonly rows: readonly WorkingRow[];
  readonly conflicts: readonly ConflictChange[];
  readonly edits: readonly Edit[];
  /** The partitions that this commit touched. */
  readonly partitions: readonly number[];
}

const SUMS_SAVE_CHANGES = 20_000;
/** How many partitions' sums one commit saves. All at once would hold up the event loop for 100 ms. */
export const SUMS_TOGETHER = 8;
/** The first read for a transaction takes at most this part of a step. It reserves no memory, because nearly all rows
 *  are small, and the reservations of many shards would keep requests out. */
const FIRST_READ_SHARE = 1 / 16;

/** The single writer of a node. It takes jobs in order (GroupCommit), reads the rows they touch, applies the jobs and
 *  commits everything in one transaction. Only then do the changes become visible (I1, I7). */
export class Pipeline {
  readonly #options: PipelineOptions;
  readonly rows: CommittedRowCache;
  readonly tail: LogTail;
  readonly planner: Planner;
  readonly runs: OwnActors;
  readonly stability: Stability;
  readonly watches: Watches;
  /** Null unless this node sends traces. */
  readonly traces: Traces | null;
  readonly packer: VectorPacker;
  readonly early: EarlyMemory;
  /** Called for each receipt that a commit has stored. It is set only while this node serves snapshots. */
  onReceipt: ((place: KeyLocation, receipt: Receipt) => void) | null = null;
  #hlc: Hlc = HLC_ZERO;
  readonly #actor: RunActor;
  #journalSeq: number;
  #queuedWrites = 0;
  /** Writes that this node accepted, and how long commits took. */
  writes = 0;
  readonly commitSeconds: Histogram = new Histogram();
  readonly #loop: GroupCommit;
  readonly #locator: KeyLocator;
  readonly #peerRequests = new PeerRequests();
  readonly #unsavedDamage: Commit["damaged"][number][] = [];

  constructor(options: PipelineOptions) {
    this.#options = options;
    this.packer = new VectorPacker();
    this.early = new EarlyMemory(options.env.account);
    this.#locator = new KeyLocator(options);
    this.traces = options.env.spans ? new Traces(options.env.spans) : null;
    this.rows = new CommittedRowCache(options.store, options.limits, (key) => this.place(key), options.env);
    this.tail = new LogTail(options.tailBytes, options.saved.lastPos);
    const { settings } = options.saved;
    this.runs = new OwnActors(options.node, options.partitions, settings);
    this.stability = new Stability(options);
    this.#actor = new RunActor(options.env, options.node, settings, (run) => this.runs.made(run));
    this.#journalSeq = options.saved.lastJournalSeq;
    this.watches = new Watches(options);
    this.planner = new Planner(options, this);
    this.#loop = new GroupCommit({
      account: options.env.account,
      begin: (under) => this.#begin(under),
      plan: (batch, jobs) => this.planner.plan(batch, jobs),
      hasWrittenEnough: (batch) => this.planner.hasWrittenEnough(batch),
      withUnblocked: (job) => this.planner.withUnblocked(this.newBatch(), job),
      commit: (batch) => this.commit(batch, this.#actor.toSave()),
      soon: (call) => options.env.timers.soon(call),
      nowMs: () => options.env.clock.monotonicMs(),
      onFailure: (reason) => {
        this.rows.abandon();
        options.onFailure(reason);
      },
    });
  }

  get failed(): string | null {
    return this.#loop.failed;
  }

  get isSlow(): boolean {
    return this.#loop.isSlow;
  }

  get depth(): number {
    return this.#loop.depth;
  }

  /** The author of this run's dots. */
  get actor(): ActorId {
    return this.#actor.id;
  }

  /** Null before the first write of this run. */
  get currentActor(): ActorId | null {
    return this.#actor.current;
  }

  /** Makes the next write take a new actor, because a peer had more of the current one than this node
   *  (docs/internals/data.md, Actors, dots and vectors). */
  renewActor(): void {
    if (this.#actor.current) this.runs.forgot(this.#actor.current);
    this.#actor.renew();
  }

  /** Makes the next write take a new actor, although no peer has more of the current one. The new run starts after
   *  `startMs`, because it must start later than all earlier runs. */
  beginRunAfter(startMs: number): void {
    this.#actor.renewAfter(startMs);
  }

  /** Splits the writes of a background job into steps for `writeInBackground`, which refuses more writes than the queue holds. A
   *  step takes at most half of the queue, because clients need the rest. */
  *stepsOf<T extends Write>(writes: readonly T[], stepMax = Number.POSITIVE_INFINITY): Generator<T[], void> {
    const size = Math.max(1, Math.min(stepMax, Math.ceil(this.#options.limits.queuedWrites / 2)));
    for (let at = 0; at < writes.length; at += size) yield writes.slice(at, at + size);
  }

  /** @param isAtomic either all requests are applied or none is; if none is, each result is the same refusal */
  write(requests: readonly Write[], isAtomic = false): Promise<(Accepted | Error)[]> {
    return this.#write(requests, isAtomic, false);
  }

  /** Like `write`, for work that no client has asked for. The results keep no rows in memory. */
  writeInBackground(requests: readonly Write[]): Promise<(Pick<Accepted, "entry"> | Error)[]> {
    return this.#write(requests, false, true);
  }

  #write(requests: readonly Write[], isAtomic: boolean, isBackground: boolean): Promise<(Accepted | Error)[]> {
    return new Promise((resolve) => {
      this.#enqueue(requests.length);
      const done = (results: (Accepted | Error)[]): void => {
        this.#queuedWrites -= requests.length;
        for (const result of results) if (!(result instanceof Error)) this.writes += 1;
        resolve(results);
      };
      this.#loop.push({ kind: "write", requests, isAtomic, isBackground, done });
    });
  }

  /** Resolves with the program's writes. Rejects if it was aborted. */
  runProgram(program: Program): Promise<ProgramWrite[]> {
    return new Promise((resolve, reject) => {
      this.#enqueue(1);
      const done = (result: ProgramWrite[] | Error): void => {
        this.#queuedWrites -= 1;
        if (result instanceof Error) reject(result);
        else {
          this.writes += result.length;
          resolve(result);
        }
      };
      this.#loop.push({ kind: "program", program, done });
    });
  }

  #enqueue(writes: number): void {
    if (this.#queuedWrites + writes > this.#options.limits.queuedWrites)
      throw new Unavailable("overloaded", "too many writes wait for this node's disk; try again shortly");
    this.#queuedWrites += writes;
  }

  /** Applies entries from peers. */
  receive(entries: readonly Entry[]): Promise<Received> {
    return new Promise((resolve, reject) => {
      this.admitEntries();
      const done = (result: Received | Error): void => (result instanceof Error ? reject(result) : resolve(result));
      this.#loop.push({ kind: "entries", entries, done });
    });
  }

  /** Throws Unavailable while there is no disk space for peers' entries, and once the replica is about to be erased. */
  admitEntries(): void {
    this.#options.owners.mustTakeEntries();
    this.#options.room.admitEntries();
  }

  /** Runs `run` between two transactions, so that the rows that it reads match exactly the vectors that it sees. */
  alone<T>(run: () => Promise<T>): Promise<T> {
    return new Promise((resolve, failed) => {
      this.#loop.push({ kind: "alone", run: async () => resolve(await run()), failed });
    });
  }

  get isIdle(): boolean {
    return this.#loop.isIdle;
  }

  /** See `GroupCommit.prepareStop`. */
  prepareStop(): void {
    this.#loop.prepareStop();
  }

  /** Takes no more jobs, and refuses those that wait. */
  refuse(reason: string): void {
    this.rows.abandon();
    this.early.stop();
    this.#loop.refuse(reason);
  }

  /** Called when a read or a checkpoint found a failure. It is reported in the same way as a failed commit. */
  async fail(failure: Error): Promise<void> {
    const fail = async (): Promise<never> => {
      throw failure;
    };
    await this.alone(fail).catch((error: unknown) => {
      // The pipeline has failed, now or earlier, and the failure has been reported.
      if (!(error instanceof Unavailable)) throw error;
    });
  }

  // ---- shared with repair and catch-up, which run alone

  place(key: RowKey): KeyLocation {
    return this.#locator.of(key);
  }

  /** The vector that the rows of a leaf have reached. */
  vectorOf({ partition, leaf }: Pick<KeyLocation, "partition" | "leaf">): VersionVector {
    return stateOfLeaf(this.partition(partition).state, leaf).vector;
  }

  partition(id: number): Partition {
    return present(this.#options.partitions[id], "a partition of the layout");
  }

  newBatch(): Transaction {
    return this.#begin(null);
  }

  /** An empty batch, on top of `under`, whose commit is in flight. */
  #begin(under: Transaction | null): Transaction {
    const { lastPos, hlc } = under ?? { lastPos: this.tail.lastPos, hlc: this.#hlc };
    return new Transaction(this.#options, this.#options.env.clock.wallMs(), {
      lastPos,
      hlc,
      under,
      watches: this.watches,
      committedRequests: this.#peerRequests,
    });
  }

  /** Reads rows into a batch: as the batch below left them, else from the cache, else from the store. A damaged row
   *  counts as empty, and its leaf is reported. Entries of peers are still applied to it, because the vector could not
   *  rise otherwise. What was lost comes back when the leaf heals.
   *  If the rows don't fit into memory, this throws RowsTooHeavy, and leaves the batch as it was.
   *  @param part counts the rows from the store until the batch is released */
  async readInto(
    batch: Transaction,
    keys: readonly RowKey[],
    part: MemoryPart,
    heavy: Heavy | undefined,
  ): Promise<void> {
    const { store, env } = this.#options;
    const step = stepWeight(env.account, part, sizesOf(env).rowsWeight);
    const weightMax =
      heavy === "unbounded" ? Number.POSITIVE_INFINITY : heavy === "whole" ? sizesOf(env).rowsWeight : step;
    const rowsBefore = batch.rows.size;
    let hasCached = false;
    const missing = new Map<string, KeyLocation>();
    for (const key of keys) {
      const id = rowId(key);
      if (batch.rows.has(id) || batch.takeOver(id)) continue;
      const cached = this.rows.cached(id);
      if (cached) batch.addRow(id, cached.place, cached.row, cached.bytes, cached.digests);
      else missing.set(id, this.place(key));
      if (cached) hasCached = true;
    }
    if (hasCached && batch.weight > weightMax) throw tooHeavy(batch, rowsBefore, weightMax);
    if (missing.size === 0) return;
    const wanted = [...missing];
    const places = wanted.map(([, place]) => place);
    let reads = await store.readRows(places, FIRST_READ_SHARE * step);
    if (reads.length < places.length) reads = await this.#readRest(places, reads, weightMax - batch.weight, part);
    const weightBefore = batch.weight;
    if (reads.length < places.length || !fitWhenDecoded(reads, weightMax - weightBefore))
      throw tooHeavy(batch, rowsBefore, weightMax);
    wanted.forEach(([id, place], i) => {
      const read = reads[i];
      if (read && read.body === null) this.#options.onDamage(place.partition, place.leaf);
      batch.addRow(id, place, read?.body ? decodeRow(read.body) : EMPTY_ROW, read?.body?.length ?? 0);
    });
    if (batch.weight === weightBefore) return;
    const claim = env.account.claim(part);
    batch.claims.push(claim);
    // Each row is also encoded again, for the commit.
    claim.resize(batch.weight - weightBefore + sumOfBodies(reads));
  }

  /** Continues a read that has ended early, as far as all bodies fit into `maxBytes`. */
  async #readRest(places: readonly KeyLocation[], first: Reads, maxBytes: number, part: MemoryPart): Promise<Reads> {
    const { store, env } = this.#options;
    const leftBytes = maxBytes - sumOfBodies(first);
    if (leftBytes <= 0) return first;
    const read = (): Promise<Reads> => store.readRows(places.slice(first.length), leftBytes);
    return first.concat(await whileHolding(env.account, part, stepWeight(env.account, part, maxBytes), read));
  }

  /** Commits a batch together with `more`, then publishes it. May only run inside a job. */
  async commit(batch: Transaction, more: Partial<Commit>): Promise<void> {
    const { partitions } = this.#options;
    const changed = batch.changedRows();
    const parts = batch.commit(changed, () => ++this.#journalSeq);
    const isEmpty = parts.log.length === 0 && parts.rows.length === 0 && parts.vectors.length === 0;
    const unsaved = this.#unsavedDamage.splice(0);
    const damaged = [...unsaved, ...(more.damaged ?? [])];
    this.runs.note(parts.vectors);
    this.#options.owners.endedRuns.note(parts.vectors);
    const settings = [...(more.settings ?? []), ...this.runs.toSave()];
    this.rows.begin(batch.rows);
    if (!isEmpty || damaged.length > 0 || Object.keys(more).length > 0)
      await this.#store(Object.assign(commitOf(parts), more, { damaged, settings })).catch((error: unknown) => {
        if (error instanceof DiskFullError) this.#onDiskFull(unsaved);
        throw error;
      });
    this.runs.saved(settings);
    this.#hlc = batch.hlc;
    for (const [id, state] of batch.states) this.partition(id).state = state;
    for (const [id, state] of batch.states) this.early.count(id, state);
    for (const record of parts.log) {
      const leaf = leafOf(record.slot, this.#options.layout);
      const { sums } = this.partition(record.partition);
      sums.add(leaf, record.digestDelta, record.inventoryDelta, record.recordDelta);
    }
    this.tail.append(parts.log);
    this.rows.publish(changed);
    this.#peerRequests.publish(batch.peerRequests);
    if (this.onReceipt) for (const { place, receipt } of batch.receipts.written()) this.onReceipt?.(place, receipt);
    if (!isEmpty)
      this.#options.onCommit({
        log: parts.log,
        vectors: parts.vectors,
        rows: changed,
        conflicts: batch.conflicts.changes(),
        edits: batch.edits,
        partitions: [...batch.states.keys()],
      });
    const due = partitions.filter(({ sums }) => sums.changedSinceSave > SUMS_SAVE_CHANGES);
    if (due.length > 0) await this.saveSums(due, {});
  }

  async #store(commit: Commit): Promise<void> {
    const { store, env } = this.#options;
    const startedMs = env.clock.monotonicMs();
    await store.commit(commit);
    this.commitSeconds.note((env.clock.monotonicMs() - startedMs) / 1_000);
    for (const { partition, pos } of commit.sums) this.partition(partition).sums.noteSaved(pos);
    if (commit.changedLeaves)
      for (const { partition, pos } of commit.changedLeaves) this.partition(partition).sums.noteChangedSaved(pos);
  }

  /** Saves small settings for the next start. Returns false if the disk is full. */
  remember(settings: Commit["settings"]): Promise<boolean> {
    return this.rememberLatest(() => settings);
  }

  /** Like `remember`, for settings that a queued job may change and save: they are read when their turn has come. */
  rememberLatest(settings: () => Commit["settings"]): Promise<boolean> {
    return this.alone(() => this.#unlessDiskFull(() => this.#store(commitOf({ settings: settings() }))));
  }

  /** Commits changes that touch no vector, no sum and no visible row. Returns false if the disk is full. */
  housekeep(commit: Commit): Promise<boolean> {
    return this.alone(() => this.#unlessDiskFull(() => this.#store(commit)));
  }

  /** Saves the sums of these partitions, and `more` with the first of them. Returns false if the disk is full. The sums
   *  then stay unsaved: they can be recomputed. */
  async saveSums(partitions: readonly Partition[], more: Partial<Commit>): Promise<boolean> {
    const save = (group: readonly Partition[], first: Partial<Commit>): Promise<boolean> =>
      this.#unlessDiskFull(() => this.#store(commitOf({ ...this.#changesToSave(group), ...first })));
    for (let i = 0; i === 0 || i < partitions.length; i += SUMS_TOGETHER)
      if (!(await save(partitions.slice(i, i + SUMS_TOGETHER), i === 0 ? more : {}))) return false;
    return true;
  }

  /** Commits rows that did not arrive as entries. The caller has already changed their sums in memory. If the disk is
   *  full, `undo` rolls that change back, and Unavailable is thrown. */
  async adopt(batch: Transaction, more: Partial<Commit>, undo: () => void): Promise<void> {
    // A snapshot of an old cluster raises thousands of entries.
    const [id, state] = [...batch.states].find(([at, after]) => this.packer.isDue(this.partition(at), after)) ?? [];
    const { packed, onSaved } = id === undefined || !state ? {} : this.packer.pack(this.partition(id), state);
    if (await this.#unlessDiskFull(() => this.commit(batch, packed ? { ...more, packed } : more))) return onSaved?.();
    undo();
    throw diskFull("full");
  }

  /** Replaces the rows of a partition's vector and floor by their packed form. If the disk is full, the rows stay. */
  pack(partition: Partition): Promise<void> {
    return this.alone(async () => {
      const { packed, onSaved } = this.packer.pack(partition, partition.state);
      if (await this.#unlessDiskFull(() => this.#store(commitOf({ packed })))) onSaved();
    });
  }

  /** Truncates the log. Returns false if the disk is full. The new floor is then only in memory, which at worst costs a
   *  peer a snapshot. */
  cut(cut: Pick<Commit, "cutLog" | "floors" | "sums" | "forgetBeforeMs">): Promise<boolean> {
    return this.#unlessDiskFull(() => this.commit(this.newBatch(), cut));
  }

  /** Returns false if the disk is full; then nothing was written. */
  async #unlessDiskFull(commit: () => Promise<void>): Promise<boolean> {
    try {
      await commit();
      return true;
    } catch (error) {
      if (!(error instanceof DiskFullError)) throw error;
      this.#options.room.noteFull();
      return false;
    }
  }

  /** Nothing was written, so the next commit has to save the same state again. */
  #onDiskFull(unsaved: Commit["damaged"]): void {
    this.rows.abandon();
    this.#unsavedDamage.unshift(...unsaved);
    this.#actor.notSaved();
    this.#options.room.noteFull();
  }

  /** Notes that a leaf was marked as damaged in memory. The next commit writes this to disk, before rows that were
   *  built on the leaf. */
  noteDamage(partition: number, leaf: number, vector: VersionVector): void {
    this.#unsavedDamage.push({ partition, leaf, vector: vector.encode() });
  }

  /** Writes to disk now which leaves were found to be damaged; if the disk is full, the next commit does. May only run
   *  in a job that runs alone.
   *  @param rows repaired rows of indexes, which no sum covers */
  async saveDamage(rows: Commit["rows"] = []): Promise<void> {
    await this.#unlessDiskFull(() => this.commit(this.newBatch(), rows.length > 0 ? { rows } : {}));
  }

  /** A full save of these partitions' sums, as of the last commit. */
  sumsToSave(partitions: readonly Partition[]): Commit["sums"] {
    return partitions.map(({ id, sums }) => ({ partition: id, pos: this.tail.lastPos, body: sums.encode() }));
  }

  /** Like `sumsToSave`, but with only the changed leaves of each partition that needs no full save. */
  #changesToSave(partitions: readonly Partition[]): Pick<Commit, "sums" | "changedLeaves"> {
    const pos = this.tail.lastPos;
    const changedLeaves: SavedSums[] = [];
    const inFull: Partition[] = [];
    for (const p of partitions) {
      const body = p.sums.encodeChanged(pos);
      if (body) changedLeaves.push({ partition: p.id, pos, body });
      else inFull.push(p);
    }
    return { sums: this.sumsToSave(inFull), ...(changedLeaves.length > 0 && { changedLeaves }) };
  }
}

type Reads = (RowRead | undefined)[];

function tooHeavy(batch: Transaction, rowsBefore: number, weightMax: number): RowsTooHeavy {
  batch.keepRows(rowsBefore);
  return new RowsTooHeavy(weightMax);
}
