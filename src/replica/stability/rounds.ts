import type { VersionVector } from "../../../crdt/index.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { Pipeline } from "../write/pipeline.ts";

// The loop of background work that needs causal stability (stability.ts): the collection of tombstones, the folding of
// counters and the merging of shares. A round chooses some records, waits until everything that this node has then is
// stable, and then writes.

/** How often a round checks whether the other owners have caught up. */
export const POLL_MS = 1_000;
/** The pause after a round that was refused or changed nothing, as when the disk is full or a bucket is moving. */
export const RETRY_MS = 30_000;
/** The longest pause, because the clock may jump. */
export const IDLE_MS = 3_600_000;

/** Returns the stable vector of a record's partition. */
export type StableVectorOf = (record: RowKey) => VersionVector;

/** The writes of a round. They run once all that this node had when the round began is stable. */
export type Round = (stableVectorOf: StableVectorOf) => Promise<NextRound>;

/** A round, or the pause in ms before the next attempt to begin one. */
export type NextRound = Round | number;

export interface RoundsOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly pipeline: Pick<Pipeline, "place" | "stability">;
}

export class Rounds {
  readonly #pipeline: RoundsOptions["pipeline"];
  readonly #begin: () => Promise<NextRound>;
  readonly #task: PeriodicTask;
  #waiting: { readonly round: Round; readonly vectors: readonly VersionVector[] } | null = null;

  constructor({ env, pipeline }: RoundsOptions, begin: () => Promise<NextRound>) {
    this.#pipeline = pipeline;
    this.#begin = begin;
    this.#task = new PeriodicTask(env, () =>
      this.#step().catch((error: unknown) => {
        // A stopping node closes its store during a step.
        if (!this.isStopped) ignoreTransient(error);
        return RETRY_MS;
      }),
    );
  }

  get isStopped(): boolean {
    return this.#task.isStopped;
  }

  /** Takes the next step within this many ms. The first call starts the loop. */
  wake(withinMs: number = POLL_MS): void {
    this.#task.within(withinMs);
  }

  stop(): void {
    this.#task.stop();
  }

  /** Resolves with the time until the next step. */
  async #step(): Promise<number> {
    if (!this.#waiting) return this.#continueWith(await this.#begin());
    const { round, vectors } = this.#waiting;
    const pipeline = this.#pipeline;
    if (!vectors.every((vector, partition) => pipeline.stability.reaches(partition, vector))) return POLL_MS;
    this.#waiting = null;
    return this.#continueWith(await round((record) => vectors[pipeline.place(record).partition] as VersionVector));
  }

  #continueWith(next: NextRound): number {
    if (typeof next === "number") return next;
    this.#waiting = { round: next, vectors: this.#pipeline.stability.currentVectors() };
    return 0;
  }
}
