import type { VersionVector } from "../../../../crdt/index.ts";
import { InputError, present } from "../../../kernel/assert.ts";
import {
  type ClientWrite,
  isTransient,
  type Level,
  levelName,
  levelOf,
  type PartitionSeen,
  seenOf,
} from "../../../replica/api.ts";
import { HoldsPlaces } from "../../../replica/escrow/hold.ts";
import { PeriodicTask } from "../../../runtime/async/periodic-task.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import type { RowKey } from "../../../storage/store.ts";
import { usualLevel } from "../usual-level.ts";
import { type Cutoff, coveredPart, cutoffOf } from "./cutoffs.ts";
import { assign, coverageOf, type Job, withoutCutoff } from "./job-record.ts";
import type { JobDeps, JobStore } from "./job-store.ts";
import { pagesOf } from "./scope.ts";

// What one owner does for one deletion job. Each owner records its cutoff (cutoffs.ts). One owner also sweeps: it deletes the covered
// values with ordinary writes. It sweeps at once, and again when more is covered. Sweeps are idempotent, so any owner can take over, and
// both sides of a network partition may sweep.
//
// Invariant: a job is done only after these steps, in this order and with the same owners.
//   1. Each owner has recorded its cutoff.
//   2. The sweeping node has fetched all that the owners have, and so every covered value.
//   3. It has swept.
//   4. Each owner has all that the sweeping node has, and so every delete.

export const ALL_OWNERS: Level = { among: "owners", amount: "all" };
/** How often a waiting job is checked, and how long one check waits for other nodes. */
const CHECK_MS = 2_000;

export interface RunnerParts extends JobDeps {
  readonly store: JobStore;
  /** Runs a sweep as soon as it is its turn. */
  inTurn(sweep: () => Promise<boolean>): Promise<boolean>;
}

export class JobRunner {
  readonly #parts: RunnerParts;
  readonly #key: RowKey;
  /** What this node had accepted when it learned of the job. */
  readonly #cutoff: Cutoff;
  readonly #onEnd: () => void;
  readonly #task: PeriodicTask;
  /** What the last complete sweep was based on, and what this node had after it. */
  #swept: { readonly basis: string; readonly seen: readonly PartitionSeen[] } | null = null;
  #lastProblem = "";

