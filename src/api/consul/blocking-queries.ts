import { Unavailable } from "../../db/api.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { Env } from "../../runtime/env/env.ts";

export const WATCHES_MAX = 10_000;
/** The number of subjects whose last change is remembered. */
const SUBJECTS_MAX = 100_000;
const EPOCH_MS = Date.UTC(2026, 0, 1);
/** The number of tags. An index modulo this number is a tag that identifies this run of this node. */
const TAGS = 4_096;

/** Consul's blocking queries: gives each subject an index that grows with each change, and lets clients wait for the next change. A client
 *  with another node's index gets a response at once, so it misses no change when it switches nodes. */
export class BlockingQueries {
  readonly #env: Pick<Env, "clock" | "timers" | "rng">;
  readonly #indexes = new LruMap<string, number>(SUBJECTS_MAX);
  readonly #waiting = new Map<string, Set<() => void>>();
  readonly #waking: Pace;
  #count = 0;
  #last: number;

  /** @param tag should differ among the nodes that one client may use */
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

  /** Resolves when the subject's index differs from `index`, on timeout, or when the client disconnects. Throws Unavailable. */
  async wait(subject: string, index: number, waitMs: number, signal: AbortSignal | undefined): Promise<void> {
    if (index !== this.indexOf(subject) || signal?.aborted) return;
    if (this.#count >= WATCHES_MAX) throw new Unavailable("overloaded", `${WATCHES_MAX} watches are open at this node`);
    const { timers, rng } = this.#env;
    const waiting = this.#waiting.get(subject) ?? new Set();
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        if (!waiting.delete(wake)) return;
        timer.cancel();
        signal?.removeEventListener("abort", wakeInTurn);
        if (waiting.size === 0 && this.#waiting.get(subject) === waiting) this.#waiting.delete(subject);
        this.#count -= 1;
        resolve();
      };
      const wakeInTurn = (): void => this.#waking.add(wake);
      // Jitter, so that clients that began together don't all return together.
      const timer = timers.after(waitMs + rng.below(1 + Math.floor(waitMs / 16)), wakeInTurn);
      signal?.addEventListener("abort", wakeInTurn);
      this.#waiting.set(subject, waiting.add(wake));
      this.#count += 1;
    });
  }

  /** Wakes all waiting clients, so that they can switch to another node. */
  end(): void {
    for (const subject of this.#waiting.keys()) this.#wakeAll(subject);
  }
}
