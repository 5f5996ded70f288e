import type { Env } from "../../runtime/env/env.ts";
import type { ExpiredKeys } from "./expired-keys.ts";

// Expiry watermarks for the readers of change feeds, so that they miss no expiry when a clock jumps.

export interface ReaderWatermarksOptions {
  readonly ends: Pick<ExpiredKeys, "nowMs">;
  readonly clock: Pick<Env["clock"], "monotonicMs">;
}

/** What ended between these two times (wall ms) has to be told, whatever time it is. */
export interface ExpiryWindow {
  /** All that was over by this time was told. */
  readonly endsMs: number;
  /** By a clock that was ahead, more was told to be over, up to this time; 0 if no such clock is known. */
  readonly latestMs: number;
}

/** While clocks are compared, the time that reads go by and the time that passed may differ by less than this. More: a record that such
 *  a clock hides is told late; less: records near their end are told twice. */
const SET_MS = 1_000;

/** The clock readings up to which a reader was told of expired records. A clock that is ahead hides records that go on, and a clock that
 *  is behind shows records that are over. When the clock is right again, no commit tells that. */
export class ReaderWatermarks {
  readonly #o: ReaderWatermarksOptions;
  #times: ExpiryWindow;
  /** The time that reads go by, minus the monotonic time, when ends were last looked at. */
  #apartMs: number;
  #wasSet = false;

  /** @param before the times of a reader who was told at another node, whose clock may be hours apart */
  constructor(options: ReaderWatermarksOptions, before?: ExpiryWindow) {
    this.#o = options;
    const nowMs = options.ends.nowMs();
    this.#times = before ? joined(before, nowMs) : { endsMs: nowMs, latestMs: 0 };
    this.#apartMs = this.#apart(nowMs);
  }

  get times(): ExpiryWindow {
    return this.#times;
  }

  #apart(nowMs: number): number {
    return nowMs - this.#o.clock.monotonicMs();
  }

  /** Was the clock set since ends were looked at? To be asked after records were read: the clock may be right again later. */
  wasClockSet(): boolean {
    const nowMs = this.#o.ends.nowMs();
    if (Math.abs(this.#apart(nowMs) - this.#apartMs) > SET_MS) {
      this.#times = joined(this.#times, nowMs);
      this.#wasSet = true;
    }
    return this.#wasSet;
  }

  /** From now on ends are told by the present time. Returns the times between which the reader has to be told what ended, or didn't. */
  look(): ExpiryWindow {
    const nowMs = this.#o.ends.nowMs();
    const due = joined(this.#times, nowMs);
    this.#times = { endsMs: nowMs, latestMs: 0 };
    this.#apartMs = this.#apart(nowMs);
    this.#wasSet = false;
    return due;
  }
}

/** Widens the times, because records were read by these other times, too. */
export function joined({ endsMs, latestMs }: ExpiryWindow, ...others: readonly number[]): ExpiryWindow {
  return { endsMs: Math.min(endsMs, ...others), latestMs: Math.max(endsMs, latestMs, ...others) };
}