  constructor(parts: RunnerParts, key: RowKey, cutoff: Cutoff, onEnd: () => void) {
    this.#parts = parts;
    this.#key = key;
    this.#cutoff = cutoff;
    this.#onEnd = onEnd;
    this.#task = new PeriodicTask(parts.env, async () => {
      await this.#advance().catch((error: unknown) => this.#handle(error));
      return CHECK_MS;
    });
  }

  wake(): void {
    this.#task.within(0);
  }

  stop(): void {
    if (this.#task.isStopped) return;
    this.#task.stop();
    this.#onEnd();
  }

  async #advance(): Promise<void> {
    const { replica, store } = this.#parts;
    const { bucket } = this.#key;
    const job = replica.owners.destroyed.has(bucket) ? null : await store.read(this.#key);
    if (!job || job.end) return this.stop();
    const owners = store.owners();
    if (!store.serves(bucket) || !owners.includes(replica.node)) return;
    const whyVoid = store.whyVoid(job);
    if (whyVoid !== undefined) await store.end(this.#key, "failed", whyVoid);
    else if (withoutCutoff(job, owners).includes(replica.node))
      await store.write(this.#key, [
        assign.cutoff(job.scope.segment ? await this.#cutoffOfClosedKeys() : this.#cutoff),
      ]);
    else if (this.#sweeperOf(job, owners) === replica.node && replica.readiness.check(true).ready)
      await this.#lead(job, owners);
  }

  /** This node has refused the job's keys since it learned of the job, but writes that it had planned before may commit later. */
  async #cutoffOfClosedKeys(): Promise<Cutoff> {
    const { replica, store } = this.#parts;
    await store.write(this.#key, []);
    return cutoffOf(replica.actor(), replica.written());
  }

  #sweeperOf({ firstNode }: Job, owners: readonly string[]): string | undefined {
    const silent = this.#parts.store.silentOwners();
    return [firstNode, ...owners].find((node) => owners.includes(node) && !silent.includes(node));
  }

  async #lead(job: Job, owners: readonly string[]): Promise<void> {
    const { replica, store } = this.#parts;
    const isLast = withoutCutoff(job, owners).length === 0 && (await this.#fetchFromAllOwners());
    const basis = JSON.stringify([owners, job.cutoffs.size, isLast]);
    if (this.#swept?.basis !== basis) {
      if (!(await this.#parts.inTurn(() => this.#sweep(job, owners)))) return;
      this.#swept = { basis, seen: replica.notEverywhere(seenOf(replica.written())) };
    }
    const { seen } = this.#swept;
    if (!isLast || !(await replica.durability.reach(seen, ALL_OWNERS, CHECK_MS))) return this.#noteSwept(job, seen);
    const now = await this.#stillRunning();
    if (now && store.whyVoid(now) === undefined && store.owners().join() === owners.join())
      await store.end(this.#key, "done");
  }

  /** For callers that can't wait until an unreachable owner returns. */
  async #noteSwept(job: Job, seen: readonly PartitionSeen[]): Promise<void> {
    const { replica, store } = this.#parts;
    if (job.swept) return;
    const level = levelOf(levelName(usualLevel(this.#parts, "w", this.#key.bucket)));
    const isDurable = level === null || (await replica.durability.reach(seen, level, CHECK_MS));
    if (isDurable !== job.swept) await store.write(this.#key, [assign.swept(replica.node, isDurable)]);
  }

  async #fetchFromAllOwners(): Promise<boolean> {
    const { replica, store } = this.#parts;
    if (replica.owners.awaitsFormerOwner || replica.owners.mayBeMore() || store.silentOwners().length > 0) return false;
    const partitions = Array.from({ length: 2 ** replica.layout.partitionBits }, (_, partition) => partition);
    return (await replica.durability.join(partitions, ALL_OWNERS, CHECK_MS)).length === 0;
  }

  async #stillRunning(): Promise<Job | null> {
    const job = this.#task.isStopped ? null : await this.#parts.store.read(this.#key);
    return job?.end ? null : job;
  }

  /** False if the job has ended meanwhile. */
  async #sweep(job: Job, owners: readonly string[]): Promise<boolean> {
    const { replica, store, env } = this.#parts;
    const [vectors, coverage] = [replica.written(), coverageOf(job, owners)];
    const covered: VersionVector[] = [];
    let deleted = job.deleted.get(replica.node) ?? 0;
    for await (const rows of pagesOf(replica, job.scope)) {
      if (!(await this.#stillRunning())) return false;
      if (rows.length === 0) continue;
      const startedMs = env.clock.monotonicMs();
      const results = await replica.writeAll(
        rows.map(({ bucket, key, partition }) => {
          covered[partition] ??= coveredPart(present(vectors[partition], "a row's partition"), partition, coverage);
          return deleting({ bucket, key }, covered[partition], job.by);
        }),
      );
      const records = results.filter((result) => !(result instanceof Error) && result.dots.length > 0).length;
      deleted += records;
      if (records > 0) await store.write(this.#key, [assign.deleted(replica.node, deleted)]);
      // Holds are skipped: they disappear by themselves once their amount is given back.
      const refusal = results.find((result) => result instanceof Error && !(result instanceof HoldsPlaces));
      if (refusal) throw refusal;
      // A pause as long as the work leaves half of the time to other requests.
      await sleep(env.timers, Math.max(1, Math.ceil(env.clock.monotonicMs() - startedMs)));
    }
    return true;
  }

  /** The next check retries after a temporary failure. Any other failure ends the job. Never rejects. */
  async #handle(error: unknown): Promise<void> {
    if (this.#task.isStopped) return;
    const { env, store } = this.#parts;
    const problem = error instanceof Error ? error.message : String(error);
    const isTemporary = isTransient(error) && !(error instanceof InputError);
    if (problem !== this.#lastProblem) {
      const details = { bucket: this.#key.bucket, failure: problem };
      if (isTemporary) env.log.warn("deletion.delayed", details);
      else env.log.error("http.deletion-failed", details);
    }
    this.#lastProblem = problem;
    // If this write fails too, the next check meets the first failure again.
    if (!isTemporary) await store.end(this.#key, "failed", problem).catch(() => {});
  }
}

function deleting(key: RowKey, vector: VersionVector, by: Job["by"]): ClientWrite {
  return { ...key, ...by, ops: [{ path: [], removeAll: true }], seen: { vector }, coversRemainder: true };
}
