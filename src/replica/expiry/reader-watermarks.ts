import type { Env } from "../../runtime/env/env.ts";
import type { ExpiredKeys } from "./expired-keys.ts";

// Expiry watermarks for the readers of change feeds, so that they miss no expiry when a clock jumps.

export interface ReaderWatermarksOptions {
  readonly ends: Pick<ExpiredKeys, "nowMs">;
  readonly clock: Pick<Env["clock"], "monotonicMs">;
}

/** Expiries between these two times (wall ms) must be reported, whatever the current time is. */
export interface ExpiryWindow {
  /** All expiries up to this time were reported. */
  readonly endsMs: number;
  /** A clock that was ahead reported further expiries, up to this time; 0 if no such clock is known. */
  readonly latestMs: number;
}

/** While clocks are compared, the clock for reads may differ from elapsed time by less than this. Higher: a record that
 *  such a clock hides is reported late; lower: records near their expiry are reported twice. */
const JUMP_MS = 1_000;

/** The clock readings up to which expiries were reported to a reader. A clock that is ahead hides live records, and a
 *  clock that is behind shows expired ones. No commit announces that the clock was corrected. */
export class ReaderWatermarks {
  readonly #options: ReaderWatermarksOptions;
  #times: ExpiryWindow;
  /** The clock for reads minus the monotonic time, at the last check for expiries. */
  #offsetMs: number;
  #wasSet = false;

  /** @param before the times of a reader that resumes from another node, whose clock may differ by hours */
  constructor(options: ReaderWatermarksOptions, before?: ExpiryWindow) {
    this.#options = options;
    const nowMs = options.ends.nowMs();
    this.#times = before ? joined(before, nowMs) : { endsMs: nowMs, latestMs: 0 };
    this.#offsetMs = this.#offset(nowMs);
  }

  get times(): ExpiryWindow {
    return this.#times;
  }

  #offset(nowMs: number): number {
    return nowMs - this.#options.clock.monotonicMs();
  }

  /** Did the clock jump since the last check for expiries? Call this right after reading records: the clock may be
   *  corrected later. */
  wasClockSet(): boolean {
    const nowMs = this.#options.ends.nowMs();
    if (Math.abs(this.#offset(nowMs) - this.#offsetMs) > JUMP_MS) {
      this.#times = joined(this.#times, nowMs);
      this.#wasSet = true;
    }
    return this.#wasSet;
  }

  /** Moves the watermarks to the current time. Returns the window in which the reader must be sent what has expired or
   *  reappeared. */
  advance(): ExpiryWindow {
    const nowMs = this.#options.ends.nowMs();
    const due = joined(this.#times, nowMs);
    this.#times = { endsMs: nowMs, latestMs: 0 };
    this.#offsetMs = this.#offset(nowMs);
    this.#wasSet = false;
    return due;
  }
}

/** Widens the window, because records were also read at these other clock readings. */
export function joined({ endsMs, latestMs }: ExpiryWindow, ...others: readonly number[]): ExpiryWindow {
  return { endsMs: Math.min(endsMs, ...others), latestMs: Math.max(endsMs, latestMs, ...others) };
}
