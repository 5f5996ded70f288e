import type { Hlc, Stamp } from "../../../crdt/index.ts";
import { HLC_ZERO, tickHlc } from "../../../crdt/index.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Instant } from "../../runtime/transport/instant.ts";
import type { ClockExchange } from "../../runtime/transport/link.ts";
import type { ClockStatus } from "../types/status.ts";
import type { ClockReading } from "./clock-skew.ts";
import { ClockSkewEstimator, isOff, isSound, sampleOf, steppedMs } from "./clock-skew.ts";

// Hybrid logical timestamps for local writes, which are marked as suspect while this node's clock is off.

/** A warning ends after this time without suspicion, so that a clock at the edge doesn't fill the log. */
const QUIET_MS = 10_000;
/** If the clock is set ahead and there is no other clock to compare it with, it is trusted after this time. Longer:
 *  after a correction, expired records stay on disk for longer; shorter: an operator who set the clock wrongly has less
 *  time to notice. */
const TRUSTED_AFTER_MS = 3_600_000;
/** A reading sorts all clocks. With more clocks than this, not every sample triggers a reading, or the cost would be
 *  quadratic. */
const READINGS_PER_HEARTBEAT = 8;

/** Makes the stamps of this node's writes, and judges whether its clock can be trusted for them. */
export class Timestamper {
  readonly #env: Pick<Env, "clock" | "log">;
  readonly #maxDriftMs: number;
  readonly #estimator = new ClockSkewEstimator();
  #reading: ClockReading = { clocks: 1, bounds: null };
  #readAtWallMs: number | null = null;
  /** The last moment at which the wall clock was trusted. It isn't advanced while a forward step is still
   *  distrusted. */
  #steady: Instant;
  /** When the clock was last found to be off, while the log has a warning that has not ended. */
  #lastOffMs: number | null = null;
  #hasAgreed = false;
  #unreadSamples = 0;

  constructor(env: Pick<Env, "clock" | "log">, maxDriftMs: number) {
    this.#env = env;
    this.#maxDriftMs = maxDriftMs;
    this.#steady = this.#instant();
  }

  /** The stamp of a local write above `last`. */
  next(last: Hlc): Pick<Stamp, "hlc" | "suspect"> {
    const wallMs = this.#env.clock.wallMs();
    // Once a ms and not once a write: an import stamps tens of thousands a second.
    if (wallMs !== this.#readAtWallMs) this.#read();
    const reading = this.#reading;
    const fromFuture = last.ms > wallMs + this.#maxDriftMs;
    // If the clock was ahead and has been corrected, the stamps return from that future, too. Causality doesn't depend
    // on them.
    const hlc = tickHlc(fromFuture && isSound(reading, this.#maxDriftMs) ? HLC_ZERO : last, wallMs);
    const suspect = this.#isOff() || (fromFuture && isOff(reading, this.#maxDriftMs, hlc.ms - wallMs));
    return { hlc, suspect };
  }

  /** This node's wall clock or, if that is off, the latest possible time according to the peers' clocks. If a clock was
   *  set twice, the earliest and the latest possible time can be hours apart, and a TTL counted from too early a time
   *  would expire a record too soon. */
  nowMs(): number {
    const wallMs = this.#env.clock.wallMs();
    if (wallMs !== this.#readAtWallMs) this.#read();
    const { bounds } = this.#reading;
    return bounds && this.#isOff() ? Math.round(wallMs - bounds.lowMs) : wallMs;
  }

  /** The time that has certainly been reached (wall ms); -Infinity if unknown.
   *  @param isAlone true if there is no other node whose clock counts */
  earliestNowMs(isAlone: boolean): number {
    this.#read();
    const now = this.#instant();
    const aheadMs = isAlone ? steppedMs(this.#steady, now) : this.#estimator.aheadAtMostMs(now);
    return aheadMs === null ? Number.NEGATIVE_INFINITY : now.wallMs - aheadMs;
  }

  recordExchange(peer: NodeId, exchange: ClockExchange): void {
    const sample = sampleOf(peer, exchange);
    if (!sample) return;
    this.#estimator.note(sample);
    this.#hasAgreed ||= Math.abs(sample.offsetMs) <= this.#maxDriftMs;
    this.#readAtWallMs = null;
    this.#unreadSamples += 1;
    if (this.#unreadSamples * READINGS_PER_HEARTBEAT >= this.#reading.clocks) this.#read();
  }

  /** True once a peer had the same time, or enough clocks are known to correct this one. */
  get isCompared(): boolean {
    return this.#hasAgreed || this.#reading.bounds !== null;
  }

  status(): ClockStatus {
    this.#read();
    const { clocks, bounds } = this.#reading;
    const apart = this.#estimator.apart(this.#instant(), this.#maxDriftMs);
    return {
      ...(apart && { apart }),
      suspect: this.#isOff(),
      clocks,
      offsetMs: bounds && Math.round((bounds.lowMs + bounds.highMs) / 2),
      uncertaintyMs: bounds && Math.ceil((bounds.highMs - bounds.lowMs) / 2),
    };
  }

  #isOff(): boolean {
    return isOff(this.#reading, this.#maxDriftMs);
  }

  #instant(): Instant {
    const { clock } = this.#env;
    return { wallMs: clock.wallMs(), monotonicMs: clock.monotonicMs() };
  }

  #read(): void {
    const now = this.#instant();
    const isAhead = steppedMs(this.#steady, now) > this.#maxDriftMs;
    if (!isAhead || now.monotonicMs - this.#steady.monotonicMs > TRUSTED_AFTER_MS) this.#steady = now;
    this.#reading = this.#estimator.read(now);
    this.#readAtWallMs = now.wallMs;
    this.#unreadSamples = 0;
    this.#warn(now.monotonicMs);
  }

  #warn(nowMs: number): void {
    const since = this.#lastOffMs;
    const off = this.#isOff();
    if (off) this.#lastOffMs = nowMs;
    else if (since !== null && nowMs - since >= QUIET_MS) this.#lastOffMs = null;
    if ((since === null) === (this.#lastOffMs === null)) return;
    const { clocks, bounds } = this.#reading;
    this.#env.log.warn(off ? "clock.suspect" : "clock.trusted-again", {
      ...(bounds && { offsetMs: Math.round((bounds.lowMs + bounds.highMs) / 2) }),
      clocks,
      maxDriftMs: this.#maxDriftMs,
    });
  }
}
