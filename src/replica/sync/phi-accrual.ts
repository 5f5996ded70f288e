import type { GrayReason } from "../types/status.ts";

// A phi accrual failure detector. It notices a slow or silent peer long before gossip declares it dead.

/** One in 10^8 pauses of a healthy peer is this long (Akka's default). Lower: ordinary jitter diverts traffic; higher:
 *  a hanging peer gets traffic for longer. With a heartbeat each second this is reached after some 2.4 s, before SWIM
 *  would have suspected a member that still responds to its pings. */
const PHI_GRAY = 8;
/** Reported values are capped at this one, because higher values add no information. */
const PHI_MAX = 99;
/** Some packet loss is normal, but three losses in a row are not (the newest probe has a weight of one eighth). */
const LOSS_GRAY = 0.25;
/** A peer is slow if its responses take this many times as long as the fastest recent one, and at least SLOW_MS_MIN
 *  longer: on a low-latency link, any pause would exceed the factor alone. */
const SLOW_FACTOR = 4;
const SLOW_MS_MIN = 50;
/** A peer is silent after this many heartbeats without a response. Lower: one late response marks the peer's status as
 *  stale; higher: during a network partition, the displayed status may be older. */
const SILENT_AFTER = 3;
const SAMPLES_MAX = 100;
const RECENT_SAMPLES = 5;
/** The smallest deviation, as a part of the time between heartbeats. Intervals on a quiet link hardly vary, and the
 *  first late packet must not raise an alarm. */
const DEVIATION_PART_MIN = 1 / 4;

/** Tracks one peer's heartbeat responses: how overdue the next one is, and how slow they have become. This steers
 *  traffic away from a gray failure (slow, lossy) long before the peer counts as dead, and does nothing else (I11).
 *  Hayashibara, Défago, Yared, Katayama, "The φ accrual failure detector" (2004). */
export class PhiAccrual {
  readonly #everyMs: number;
  readonly #intervalsMs: number[] = [];
  readonly #rttsMs: number[] = [];
  #lastMs: number | null = null;
  /** When the peer last responded, including the handshake of a new link. */
  #respondedMs: number | null = null;
  #isFirst = true;

  /** @param everyMs the time between heartbeats, which serves as the mean until there are samples */
  constructor(everyMs: number) {
    this.#everyMs = everyMs;
  }

  /** To be called for a new link: the time without a link is no interval between heartbeats. */
  opened(nowMs: number): void {
    this.#isFirst = true;
    this.#respondedMs = nowMs;
  }

  recordHeartbeat(nowMs: number, rttMs: number): void {
    if (!this.#isFirst && this.#lastMs !== null) addSample(this.#intervalsMs, nowMs - this.#lastMs);
    this.#isFirst = false;
    this.#lastMs = nowMs;
    this.#respondedMs = nowMs;
    addSample(this.#rttsMs, rttMs);
  }

  /** To be called when this process was paused for `byMs` and could not receive. If a queued response was handled
   *  before the pause was detected, its interval only measured the pause, and is discarded. */
  recordPause(byMs: number, nowMs: number): void {
    if (this.#lastMs === null) return;
    if (this.#lastMs + byMs <= nowMs) {
      this.#lastMs += byMs;
      return;
    }
    this.#intervalsMs.pop();
    this.#rttsMs.pop();
  }

  /** How long the peer has been silent, and whether that is long; null if it never responded. */
  silence(nowMs: number): { readonly ms: number; readonly isLong: boolean } | null {
    if (this.#respondedMs === null) return null;
    const ms = nowMs - this.#respondedMs;
    return { ms, isLong: ms > SILENT_AFTER * this.#everyMs };
  }

  /** −log10 of the probability that a pause is so long by chance; null before the first heartbeat. */
  phi(nowMs: number): number | null {
    if (this.#lastMs === null) return null;
    const { mean, deviation } = this.#statistics();
    const y = (nowMs - this.#lastMs - mean) / deviation;
    return Math.min(PHI_MAX, -Math.log10(tailOfNormal(y)));
  }

  /** Compares the median of the last few round-trip times with the fastest one in the window. */
  get isSlow(): boolean {
    const recent = this.#rttsMs.slice(-RECENT_SAMPLES).sort((a, b) => a - b);
    const middle = recent[RECENT_SAMPLES >> 1];
    if (middle === undefined || recent.length < RECENT_SAMPLES) return false;
    const fastest = Math.min(...this.#rttsMs);
    return middle > SLOW_FACTOR * fastest && middle > fastest + SLOW_MS_MIN;
  }

  /** @param directLoss the share of gossip's probes that the peer did not answer directly; null if unknown */
  grayReasons(nowMs: number, directLoss: number | null): GrayReason[] {
    const reasons: GrayReason[] = [];
    if ((this.phi(nowMs) ?? 0) >= PHI_GRAY) reasons.push("silent");
    if (this.isSlow) reasons.push("slow");
    if ((directLoss ?? 0) >= LOSS_GRAY) reasons.push("lossy");
    return reasons;
  }

  #statistics(): { mean: number; deviation: number } {
    const n = this.#intervalsMs.length;
    const mean = n === 0 ? this.#everyMs : this.#intervalsMs.reduce((sum, ms) => sum + ms, 0) / n;
    const variance = n === 0 ? 0 : this.#intervalsMs.reduce((sum, ms) => sum + (ms - mean) ** 2, 0) / n;
    return { mean, deviation: Math.max(Math.sqrt(variance), DEVIATION_PART_MIN * this.#everyMs) };
  }
}

function addSample(samples: number[], sample: number): void {
  samples.push(sample);
  if (samples.length > SAMPLES_MAX) samples.shift();
}

/** The probability that a standard normal value is above y, within 2·10⁻⁴ for small ones: Bowling et al., "A logistic
 *  approximation to the cumulative normal distribution" (2009). */
function tailOfNormal(y: number): number {
  return 1 / (1 + Math.exp(y * (1.5976 + 0.07056 * y * y)));
}
