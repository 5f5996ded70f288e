import type { Entry, Hlc, PartitionState, Partitions, Stamp } from "../../../crdt/index.ts";
import {
  cellsMetBy,
  compareDots,
  copyPartition,
  cutoffOf,
  decodeEntry,
  firstMissing,
  includes,
  lastSeq,
  openRow,
  receiveEntry,
  stateOfLeaf,
  supersededGroupsIn,
} from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { ActorId, NodeId } from "../../kernel/ids.ts";
import { startOfActor } from "../../kernel/ids.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import { stepsCounted, type Turns, turnsOf } from "../../runtime/async/counted-work.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { MemoryPart } from "../../runtime/env/memory-account.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import { expiryDotsOf } from "../expiry/expiry-filter.ts";
import { resolveDuplicateCycles } from "../idempotency/duplicate-cycles.ts";
import { leavesCounters, outlivedDeletes, outlivedEnds, outlivesEnds } from "../idempotency/duplicate-deletes.ts";
import type { Receipt } from "../idempotency/receipts.ts";
import { compensateDuplicates, isCompensation, noteCompensation } from "../old-formats/compensation.ts";
import type { KeyLocation } from "../rows/row-ids.ts";
import { rowId } from "../rows/row-ids.ts";
import type { Stability } from "../stability/stability.ts";
import type { Program } from "../types/program.ts";
import type { Authorship, ClientWrite, Write } from "../types/records.ts";
import { hasSeen, isClientWrite, RefusedItem } from "../types/records.ts";
import type { Traces } from "../types/traces.ts";
import { Unavailable } from "../types/unavailable.ts";
import { repeatTrial, together } from "./atomic-writes.ts";
import { budgetRefusal } from "./check-budget.ts";
import { writeForClient } from "./client-write.ts";
import { type EarlyMemory, entryWeight } from "./early-memory.ts";
import { isIncrement } from "./folded-counters.ts";
import { writeForGc } from "./gc-write.ts";
import { RowsTooHeavy } from "./heavy-jobs.ts";
import {
  type Accepted,
  type BatchJob,
  type Heavy,
  type Job,
  type ProgramWrite,
  partOf,
  type Received,
} from "./jobs.ts";
import { type Author, writeOwn } from "./local-write.ts";
import { writeForMigration } from "./migration-write.ts";
import type { OwnActors } from "./own-actors.ts";
import { MissingRows, type ProgramRun, type ProgramTrial, tryProgram } from "./program-trial.ts";
import { dropIfStopped, dropStoppedEarly, EntryFailed, quarantine } from "./quarantine.ts";
import { ReceiptReader } from "./receipt-reader.ts";
import type { Transaction, WorkingRow } from "./transaction.ts";
import type { Watches } from "./watches.ts";

// The planning stage of the write pipeline: it prefetches rows, and applies jobs to them in memory.

const DELETED = { author: "starling", reason: "a delete or a TTL had seen this repeated request" };

export interface PlannerOptions {
  /** Marks a leaf as damaged, so that it takes no local writes until a peer has repaired it. */
  readonly onDamage: (partition: number, leaf: number) => void;
  readonly node: NodeId;
  readonly isReplaying?: boolean;
  readonly store: Store;
  readonly env: Env;
  readonly nextStamp: (last: Hlc) => Pick<Stamp, "hlc" | "suspect">;
}

/** What a planner needs from the pipeline. */
export interface PlannedRows {
  /** The actor under which this node writes now. */
  readonly actor: ActorId;
  readonly runs: OwnActors;
  readonly stability: Stability;
  readonly watches: Watches;
  readonly traces: Traces | null;
  readonly early: EarlyMemory;
  beginRunAfter(startMs: number): void;
  place(key: RowKey): KeyLocation;
  readInto(batch: Transaction, keys: readonly RowKey[], part: MemoryPart, heavy: Heavy | undefined): Promise<void>;
}

