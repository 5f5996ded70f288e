import { LruMap } from "../../core/kernel/lru-map.ts";
import { Unavailable } from "../../db/api.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { Env } from "../../runtime/env/env.ts";

export const WATCHES_MAX = 10_000;
/** For how many subjects the last change is remembered. */
const SUBJECTS_MAX = 100_000;
const EPOCH_MS = Date.UTC(2026, 0, 1);
/** An index ends with one of so many tags, which names this run of this node. */
const TAGS = 4_096;

/** Gives each subject an index that grows when it changes, and lets clients wait for that. An index of another node means nothing here,
 *  so its client is answered at once, and misses no change when it changes nodes. */
export class BlockingQueries {
  readonly #env: Pick<Env, "clock" | "timers" | "rng">;
  readonly #indexes = new LruMap<string, number>(SUBJECTS_MAX);
  readonly #waiting = new Map<string, Set<() => void>>();
  readonly #waking: Pace;
  #count = 0;
  #last: number;

  /** @param tag should differ among the nodes that one client may ask */
  constructor(env: Pick<Env, "clock" | "timers" | "rng">, tag: number) {
    this.#env = env;
    this.#waking = new Pace(env);
    this.#last = tag % TAGS;
    this.#next();
  }

  #next(): number {
    const tag = this.#last % TAGS;
    this.#last = Math.max(this.#last + TAGS, Math.floor(this.#env.clock.wallMs() - EPOCH_MS) * TAGS + tag);
    return this.#last;
  }

  indexOf(subject: string): number {
    const index = this.#indexes.get(subject) ?? this.#last;
    this.#indexes.set(subject, index, 1);
    return index;
  }

  changed(subject: string): void {
    this.#indexes.set(subject, this.#next(), 1);
    this.#wakeAll(subject);
  }

  #wakeAll(subject: string): void {
    for (const wake of this.#waiting.get(subject) ?? []) this.#waking.add(wake);
    this.#waiting.delete(subject);
  }

  /** Resolves when the subject's index is not this one, when the time is over, or when the client has left. Throws Unavailable. */
  async wait(subject: string, index: number, waitMs: number, left: AbortSignal | undefined): Promise<void> {
    if (index !== this.indexOf(subject) || left?.aborted) return;
    if (this.#count >= WATCHES_MAX) throw new Unavailable("overloaded", `${WATCHES_MAX} watches are open at this node`);
    const { timers, rng } = this.#env;
    const waiting = this.#waiting.get(subject) ?? new Set();
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        if (!waiting.delete(wake)) return;
        timer.cancel();
        left?.removeEventListener("abort", wakeInTurn);
        if (waiting.size === 0 && this.#waiting.get(subject) === waiting) this.#waiting.delete(subject);
        this.#count -= 1;
        resolve();
      };
      const wakeInTurn = (): void => this.#waking.add(wake);
      // Clients that began together must not all come back together.
      const timer = timers.after(waitMs + rng.below(1 + Math.floor(waitMs / 16)), wakeInTurn);
      left?.addEventListener("abort", wakeInTurn);
      this.#waiting.set(subject, waiting.add(wake));
      this.#count += 1;
    });
  }

  /** Answers all clients, so that they go to another node. */
  end(): void {
    for (const subject of this.#waiting.keys()) this.#wakeAll(subject);
  }
}
