import type { Entry } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { MemoryAccount } from "../../runtime/env/memory-account.ts";
import { DiskFullError } from "../../storage/store.ts";
import { diskFull } from "../limits/disk-space.ts";
import { Unavailable } from "../types/unavailable.ts";
import { divide, type EntriesJob, RowsTooHeavy, refuseOrForce } from "./heavy-jobs.ts";
import { type BatchJob, isFull, type Job, takeBatch } from "./jobs.ts";
import { EntryFailed } from "./quarantine.ts";
import type { Transaction } from "./transaction.ts";

// Pipelined group commit: many writes share one fsync.

/** What the loop calls for the jobs that it takes. */
export interface JobWork {
  readonly account: MemoryAccount;
  /** Makes an empty batch: on top of `under`, whose commit is in flight, or else on top of the published state. */
  begin(under: Transaction | null): Transaction;
  /** See `Planner.plan`. */
  plan(batch: Transaction, jobs: readonly BatchJob[]): Promise<(() => void)[]>;
  hasWrittenEnough(batch: Transaction): boolean;
  /** See `Planner.withUnblocked`. */
  withUnblocked(job: EntriesJob): readonly Entry[];
  /** Commits a batch and publishes it. Rejects with DiskFullError if the disk is full; then nothing was written. */
  commit(batch: Transaction): Promise<void>;
  /** Makes a call at the end of this turn of the event loop. */
  soon(call: () => void): void;
  nowMs(): number;
  /** Reports why nothing may be written any more (I13). */
  onFailure(reason: string): void;
}

/** A transaction that is being planned. */
interface Forming {
  readonly batch: Transaction;
  readonly jobs: BatchJob[];
  readonly answers: (() => void)[];
}

interface InFlight {
  readonly batch: Transaction;
  readonly jobs: number;
  /** Why its jobs were refused; null when it is durable and published. Never rejects. */
  readonly ended: Promise<Refusal | null>;
  refusal: Refusal | null | undefined;
}

interface Refusal {
  readonly why: Unavailable;
  /** The error that stops the node; null if the disk was merely full, and the node continues. */
  readonly failure: unknown;
}

/** Up to this number, all waiting jobs share one commit, because planning them takes no longer than a commit. */
const TOGETHER_JOBS = 16;

/** If a full transaction has waited this long for the store, the store is the bottleneck. */
const STORE_IS_LATE_MS = 0.1;

/** A commit that takes longer shows that the disk is overloaded or failing. */
const SLOW_COMMIT_MS = 2_000;
/** The store counts as slow for this time after such a commit. */
const STAYS_SLOW_MS = 10_000;

/** Runs jobs in order, one transaction at a time. While the store commits one transaction, the next is planned on top
 *  of it. The next goes to the store only when the first is durable and published; if the first fails, the next is
 *  refused, too. Jobs that run alone wait until no transaction is in flight. */
export class GroupCommit {
  readonly #work: JobWork;
  readonly #queue: Job[] = [];
  #running = false;
  #isStopping = false;
  #failed: string | null = null;
  #arrived: (() => void) | null = null;
  /** Null between two commits. */
  #commitStartedMs: number | null = null;
  #slowUntilMs = Number.NEGATIVE_INFINITY;

  constructor(work: JobWork) {
    this.#work = work;
  }

  get failed(): string | null {
    return this.#failed;
  }

  /** The number of jobs that wait. */
  get depth(): number {
    return this.#queue.length;
  }

  /** True if no job waits, is planned or is being committed. */
  get isIdle(): boolean {
    return !this.#running;
  }

  /** True if the current commit is slow, or a recent one was. */
  get isSlow(): boolean {
    const nowMs = this.#work.nowMs();
    return nowMs < this.#slowUntilMs || nowMs - (this.#commitStartedMs ?? nowMs) > SLOW_COMMIT_MS;
  }

  push(job: Job): void {
    if (this.#failed !== null) {
      reject(job, new Unavailable("storage-failed", `this node stopped writing: ${this.#failed}`));
      return;
    }
    this.#queue.push(job);
    if (this.#running) {
      this.#notifyArrival();
      return;
    }
    this.#running = true;
    // Writes that arrive in the same turn of the loop share one commit.
    this.#work.soon(() => void this.#run());
  }

