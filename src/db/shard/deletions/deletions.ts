import type { Row } from "../../../../crdt/index.ts";
import { InputError } from "../../../kernel/assert.ts";
import { DELETION_KEYS, markKey } from "../../../kernel/device-mark-keys.ts";
import { hasFeature } from "../../../kernel/features.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { isTransient, type ReplicaEvent, Unavailable } from "../../../replica/api.ts";
import { rowId } from "../../../replica/rows/row-ids.ts";
import { PeriodicTask } from "../../../runtime/async/periodic-task.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type WritePosition, wroteOf } from "../write-position.ts";
import { type Cutoff, cutoffOf, cutoffsIn } from "./cutoffs.ts";
import { assign, type Definition, type Job, jobIn, recordsOfJob, withoutCutoff } from "./job-record.ts";
import { ALL_OWNERS, JobRunner, type RunnerParts } from "./job-runner.ts";
import { type JobDeps, JobStore } from "./job-store.ts";
import { type DeletionScope, isInScope, pagesOf } from "./scope.ts";

/** The state of a job in one shard, or in all. */
export interface DeletionStatus {
  readonly state: "running" | "done" | "failed" | "cancelled";
  readonly startedMs: number;
  readonly finishedMs: number | null;
  readonly deleted: number;
  readonly problems: readonly string[];
  /** The nodes without which the job can't finish: they are unreachable, or have not confirmed the job yet. */
  readonly waitsFor: readonly string[];
  /** For a running job, as in `Job`. */
  readonly swept?: boolean | undefined;
}

export interface Deletion extends DeletionScope, DeletionStatus {
  readonly id: string;
}

/** One shard's part of a job. */
export interface DeletionPart extends DeletionStatus, Pick<Definition, "scope" | "parts"> {
  /** True if this call has cancelled the part. */
  readonly isJustCancelled: boolean;
}

/** Unfinished jobs in one shard. */
export const JOBS_MAX = 1_000;
/** Jobs that sweep one shard at a time. The others wait for their turn. */
export const SWEEPS_MAX = 4;
const RETRY_MS = 1_000;
/** How long a node asks the other owners for a job that it doesn't know. */
const LOOKUP_MS = 2_000;

/** The deletion jobs of one shard. A job is a replicated record (job-record.ts), and this node has a runner for each unfinished one
 *  (job-runner.ts). It learns of jobs from commits, and from one search at its start, so an idle shard does no work. */
export class Deletions {
  readonly #parts: RunnerParts;
  readonly #runners = new Map<string, JobRunner>();
  /** Of the same jobs. */
  readonly #scopes = new Map<string, DeletionScope>();
  readonly #queuedSweeps: (() => void)[] = [];
  readonly #search: PeriodicTask;
  readonly #unsubscribe: () => void;
  #unsearched: Set<string> | undefined;
  #sweeps = 0;
  #isStopped = false;

  constructor(deps: JobDeps) {
    const { replica, env } = deps;
    this.#parts = { ...deps, store: new JobStore(deps), inTurn: (sweep) => this.#inTurn(sweep) };
    this.#search = new PeriodicTask(env, async () => {
      await this.#findStoredJobs().catch((error: unknown) => this.#noteUnexpected(error));
      if (this.#unsearched?.size === 0) this.#search.stop();
      return RETRY_MS;
    });
    replica.owners.deletionOf = (key) => (this.#scopes.size === 0 ? null : this.#deletionOf(key));
    const { isFollower } = replica.owners;
    this.#unsubscribe = isFollower ? () => {} : replica.subscribe((event) => this.#onEvent(event), true);
    if (!isFollower && replica.written().some(({ size }) => size > 0)) this.#search.within(0);
  }