/** A job with entries of a peer, and the partition of each entry. */
interface Arrival {
  readonly kind: "entries";
  readonly placed: readonly { readonly entry: Entry; readonly partition: number }[];
  /** For the entries that were dropped because they follow a quarantined entry. */
  readonly gaps: Received["gaps"];
  /** The entries that would have to wait, and for which there is no memory. */
  readonly unbuffered: Set<Entry>;
  readonly done: (result: Received) => void;
}

/** Applies jobs to a transaction that is being planned: reads all rows that they touch, then runs the jobs in order. */
export class Planner {
  readonly #options: PlannerOptions;
  readonly #rows: PlannedRows;
  readonly #turns: Turns;
  readonly #receipts: ReceiptReader;

  #hasQuarantined = false;
  /** The part of an Author that is the same for all writes. */
  readonly #sharedAuthorFields: Pick<Author, "mayCountFor" | "isStable"> = {
    mayCountFor: (run) => this.#rows.runs.mayCountFor(run),
    isStable: (partition, dot) => this.#rows.stability.isStableAmongOwners(partition, dot),
  };

  constructor(options: PlannerOptions, rows: PlannedRows) {
    this.#options = options;
    this.#rows = rows;
    this.#turns = turnsOf(options.env);
    this.#receipts = new ReceiptReader(options.store, (record) => {
      const { partition, leaf } = rows.place(record);
      options.onDamage(partition, leaf);
    });
  }

  /** Whether the batch has written so much that it takes no further job. */
  hasWrittenEnough(batch: Transaction): boolean {
    return batch.logBytes >= sizesOf(this.#options.env).transactionBytes;
  }

  /** Runs the first job, and further ones until the batch has written enough. Returns a function for each of those, which delivers its result,
   *  and is to be called once the batch is durable. */
  async plan(batch: Transaction, jobs: readonly BatchJob[]): Promise<(() => void)[]> {
    const steps = jobs.map((job) => (job.kind === "entries" ? this.#placed(batch, job) : job));
    const { partitions } = batch.context;
    if (this.#hasQuarantined)
      for (const { id, quarantined } of partitions)
        if (quarantined.size > 0) dropStoppedEarly(partitions, id, batch.state(id));
    const entries = this.#ready(batch, steps);
    const requests: Write[] = [];
    for (const job of jobs) if (job.kind === "write") for (const request of job.requests) requests.push(request);
    const keys: RowKey[] = [...requests, ...entries];
    for (const job of jobs) if (job.kind === "program") for (const key of job.program.keys) keys.push(key);
    await this.#rows.readInto(batch, keys, partOf(jobs), jobs[0]?.heavy);
    await this.#receipts.readInto(batch, requests, entries);
    const completions: (() => void)[] = [];
    for (const job of steps) {
      if (completions.length > 0 && this.hasWrittenEnough(batch)) break;
      if (job.kind === "entries") completions.push(this.#receive(batch, job));
      else if (job.kind === "program") {
        const result = await this.#loadAndRun(batch, job.program);
        completions.push(() => job.done(result));
      } else {
        const writing = this.#write(batch, job);
        let next = writing.next();
        // Without a pause nothing is awaited, so an ordinary write costs no promise.
        for (; !next.done; next = writing.next()) await next.value;
        const results = next.value;
        completions.push(() => job.done(results));
      }
    }
    for (const entry of entries)
      if (isCompensation(entry) && this.#hasApplied(batch, entry)) await this.#noteCompensation(batch, entry);
    await this.resolveDuplicates(batch);
    return completions;
  }

  #hasApplied(batch: Transaction, entry: Entry): boolean {
    return batch.stateNow(this.#rows.place(entry).partition).vector.seq(entry.actor) >= lastSeq(entry);
  }

  /** Resolves the effects of requests that several nodes accepted. Few rows ever need this. */
  async resolveDuplicates(batch: Transaction): Promise<void> {
    await this.#completeRemovals(batch);
    await this.#resolveCycles(batch);
  }

  async #noteCompensation(batch: Transaction, entry: Entry): Promise<void> {
    noteCompensation(batch, entry, (await this.#receipts.allOf(batch, batch.rowOf(rowId(entry)))) ?? []);
    if (!this.#options.isReplaying) this.takeBackDoubled(batch);
  }

  /** Applies deletes and TTLs to the duplicates of a request that their writers had not seen. */
  async #completeRemovals(batch: Transaction): Promise<void> {
    for (const id of new Set([...batch.returned, ...batch.outlived.keys()])) {
      const working = batch.rowOf(id);
      const receipts = (await this.#receipts.allOf(batch, working)) ?? [];
      if (batch.returned.has(id)) batch.noteAgain(working, receipts);
      if (!this.#options.isReplaying && !batch.context.owners.isFollower)
        await this.#completeDeletes(batch, working, receipts);
    }
    batch.returned.clear();
    batch.outlived.clear();
  }

  /** Determines the current values if duplicates of requests have replaced each other. */
  async #resolveCycles(batch: Transaction): Promise<void> {
    for (const working of batch.rows.values()) {
      if (!working.row.copies || working.row === working.before || supersededGroupsIn(working.row).length === 0)
        continue;
      const row = openRow(working.row);
      resolveDuplicateCycles(row, await this.#receipts.allOf(batch, working));
      batch.changeRow(working, row);
    }
  }

  async #completeDeletes(batch: Transaction, working: WorkingRow, receipts: readonly Receipt[]): Promise<void> {
    if (receipts.every((receipt) => receipt.duplicates.length < 2)) return;
    const deletion = await this.#options.store.readDeletion(working.place);
    const deleted = deletion?.length ? decodeEntry(deletion).removes : [];
    const removals = batch.outlived.get(working.id);
    const dots = outlivedDeletes(working.row, receipts, deleted, removals);
    const author = this.#author(DELETED, batch.context.expiryFilter.nowMs());
    writeOwn(batch, working, { adds: [], removes: dots.sort(compareDots) }, author);
    for (const end of outlivedEnds(working.row, receipts, removals))
      writeOwn(batch, working, { adds: [end], removes: [] }, author);
  }

  #placed({ context }: Transaction, { entries, done }: Job & { kind: "entries" }): Arrival {
    const all = entries.map((entry) => ({ entry, partition: this.#rows.place(entry).partition }));
    if (!this.#hasQuarantined) return { kind: "entries", placed: all, gaps: [], unbuffered: new Set(), done };
    const gaps = new Map<string, Received["gaps"][number]>();
    const placed = all.filter(({ entry, partition }) => {
      const { actor } = entry;
      const from = dropIfStopped(context.partitions, partition, entry);
      if (from !== null) gaps.set(`${partition} ${actor}`, { partition, actor, from });
      return from === null;
    });
    return { kind: "entries", placed, gaps: [...gaps.values()], unbuffered: new Set(), done };
  }

  /** The entries that will be applied: those from peers, and buffered entries that they unblock. This depends only on
   *  the vectors. Also decides which of the others are buffered. */
  #ready(batch: Transaction, jobs: readonly ((Job & { kind: "write" | "program" }) | Arrival)[]): readonly Entry[] {
    const ready: Entry[] = [];
    const states = new Map<number, PartitionState>();
    const stateNow = (partition: number): PartitionState => states.get(partition) ?? batch.stateNow(partition);
    const state = (partition: number): PartitionState => {
      const copy = states.get(partition) ?? copyPartition(batch.stateNow(partition));
      states.set(partition, copy);
      return copy;
    };
    const apply = (partition: number, entry: Entry): void => {
      state(partition).vector.rise(entry.actor, lastSeq(entry));
      ready.push(entry);
    };
    const partitions = { stateNow, state, apply };
    let room: number | undefined;
    for (const job of jobs)
      if (job.kind === "entries")
        for (const { entry, partition } of job.placed) {
          // The members of a group can only wait in the buffer.
          if (receiveEntry(partitions, partition, entry) !== "held" || entry.group) continue;
          const { early } = state(partition);
          if (early.at(-1) !== entry) continue; // it was buffered before
          room = (room ?? this.#rows.early.room) - entryWeight(entry);
          if (room >= 0) continue;
          early.pop();
          job.unbuffered.add(entry);
        }
    return ready;
  }

  /** Takes the entries that wait for those of this job out of their buffers, so that they can be applied in several
   *  transactions. Returns all of them, and the job's own, in the order in which they are applied.
   *  @param batch an empty one, while no other is planned or committed */
  withUnblocked(batch: Transaction, job: Job & { kind: "entries" }): Entry[] {
    const ready = new Set(this.#ready(batch, [this.#placed(batch, job)]));
    for (const { state } of batch.context.partitions)
      state.early.splice(0, state.early.length, ...state.early.filter((entry) => !ready.has(entry)));
    return [...ready.union(new Set(job.entries))];
  }

  /** Undoes this node's duplicates of requests from below feature level 3 (replica/old-formats/). */
  takeBackDoubled(batch: Transaction): void {
    compensateDuplicates(batch, this.#options.node, (by) => this.#author(by, batch.context.expiryFilter.nowMs()));
  }

  /** Yields a promise whenever the checks of schemas have used up this turn of the event loop. */
  *#write(
    batch: Transaction,
    { requests, isAtomic, checks }: Job & { kind: "write" },
  ): Generator<Promise<void>, (Accepted | Error)[]> {
    const turns = this.#turns;
    if (isAtomic) {
      while (turns.pause && requests.some(hasValidator)) yield turns.pause;
      // The entries of a group have one actor.
      for (const request of requests) this.#renewEndedRun(batch, request);
      return turns.run(() => this.#writeTogether(batch, requests));
    }
    const results: (Accepted | Error)[] = [];
    let steps = checks?.steps ?? 0;
    for (const [at, request] of requests.entries()) {
      while (turns.pause && hasValidator(request)) yield turns.pause;
      this.#renewEndedRun(batch, request);
      const start = stepsCounted();
      const nowMs = batch.context.expiryFilter.nowMs();
      const writeOne = (): Accepted =>
        this.#writeOne(batch, revised(batch, requests, at, nowMs), nowMs, budgetRefusal(steps, false));
      results.push(orRefusal(() => turns.run(writeOne)));
      steps += stepsCounted() - start;
    }
    if (checks) checks.steps = steps;
    return results;
  }

  /** An increment begins a new run if a fold could ignore the sums of this one, now or later (gc/fold-schedule.ts). */
  #renewEndedRun(batch: Transaction, request: Write): void {
    if (!isClientWrite(request) || !request.ops.some(isIncrement)) return;
    const { row } = batch.rowOf(rowId(request));
    const { actor } = this.#rows;
    const cutoff = cutoffOf(row);
    const isBounded = ({ path }: { readonly path: readonly string[] }): boolean =>
      cellsMetBy({ path, removeAll: true }, row).some(({ content }) => content.kind === "share");
    if (cutoff && startOfActor(actor) < startOfActor(cutoff.actor))
      this.#rows.beginRunAfter(startOfActor(cutoff.actor));
    else if (batch.context.folds.hasEnded(actor, batch.wallMs) && !request.ops.filter(isIncrement).every(isBounded))
      this.#rows.beginRunAfter(startOfActor(actor));
  }

  #writeTogether(batch: Transaction, requests: readonly Write[]): (Accepted | Error)[] {
    // The trial and the real write must validate against the same time.
    const nowMs = batch.context.expiryFilter.nowMs();
    const writeAll = (on: Transaction): Accepted[] => {
      const start = stepsCounted();
      const results = requests.map((_, at) => {
        // Only the trial may refuse.
        const overBudget = on === batch ? undefined : budgetRefusal(stepsCounted() - start, true);
        const result = orRefusal(() => this.#writeOne(on, revised(on, requests, at, nowMs), nowMs, overBudget));
        if (result instanceof Error) throw new RefusedItem(at, result);
        return result;
      });
      return results;
    };
    try {
      return together(batch, requests.map(rowId), writeAll);
    } catch (error) {
      if (!(error instanceof RefusedItem || error instanceof InputError)) throw error;
      return requests.map(() => error);
    }
  }

  /** Repeats a program until it has all records that it uses. Neither a write nor the clock comes between two runs, so
   *  each run gets further than the last, even if it computes its keys from what it reads. */
  async #loadAndRun(batch: Transaction, program: Program): Promise<ProgramWrite[] | Error> {
    const ids = program.keys.map(rowId);
    let nowMs: number | undefined;
    for (let isRepeated = false; ; isRepeated = true) {
      while (this.#turns.pause) await this.#turns.pause;
      nowMs ??= batch.context.expiryFilter.nowMs();
      const run = { program, ids, nowMs, isRepeated };
      const result = this.#turns.run(() => this.#runProgram(batch, run));
      if (!(result instanceof MissingRows && result.keys.every((key) => program.mayLoad(key)))) return result;
      try {
        await this.#rows.readInto(batch, result.keys, "requests", "whole");
      } catch (error) {
        // Earlier jobs have changed the batch, so the program can't go back into the queue.
        if (error instanceof RowsTooHeavy) return result;
        throw error;
      }
      for (const key of result.keys) ids.push(rowId(key));
    }
  }

  #runProgram(batch: Transaction, run: ProgramRun): ProgramWrite[] | Error {
    const { ids, nowMs } = run;
    const start = stepsCounted();
    let tried: ProgramTrial;
    try {
      tried = tryProgram(batch, this.#rows.watches, run, (trial, request) => {
        this.#renewEndedRun(trial, request);
        this.#writeOne(trial, request, nowMs, budgetRefusal(stepsCounted() - start, true));
      });
    } catch (error) {
      // The batch is unchanged, so not even a bug in a program needs to stop the writer.
      return error instanceof Error ? error : new Error(String(error));
    }
    const { trial, writes } = tried;
    if (writes.length === 0) return [];
    const writeAll = (on: Transaction): ProgramWrite[] =>
      writes.map((request) => ({ request, accepted: this.#writeOne(on, request, nowMs, undefined) }));
    if (trial.log[0]?.actor === this.#rows.actor) return repeatTrial(batch, trial, writeAll);
    // An increment has begun a new run. The entries of a group have one actor, so the writes need another trial.
    return orRefusal(() => together(batch, ids, writeAll));
  }

  #writeOne(batch: Transaction, write: Write, nowMs: number, overBudget: Error | undefined): Accepted {
    const working = batch.rowOf(rowId(write));
    const author = this.#author(write, nowMs);
    switch (write.kind) {
      case "migration":
        return acceptedOf(batch, working, writeForMigration(batch, working, write, author), undefined);
      case "gc":
        return acceptedOf(batch, working, writeForGc(batch, working, write, author), undefined);
      default: {
        const hiddenDots = write.seen === "blind" ? undefined : expiryDotsOf(working.row);
        const entry = writeForClient(batch, working, write, author, overBudget);
        if (entry && "adds" in entry) {
          if (write.seen !== "blind") noteRemoval(batch, working, entry, write.ops, write.seen);
          if (write.span) this.#rows.traces?.wrote(working.place.partition, entry, write.span);
        }
        return acceptedOf(batch, working, entry, hiddenDots);
      }
    }
  }

  #author({ author, reason }: Authorship, nowMs: number): Author {
    const stampOf = (last: Hlc): Stamp => {
      const { hlc, suspect } = this.#options.nextStamp(last);
      return reason === undefined ? { hlc, author, suspect } : { hlc, author, suspect, reason };
    };
    const { mayCountFor, isStable } = this.#sharedAuthorFields;
    return { actor: this.#rows.actor, stampOf, nowMs, mayCountFor, isStable };
  }

  #receive(batch: Transaction, { placed, gaps, unbuffered, done }: Arrival): () => void {
    const partitions: Partitions = {
      stateNow: (partition) => batch.stateNow(partition),
      state: (partition) => batch.state(partition),
      apply: (partition, entry) => {
        const working = batch.rowOf(rowId(entry));
        try {
          batch.apply(working, entry);
        } catch (error) {
          throw this.#failed(batch, partition, entry, error);
        }
        if (entry.request) batch.peerRequests.set(working.id, { actor: entry.actor, seq: lastSeq(entry) });
      },
    };
    const late = placed.filter(({ entry, partition }) => {
      if (unbuffered.has(entry)) return true;
      const outcome = receiveEntry(partitions, partition, entry);
      return outcome === "held" || outcome === "dropped";
    });
    if (!this.#options.isReplaying) this.takeBackDoubled(batch);
    const waiting = new Map<string, Received["gaps"][number]>();
    for (const { entry, partition } of late) {
      const state = batch.stateNow(partition);
      const { actor } = entry;
      // The entry's dependency may have arrived later in this job. An entry that waits for another actor's entry, or
      // for other partitions, isn't requested again.
      if (!includes(state.vector, entry))
        waiting.set(`${partition} ${actor}`, { partition, actor, from: firstMissing(state, actor) });
    }
    return () => done({ gaps: [...waiting.values(), ...gaps] });
  }

  /** Quarantines the entry, except during a restore, which must not continue without it. */
  #failed({ context }: Transaction, at: number, entry: Entry, error: unknown): unknown {
    if (this.#options.isReplaying) return error;
    const reason = error instanceof Error ? error.message : String(error);
    const { partition, actor, seq, bucket } = quarantine(context.partitions, at, entry, reason);
    this.#hasQuarantined = true;
    const failure = error instanceof Error ? error.stack : reason;
    this.#options.env.log.error("entry.quarantined", { partition, actor, seq, bucket, failure });
    return new EntryFailed(reason);
  }
}

function hasValidator(write: Write): boolean {
  return isClientWrite(write) && Boolean(write.judge);
}

/** The result of a write that has just been made to this row. */
function acceptedOf(
  batch: Transaction,
  { place, row, digests }: WorkingRow,
  entry: Accepted["entry"],
  hiddenDots: Accepted["hiddenDots"],
): Accepted {
  const { vector } = stateOfLeaf(batch.stateNow(place.partition), place.leaf);
  return { place, entry, row, digest: digests.digest, vector, contextVector: vector.copy(), hiddenDots };
}

/** A writer that saw one duplicate of a request doesn't name the other, which may have arrived by now. */
function noteRemoval(
  { outlived }: Transaction,
  { id, row }: WorkingRow,
  { actor, first, adds }: Entry,
  ops: ClientWrite["ops"],
  seen: Exclude<ClientWrite["seen"], "blind">,
): void {
  const paths = ops.flatMap((op) => ("removeAll" in op ? [op.path] : []));
  const at = adds.findIndex(({ path, content }) => content.kind === "expiry" && path.length === 0);
  const end = at >= 0 && outlivesEnds(row) ? { actor, seq: first + at } : null;
  if (end || (paths.length > 0 && leavesCounters(row, paths)))
    outlived.set(id, [...(outlived.get(id) ?? []), { paths, end, hasSeen: hasSeen(seen) }]);
}

/** Returns a request of an atomic batch with the operations that depend on the requests before it. */
function revised(batch: Transaction, requests: readonly Write[], at: number, nowMs: number): Write {
  const request = requests[at] as Write;
  if (!isClientWrite(request) || !request.revise) return request;
  const stored = batch.rowOf(rowId(request)).row;
  const { row, expiresMs, phases } = batch.context.expiryFilter.show(stored, nowMs);
  const receipts = (): (Receipt | null)[] =>
    requests.slice(0, at).map((earlier) => (earlier.kind === "gc" ? null : batch.receipts.ofRequest(earlier)));
  const revision = request.revise({ row, expiresMs, phases, stored, nowMs, receipts });
  if (revision) return { ...request, ops: revision.ops, life: revision.life };
  return { bucket: request.bucket, key: request.key, ops: [], seen: "blind", author: request.author };
}

function orRefusal<T>(write: () => T): T | Error {
  try {
    return write();
  } catch (error) {
    if (error instanceof InputError || error instanceof Unavailable) return error;
    throw error;
  }
}