  #notifyArrival(): void {
    const arrived = this.#arrived;
    this.#arrived = null;
    if (arrived) this.#work.soon(arrived);
  }

  /** Takes no more jobs, and refuses those that wait. */
  refuse(reason: string): void {
    this.#failed = reason;
    for (const job of this.#queue.splice(0)) reject(job, new Unavailable("storage-failed", reason));
  }

  /** From now on, refuses the parts of divided jobs for which no client waits. They may take minutes, and peers or background work
   *  repeat them after a restart. */
  prepareStop(): void {
    this.#isStopping = true;
  }

  async #run(): Promise<void> {
    try {
      // Check again after each pause, because jobs may have arrived since the last check.
      while (this.#queue.length > 0) await this.#runUntilPause();
    } catch (error) {
      // A failed commit, or an impossible state: nothing may be written after it (I13).
      const reason = error instanceof Error ? error.message : String(error);
      this.refuse(reason);
      this.#work.onFailure(reason);
    } finally {
      this.#running = false;
    }
  }

  async #runUntilPause(): Promise<void> {
    for (let forming = await this.#form(null); forming;) {
      const under = this.#commit(forming);
      // Wait for both, whether they succeed or fail.
      const [next] = await Promise.allSettled([this.#form(under), under.ended]);
      if (under.refusal?.failure) throw under.refusal.failure;
      if (next.status === "rejected") throw next.reason;
      forming = next.value;
    }
  }

  /** Plans the waiting jobs, and those that arrive until the store is free. Returns null if no work is left. It yields
   *  one turn of the event loop after a commit, so that its writers get their results, and their next writes share a
   *  commit with the waiting jobs. Without that turn, commits are a third smaller, and each write costs a sixth more.
   *  But a slow disk must not sit idle, so there a full transaction goes to the store at once: that gives a tenth more
   *  writes on a slow disk, and would give a tenth less on others. */
  async #form(previous: InFlight | null): Promise<Forming | null> {
    let under = previous;
    let forming: Forming | null = null;
    /** Since when the transaction is full and waits for the store only. */
    let fullSinceMs: number | null = null;
    /** True while the rows of the next job don't fit beside those of the transactions in progress. */
    let lacksRoom = false;
    for (;;) {
      if (under?.refusal) {
        this.#rejectAll(forming, under.refusal.why);
        forming = null;
        if (under.refusal.failure) return null;
      }
      if (under && under.refusal !== undefined) {
        forming?.batch.standAlone();
        under = null;
        lacksRoom = false;
        const isLate = fullSinceMs !== null && this.#work.nowMs() - fullSinceMs >= STORE_IS_LATE_MS;
        if (!forming || !isLate) await new Promise<void>((resolve) => this.#work.soon(resolve));
      }
      const takesNone: boolean = lacksRoom || (forming !== null && this.#work.hasWrittenEnough(forming.batch));
      const jobs: BatchJob[] = takesNone ? [] : takeBatch(this.#queue, forming?.jobs, this.#jobsMax(previous, forming));
      if (isRefused(jobs, this.#isStopping)) continue;
      if (jobs.length > 0) {
        forming ??= { batch: this.#work.begin(under?.batch ?? null), jobs: [], answers: [] };
        const outcome = await this.#plan(forming, jobs);
        if (outcome instanceof RowsTooHeavy) {
          if (forming.jobs.length === 0) forming = null;
          lacksRoom = this.#putBack(jobs, outcome, !under && !forming);
          continue;
        }
        if (!outcome) forming = null;
        // Heavy jobs are planned one by one, but share a transaction as far as they fit.
        if (jobs[0]?.heavy) continue;
      }
      if (!under && forming) return forming;
      if (jobs.length > 0) continue;
      if (under) {
        if (forming && isFull(forming.jobs, this.#jobsMax(previous, forming))) fullSinceMs ??= this.#work.nowMs();
        await this.#nextEvent(under);
      } else if (this.#queue.length === 0) return null;
      else await this.#runAlone();
    }
  }

  /** Returns jobs whose rows didn't fit to the queue. True if they must wait for the transactions in progress.
   *  @param wereAlone no other rows took up the memory */
  #putBack(jobs: readonly BatchJob[], why: RowsTooHeavy, wereAlone: boolean): boolean {
    const { account, withUnblocked } = this.#work;
    const parts = divide(jobs, account);
    const alone = (job: BatchJob): BatchJob[] => refuseOrForce(job, why, withUnblocked);
    this.#queue.unshift(...(parts ?? (wereAlone ? jobs.flatMap(alone) : jobs)));
    return !parts && !wereAlone;
  }

  /** With many active jobs, one commit takes at most half of them. The other half is planned while the first is
   *  written, and the two halves then alternate. With all jobs in one commit, there would be nothing to plan until it
   *  ends. Larger first commits gained nothing. */
  #jobsMax(previous: InFlight | null, forming: Forming | null): number {
    const active = (previous?.jobs ?? 0) + (forming?.jobs.length ?? 0) + this.#queue.length;
    return Math.max(TOGETHER_JOBS, Math.ceil(active / 2));
  }

  /** Resolves with false if the transaction must be abandoned. Its jobs are then back in the queue. Resolves with
   *  RowsTooHeavy if the transaction stays as it was, without these jobs. */
  async #plan(forming: Forming, jobs: readonly BatchJob[]): Promise<boolean | RowsTooHeavy> {
    forming.jobs.push(...jobs);
    try {
      const answers = await this.#work.plan(forming.batch, jobs);
      forming.answers.push(...answers);
      if (answers.length < jobs.length) this.#returnToQueue(forming.jobs.splice(answers.length - jobs.length));
      return true;
    } catch (error) {
      if (error instanceof RowsTooHeavy && this.#failed === null) {
        forming.jobs.length -= jobs.length;
        return error;
      }
      if (error instanceof EntryFailed && this.#failed === null) {
        forming.batch.release();
        this.#queue.unshift(...forming.jobs);
        return false;
      }
      this.#rejectAll(forming, notCommitted());
      throw error;
    }
  }

  #returnToQueue(jobs: readonly BatchJob[]): void {
    this.#queue.unshift(...jobs);
    if (this.#failed !== null) this.refuse(this.#failed);
  }

  /** Resolves when the commit in flight ends, or when there is more to plan. Jobs that arrive in one turn of the event
   *  loop are planned together. */
  #nextEvent({ ended }: InFlight): Promise<unknown> {
    const arrival = new Promise<void>((resolve) => {
      this.#arrived = resolve;
    });
    return Promise.race([ended, arrival]);
  }

  #commit({ batch, jobs, answers }: Forming): InFlight {
    const startedMs = this.#work.nowMs();
    this.#commitStartedMs = startedMs;
    const ended = this.#work.commit(batch).then(
      () => {
        const nowMs = this.#work.nowMs();
        if (nowMs - startedMs > SLOW_COMMIT_MS) this.#slowUntilMs = nowMs + STAYS_SLOW_MS;
        this.#commitStartedMs = null;
        batch.release();
        this.#deliverResults(answers);
        return null;
      },
      (error: unknown): Refusal => {
        this.#commitStartedMs = null;
        batch.release();
        const isFull = error instanceof DiskFullError;
        const why = isFull ? diskFull("full") : notCommitted();
        for (const job of jobs) reject(job, why);
        return { why, failure: isFull ? null : error };
      },
    );
    const under: InFlight = {
      batch,
      jobs: jobs.length,
      ended: ended.then((refusal) => (under.refusal = refusal)),
      refusal: undefined,
    };
    return under;
  }

  #deliverResults(answers: readonly (() => void)[]): void {
    this.#work.soon(() => {
      for (const answer of answers) answer();
    });
  }

  #rejectAll(forming: Forming | null, why: Unavailable): void {
    forming?.batch.release();
    for (const job of forming?.jobs ?? []) reject(job, why);
  }

  async #runAlone(): Promise<void> {
    const job = this.#queue.shift();
    if (job?.kind !== "alone") return;
    try {
      await job.run();
    } catch (error) {
      const known = error instanceof InputError || error instanceof Unavailable;
      job.failed(known ? error : new Unavailable("storage-failed", "this node's storage failed"));
      if (!known) throw error;
    }
  }
}

/** Rejects the part of a divided job that must not run any more. Such a part is always taken by itself. */
function isRefused([job]: readonly BatchJob[], isStopping: boolean): boolean {
  if (!job?.heavy) return false;
  const isRepeated = job.kind === "entries" || (job.kind === "write" && job.isBackground);
  if (isStopping && isRepeated) {
    reject(job, new Unavailable("stopping", "this node is shutting down"));
    return true;
  }
  const refusal = job.kind === "write" ? job.refusal?.() : undefined;
  if (refusal) reject(job, refusal);
  return refusal !== undefined;
}

function notCommitted(): Unavailable {
  return new Unavailable("storage-failed", "the write could not be committed");
}

function reject(job: Job, error: Error): void {
  if (job.kind === "write") job.done(job.requests.map(() => error));
  else if (job.kind === "alone") job.failed(error);
  else job.done(error);
}
