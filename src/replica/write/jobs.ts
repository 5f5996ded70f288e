import type { Digest, Entry, Row, VersionVector } from "../../../crdt/index.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { MemoryPart } from "../../runtime/env/memory-account.ts";
import type { Receipt } from "../idempotency/receipts.ts";
import type { KeyLocation } from "../rows/row-ids.ts";
import type { Program } from "../types/program.ts";
import type { ClientWrite, Write } from "../types/records.ts";

// The queue items of the write pipeline, and the rule by which they are batched into transactions.

/** The result of a write that was accepted. */
export type Accepted = {
  readonly place: KeyLocation;
  /** Null if nothing changed; a receipt if the request was already applied. */
  readonly entry: Entry | Receipt | null;
  readonly row: Row;
  /** True if `row` is kept encoded, and is decoded on access. Whoever keeps many results must not keep their rows. */
  readonly isPacked?: true;
  readonly digest: Digest;
  readonly vector: VersionVector;
  /** `vector` without the later writes of the same transaction. */
  readonly contextVector?: VersionVector;
  /** The dots of the expiry times that the row had before a write with a causal context. Readers never see them. */
  readonly hiddenDots?: ReadonlySet<string> | undefined;
};

/** A write of a program, with its result. */
export interface ProgramWrite {
  readonly request: ClientWrite;
  readonly accepted: Accepted;
}

/** The result of pushed entries: the gaps to request, by partition and actor, from the first missing seq on. */
export interface Received {
  readonly gaps: readonly { partition: number; actor: ActorId; from: number }[];
}

/** Marks a job whose rows have not fitted into a transaction (heavy-jobs.ts). Such a job is planned by itself.
 *
 *  - `bounded`: like those of other jobs, its rows must fit into a step of the memory account.
 *  - `whole`: it is atomic, so its rows may exceed a step. Their limit doesn't depend on the node's load.
 *  - `unbounded`: it can't be divided or refused, so it runs whatever its rows weigh. */
export type Heavy = "bounded" | "whole" | "unbounded";

/** The jobs of the pipeline, which runs them in sequence. */
export type Job =
  | {
      kind: "write";
      requests: readonly Write[];
      /** True if either all requests are applied, or none is. */
      isAtomic: boolean;
      /** True if no client has asked for the writes. Their results need no rows then. */
      isBackground?: boolean;
      heavy?: Heavy;
      /** For a part of a divided job: why the remaining parts must not run. */
      refusal?: () => Error | undefined;
      /** The steps that schema checks have taken so far. The parts of a divided job share it. */
      checks?: { steps: number };
      done: (results: (Accepted | Error)[]) => void;
    }
  | { kind: "program"; program: Program; heavy?: Heavy; done: (result: ProgramWrite[] | Error) => void }
  | {
      kind: "entries";
      entries: readonly Entry[];
      heavy?: Heavy;
      /** True if the entries that waited for these have become jobs of their own. */
      isUnblocked?: boolean;
      done: (result: Received | Error) => void;
    }
  | { kind: "alone"; run: () => Promise<void>; failed: (error: Error) => void };

/** Jobs that can share a transaction with others. */
export type BatchJob = Exclude<Job, { kind: "alone" }>;

/** The part of the memory account that gets the rows of these jobs. They are read together, so the first job decides. */
export function partOf([job]: readonly BatchJob[]): MemoryPart {
  if (job?.kind === "entries") return "replication";
  return job?.kind === "write" && job.isBackground ? "background" : "requests";
}

// A batch this large commits in some ms at full speed; larger ones make each write wait longer, smaller ones pay the
// fsync more often (some 200 rows keep a commit at 4 ms; an entry here is the work of several rows).
const BATCH_ITEMS = 400;

/** This many removed dots count as one item, so that applying a batch doesn't block the event loop for long. */
export const REMOVES_PER_ITEM = 256;

function itemsOf(job: BatchJob): number {
  if (job.kind === "write") return job.requests.length;
  if (job.kind === "program") return Math.max(1, job.program.keys.length);
  let items = job.entries.length;
  for (const { removes } of job.entries) items += Math.floor(removes.length / REMOVES_PER_ITEM);
  return items;
}

function itemsOfAll(jobs: readonly BatchJob[]): number {
  return jobs.reduce((sum, job) => sum + itemsOf(job), 0);
}

function hasCapacity(jobs: number, items: number, jobsMax: number): boolean {
  return items < BATCH_ITEMS && jobs < jobsMax;
}

/** Would `takeBatch` add nothing to these jobs, whatever waits? */
export function isFull(jobs: readonly BatchJob[], jobsMax: number): boolean {
  return !hasCapacity(jobs.length, itemsOfAll(jobs), jobsMax);
}

/** Takes jobs for the next transaction off the queue: all jobs before one that runs alone, up to the one that fills the
 *  batch.
 *  @param taken the jobs that the transaction has already
 *  @param jobsMax how many jobs it may have, with those in `taken` */
export function takeBatch(
  queue: Job[],
  taken: readonly BatchJob[] = [],
  jobsMax = Number.POSITIVE_INFINITY,
): BatchJob[] {
  const jobs: BatchJob[] = [];
  let items = itemsOfAll(taken);
  while (hasCapacity(taken.length + jobs.length, items, jobsMax)) {
    const job = queue[0];
    if (!job || job.kind === "alone") break;
    if (jobs.length > 0 && (job.heavy || jobs[0]?.heavy)) break;
    queue.shift();
    jobs.push(job);
    items += itemsOf(job);
  }
  return jobs;
}
