import { quantileOf, SECONDS } from "../../kernel/histogram.ts";
import type { Load, ReplicaApi, ReplicaStatus } from "../../replica/api.ts";
import type { Clock } from "../../runtime/env/env.ts";
import type { RequestStats } from "./request-stats.ts";

/** A shorter window makes the rates jumpy; a longer one hides brief problems. */
const WINDOW_MS = 5_000;
/** Conflicts are counted less often, because counting a hundred thousand of them takes the store some time. */
const COUNT_MS = 20_000;

type Rates = Pick<Load, "requestsPerSecond" | "writesPerSecond" | "answeredMs">;

/** The shards of a node. */
interface ShardCounts {
  readonly writes: number;
  readonly all: readonly { readonly replica: Pick<ReplicaApi, "conflictCounts"> }[];
}

interface Reading {
  readonly atMs: number;
  readonly writes: number;
  readonly times: readonly number[];
}

/** Turns cumulative counters into rates over the last few seconds. It samples only on demand, and otherwise costs nothing. */
export class LoadSampler {
  readonly #requests: RequestStats;
  readonly #replica: Pick<ReplicaApi, "conflictCounts">;
  readonly #clock: Clock;
  readonly #shards: ShardCounts | undefined;
  #previous: Reading | null = null;
  #last: Rates = { requestsPerSecond: null, writesPerSecond: null, answeredMs: null };
  #conflicts: number | null = null;
  #countedMs = Number.NEGATIVE_INFINITY;

  constructor(requests: RequestStats, replica: Pick<ReplicaApi, "conflictCounts">, clock: Clock, shards?: ShardCounts) {
    this.#shards = shards;
    this.#requests = requests;
    this.#replica = replica;
    this.#clock = clock;
  }

  now({ writes, disk }: Pick<ReplicaStatus, "writes" | "disk">): Load {
    const atMs = this.#clock.monotonicMs();
    if (atMs - this.#countedMs >= COUNT_MS) this.#count(atMs);
    if (this.#previous === null || atMs - this.#previous.atMs >= WINDOW_MS) {
      const reading = { atMs, writes: writes + (this.#shards?.writes ?? 0), times: this.#requests.recordTimes() };
      if (this.#previous) this.#last = ratesBetween(this.#previous, reading);
      this.#previous = reading;
    }
    return { ...this.#last, conflicts: this.#conflicts, diskFreeBytes: disk.freeBytes };
  }

  #count(atMs: number): void {
    this.#countedMs = atMs;
    const replicas = [this.#replica, ...(this.#shards?.all.map(({ replica }) => replica) ?? [])];
    Promise.all(replicas.map((replica) => replica.conflictCounts())).then(
      (counts) => {
        this.#conflicts = counts.flat().reduce((sum, { open }) => sum + open, 0);
      },
      () => {
        this.#conflicts = null; // the store is closed or has failed, which is reported elsewhere
      },
    );
  }
}

function ratesBetween(before: Reading, after: Reading): Rates {
  const seconds = (after.atMs - before.atMs) / 1_000;
  const times = after.times.map((n, i) => n - (before.times[i] ?? 0));
  const p99Seconds = quantileOf(SECONDS, times, 0.99);
  return {
    requestsPerSecond: times.reduce((sum, n) => sum + n, 0) / seconds,
    writesPerSecond: (after.writes - before.writes) / seconds,
    answeredMs: p99Seconds === null ? null : p99Seconds * 1_000,
  };
}
