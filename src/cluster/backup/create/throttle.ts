import type { Env } from "../../../runtime/env/env.ts";

// An adaptive throttle that goes by the lag of the event loop, so that clients come before backups.

/** How many bytes a backup reads between two rests. */
const STEP_BYTES = 2 ** 19;
/** For how many turns of the event loop it then rests. */
const REST_TURNS = 4;
const REST_MS_MAX = 250;
/** A turn that is shorter than this serves nobody. */
const IDLE_MS = 1;

/** Slows a backup down while the node serves clients. The longer one turn of the event loop takes, the more is going on. */
export class BackupThrottle {
  readonly #env: Pick<Env, "clock" | "timers">;
  #bytes = 0;

  constructor(env: Pick<Env, "clock" | "timers">) {
    this.#env = env;
  }

  /** To be awaited after each read. */
  async after(bytes: number): Promise<void> {
    this.#bytes += bytes;
    if (this.#bytes < STEP_BYTES) return;
    this.#bytes = 0;
    const { clock, timers } = this.#env;
    const fromMs = clock.monotonicMs();
    await new Promise<void>((resolve) => {
      timers.soon(resolve);
    });
    const turnMs = clock.monotonicMs() - fromMs;
    if (turnMs < IDLE_MS) return;
    await new Promise<void>((resolve) => {
      timers.after(Math.min(REST_TURNS * turnMs, REST_MS_MAX), resolve);
    });
  }
}
