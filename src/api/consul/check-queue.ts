/** How many probes run at once. */
export const PROBES_MAX = 1_024;
/** Probes that were slow last time leave the other places to the quick ones, and writes have places of their own. */
const PLACES = { quick: PROBES_MAX, slow: PROBES_MAX / 2, write: 64 } as const;

type Lane = keyof typeof PLACES;
const LANES = Object.keys(PLACES) as Lane[];

export interface Job {
  readonly lane: Lane;
  readonly dueMs: number;
  /** Called when the job gets a place. False if it isn't needed any more. */
  take(): boolean;
  run(): Promise<void>;
}

/** Gives each free place to the job that is overdue for the longest time. */
export class CheckQueue {
  readonly #begin: (work: () => Promise<void>) => void;
  readonly #running: Record<Lane, number> = { quick: 0, slow: 0, write: 0 };
  /** The longest overdue is the last. */
  #waiting: Record<Lane, Job[]> = { quick: [], slow: [], write: [] };

  /** @param begin runs the work soon, and sees to its errors */
  constructor(begin: (work: () => Promise<void>) => void) {
    this.#begin = begin;
  }

  /** Replaces the jobs that wait, so the queue is never longer than the list of checks. */
  offer(jobs: readonly Job[]): void {
    this.#waiting = { quick: [], slow: [], write: [] };
    for (const job of jobs.toSorted((a, b) => b.dueMs - a.dueMs)) this.#waiting[job.lane].push(job);
    this.#fill();
  }

  #fill(): void {
    for (let next = this.#next(); next; next = this.#next()) {
      const job = next;
      if (!job.take()) continue;
      this.#running[job.lane] += 1;
      this.#begin(() =>
        job.run().finally(() => {
          this.#running[job.lane] -= 1;
          this.#fill();
        }),
      );
    }
  }

  #next(): Job | undefined {
    const running = this.#running;
    const hasRoom = (lane: Lane): boolean =>
      running[lane] < PLACES[lane] && (lane === "write" || running.quick + running.slow < PROBES_MAX);
    const heads = LANES.filter(hasRoom).flatMap((lane) => this.#waiting[lane].at(-1) ?? []);
    const [first] = heads.sort((a, b) => a.dueMs - b.dueMs);
    return first && this.#waiting[first.lane].pop();
  }
}