  stop(): void {
    this.#isStopped = true;
    this.#unsubscribe();
    this.#search.stop();
    for (const runner of this.#runners.values()) runner.stop();
  }

  #deletionOf(key: RowKey): "closed" | "open" | null {
    const scopes = [...this.#scopes.values()].filter((scope) => isInScope(scope, key));
    if (scopes.length === 0) return null;
    return scopes.some(({ segment }) => segment) ? "closed" : "open";
  }

  /** Counts the records of the scope at this node. */
  async count(scope: DeletionScope): Promise<number> {
    let records = 0;
    for await (const rows of pagesOf(this.#parts.replica, scope)) records += rows.length;
    return records;
  }

  /** Throws 503 `too-many-operations`. */
  mustHaveRoom(): void {
    if (this.#runners.size < JOBS_MAX) return;
    const detail = `${JOBS_MAX} deletion jobs are unfinished: try again when one has finished, or cancel one`;
    throw new ProblemError("too-many-operations", detail, { status: 503 });
  }

  /** Resolves when the job is on this node's disk. Throws 503 `too-many-operations`. */
  async start(id: string, request: Pick<Definition, "scope" | "parts" | "by">): Promise<WritePosition> {
    this.mustHaveRoom();
    const { replica, env, plane, shard, store } = this.#parts;
    const records = recordsOfJob(id);
    if (!records) throw new InputError("bad-bucket", "a bucket's name is 1 to 64 of a-z 0-9 . _ -");
    const [vectors, writers] = [replica.written(), store.writers()];
    const definition: Definition = {
      ...request,
      startedMs: env.clock.wallMs(),
      firstNode: replica.node,
      writers,
      atStart: cutoffsIn(vectors, (node) => writers.includes(node) || (plane.state?.members.has(node) ?? true)),
      takesCutoffs: !plane.state || hasFeature(plane.state, "deletionJobs"),
      origin: store.originOf(records.bucket),
    };
    const key = { bucket: records.bucket, key: markKey(records.prefix, shard.index) };
    const ops = [assign.definition(definition)];
    if (!request.scope.segment) ops.push(assign.cutoff(cutoffOf(replica.actor(), vectors)));
    return wroteOf(await store.write(key, ops, { ...request.by, life: null }));
  }

  /** This shard's parts of a job: one or none, or several after a move. Throws Unavailable if only an unreachable owner may have one.
   *  @param mayAccess parts with other scopes are left out
   *  @param cancels stops the job. The records that it has deleted stay deleted */
  async find(id: string, mayAccess: (scope: DeletionScope) => boolean, cancels = false): Promise<DeletionPart[]> {
    const { store } = this.#parts;
    const parts: DeletionPart[] = [];
    for (const { key, job } of await this.#lookUp(id, mayAccess)) {
      const isJustCancelled = cancels && this.#statusOf(job).state === "running";
      const now = (isJustCancelled && jobIn((await store.end(key, "cancelled")).row)) || job;
      parts.push({ ...this.#statusOf(now), scope: job.scope, parts: job.parts, isJustCancelled });
    }
    return parts;
  }

  async #lookUp(id: string, mayAccess: (scope: DeletionScope) => boolean): Promise<{ key: RowKey; job: Job }[]> {
    const { replica, shard, store } = this.#parts;
    const records = recordsOfJob(id);
    if (!records) return [];
    const stored = async (): Promise<{ key: RowKey; job: Job }[]> =>
      (await Array.fromAsync(store.list(records))).flatMap(({ bucket, key, row }) => {
        const job = jobIn(row);
        return job && mayAccess(job.scope) ? [{ key: { bucket, key }, job }] : [];
      });
    const here = await stored();
    if (here.length > 0) return here;
    // The job may have just begun at another node.
    const { partition } = await replica.read({ bucket: records.bucket, key: markKey(records.prefix, shard.index) });
    const missing = await replica.durability.join([partition], ALL_OWNERS, LOOKUP_MS);
    const fetched = await stored();
    // A caller with rights on only some keys gets one response for a missing job and for the job of another caller.
    if (fetched.length > 0 || missing.length === 0 || !mayAccess({ bucket: records.bucket, prefix: "" }))
      return fetched;
    const detail = `${replica.node} has not received this job, and can't ask ${missing.join(", ")}: try again, or ask another node`;
    throw new Unavailable("catching-up", detail);
  }

  #statusOf(job: Job): DeletionStatus {
    const { store, env } = this.#parts;
    const counts = { startedMs: job.startedMs, deleted: job.deleted.values().reduce((sum, count) => sum + count, 0) };
    const problem = job.end ? job.end.problem : store.whyVoid(job);
    const problems = problem === undefined ? [] : [problem];
    if (job.end || problem !== undefined) {
      const { state = "failed", atMs = env.clock.wallMs() } = job.end ?? {};
      return { ...counts, state, finishedMs: atMs, problems, waitsFor: [] };
    }
    const owners = store.owners();
    const former = store.writers().filter((node) => !owners.includes(node));
    const waitsFor = [...new Set([...withoutCutoff(job, owners), ...store.silentOwners(), ...former])];
    return { ...counts, state: "running", finishedMs: null, problems, waitsFor, swept: job.swept };
  }

  #onEvent(event: ReplicaEvent): void {
    if (event.kind === "link") for (const runner of this.#runners.values()) runner.wake();
    if (event.kind !== "committed" || !event.key.key.startsWith(DELETION_KEYS)) return;
    const { replica } = this.#parts;
    // The cutoff is taken here, before this node commits another write.
    this.#run(event.key, event.row, () => cutoffOf(replica.actor(), replica.written()));
  }

  #run({ bucket, key }: RowKey, row: Row, cutoff: () => Cutoff): void {
    const id = rowId({ bucket, key });
    const job = jobIn(row);
    if (!job || job.end || this.#isStopped) {
      this.#runners.get(id)?.stop();
      return;
    }
    const onEnd = (): void => {
      this.#runners.delete(id);
      this.#scopes.delete(id);
    };
    const runner = this.#runners.get(id) ?? new JobRunner(this.#parts, { bucket, key }, cutoff(), onEnd);
    this.#scopes.set(id, job.scope);
    this.#runners.set(id, runner);
    runner.wake();
  }

  /** A bucket that can't be read now is searched again later, and doesn't delay the others. */
  async #findStoredJobs(): Promise<void> {
    const { replica, store } = this.#parts;
    this.#unsearched ??= new Set((await replica.buckets(true)).map(({ bucket }) => bucket));
    for (const bucket of this.#unsearched)
      try {
        if (this.#isStopped) return;
        if (!replica.owners.destroyed.has(bucket))
          for await (const found of store.list({ bucket, prefix: DELETION_KEYS })) {
            // An earlier run has received the job, so no write of this run is covered.
            this.#run(found, found.row, () => cutoffOf(replica.actor(), []));
            await store.removeIfLeftOver(found, found.row);
          }
        this.#unsearched.delete(bucket);
      } catch (error) {
        this.#noteUnexpected(error);
      }
  }

  #noteUnexpected(error: unknown): void {
    if (!isTransient(error) && !this.#isStopped)
      this.#parts.env.log.error("http.deletion-failed", { failure: String(error) });
  }

  async #inTurn(sweep: () => Promise<boolean>): Promise<boolean> {
    if (this.#sweeps < SWEEPS_MAX) this.#sweeps += 1;
    else await new Promise<void>((resolve) => this.#queuedSweeps.push(resolve));
    try {
      return await sweep();
    } finally {
      const next = this.#queuedSweeps.shift();
      if (next) next();
      else this.#sweeps -= 1;
    }
  }
}
