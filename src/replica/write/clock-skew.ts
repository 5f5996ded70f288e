import type { NodeId } from "../../kernel/ids.ts";
import type { Instant } from "../../runtime/transport/instant.ts";
import type { ClockExchange } from "../../runtime/transport/link.ts";

// Estimates clock skew from round trips to peers, with error bounds. Timestamps and TTLs must not trust a clock that is
// off.

export interface ClockSample {
  readonly peer: NodeId;
  /** The peer's wall time minus ours, assuming that the peer read its clock halfway through the round trip. */
  readonly offsetMs: number;
  readonly rttMs: number;
  readonly at: Instant;
}

export interface ClockReading {
  /** Clocks that are known, this node's included. */
  readonly clocks: number;
  /** Our clock minus the median certainly lies within these bounds; null if too few clocks are known. Positive: our
   *  clock is ahead. */
  readonly bounds: Bounds | null;
}

export interface Bounds {
  readonly lowMs: number;
  readonly highMs: number;
}

/** How this node's clock differs from the only other one that it knows. */
export interface ClockDifference {
  readonly peer: NodeId;
  /** Our clock minus the peer's. */
  readonly offsetMs: number;
  readonly uncertaintyMs: number;
}

/** With fewer clocks, it is impossible to tell which one is wrong. */
const MIN_CLOCKS = 3;
/** Wall times are whole ms, on both sides. */
const ROUNDING_MS = 2;
/** How fast two clocks may drift apart: the fastest correction that adjtime makes. Higher: a sample becomes useless
 *  sooner; lower: a poor clock is trusted too much. */
const DRIFT_PPM = 500;
/** How long a sample is valid. This is long, so that a partitioned node keeps marking its writes, which is exactly when
 *  others write the same keys. At this age, drift has made a sample uncertain by 43 s. */
const MAX_AGE_MS = 24 * 3_600_000;

/** Returns null if our wall clock was set between request and response, which makes the midpoint of the round trip
 *  meaningless. */
export function sampleOf(peer: NodeId, { asked, answered, peerWallMs }: ClockExchange): ClockSample | null {
  if (Math.abs(stepBetween(asked, answered)) > 2 * ROUNDING_MS) return null;
  const rttMs = answered.monotonicMs - asked.monotonicMs;
  return { peer, offsetMs: peerWallMs - (answered.wallMs - rttMs / 2), rttMs, at: answered };
}

/** How much further our wall clock went than the monotonic clock: it was set, or the machine slept. */
function stepBetween(from: Instant, to: Instant): number {
  return to.wallMs - from.wallMs - (to.monotonicMs - from.monotonicMs);
}

/** The bounds of the peer's clock now, minus ours. If our clock was set since the sample was taken, there are two
 *  cases: the offset is still as measured (the machine slept), or it moved by as much as our clock (the clock was set).
 *  The bounds cover both, so that no clock is marked as suspect until a newer sample decides. */
function boundsOf({ offsetMs, rttMs, at }: ClockSample, now: Instant): Bounds {
  const ageMs = Math.max(now.monotonicMs - at.monotonicMs, now.wallMs - at.wallMs);
  const uncertaintyMs = rttMs / 2 + ROUNDING_MS + (ageMs * DRIFT_PPM) / 1e6;
  const moved = offsetMs - stepBetween(at, now);
  return { lowMs: Math.min(offsetMs, moved) - uncertaintyMs, highMs: Math.max(offsetMs, moved) + uncertaintyMs };
}

/** What is known of the peers' clocks: the best recent sample of each. Pure; holds at most one sample for each peer. */
export class ClockSkewEstimator {
  readonly #samples = new Map<NodeId, ClockSample>();

  note(sample: ClockSample): void {
    const stored = this.#samples.get(sample.peer);
    if (!stored || isBetter(sample, stored)) this.#samples.set(sample.peer, sample);
    for (const [peer, { at }] of this.#samples)
      if (sample.at.monotonicMs - at.monotonicMs > MAX_AGE_MS) this.#samples.delete(peer);
  }

  read(now: Instant): ClockReading {
    const known = this.#known(now);
    const clocks = known.length + 1;
    if (clocks < MIN_CLOCKS) return { clocks, bounds: null };
    const all = known.map((sample) => boundsOf(sample, now));
    // The median is monotonic in each clock, so the medians of the bounds are bounds of the median.
    const lowMs = -medianWithOurs(all.map((bounds) => bounds.highMs));
    const highMs = -medianWithOurs(all.map((bounds) => bounds.lowMs));
    return { clocks, bounds: { lowMs, highMs } };
  }

  /** With two clocks, neither node can tell which is wrong, but both know that one is. Null unless exactly one other
   *  clock is known, and it is certainly further from ours than allowed. */
  apart(now: Instant, maxDriftMs: number): ClockDifference | null {
    const [only, ...more] = this.#known(now);
    if (!only || more.length > 0) return null;
    const { lowMs, highMs } = boundsOf(only, now);
    if (lowMs <= maxDriftMs && highMs >= -maxDriftMs) return null;
    return {
      peer: only.peer,
      offsetMs: -Math.round((lowMs + highMs) / 2),
      uncertaintyMs: Math.ceil((highMs - lowMs) / 2),
    };
  }

  #known(now: Instant): ClockSample[] {
    return [...this.#samples.values()].filter(({ at }) => now.monotonicMs - at.monotonicMs <= MAX_AGE_MS);
  }

  /** The most by which our clock is ahead of the time that has certainly been reached. Null if no peer reported its
   *  time. That time is the lower median of all clocks ever known: of two clocks the slower, as either may be right.
   *  The result grows with the age of the samples. */
  aheadAtMostMs(now: Instant): number | null {
    if (this.#samples.size === 0) return null;
    const lowMs = [0, ...[...this.#samples.values()].map((sample) => boundsOf(sample, now).lowMs)].sort(
      (a, b) => a - b,
    );
    return Math.max(0, -(lowMs[(lowMs.length - 1) >> 1] ?? 0));
  }
}

/** How far a clock may be ahead of the time that passed since `since`, if there is no other clock to compare it
 *  with. */
export function steppedMs(since: Instant, now: Instant): number {
  return Math.max(0, stepBetween(since, now));
}

/** Is `sample` more certain than `held`, or does it show that the peer's clock was set since? */
function isBetter(sample: ClockSample, stored: ClockSample): boolean {
  const fresh = boundsOf(sample, sample.at);
  const old = boundsOf(stored, sample.at);
  const contradicts = fresh.lowMs > old.highMs || fresh.highMs < old.lowMs;
  return contradicts || fresh.highMs - fresh.lowMs <= old.highMs - old.lowMs;
}

/** The median of these offsets and of 0, which is our own offset from ourselves. */
function medianWithOurs(offsetsMs: readonly number[]): number {
  const sorted = [0, ...offsetsMs].sort((a, b) => a - b);
  const half = sorted.length >> 1;
  const upper = sorted[half] ?? 0;
  return sorted.length % 2 === 1 ? upper : ((sorted[half - 1] ?? 0) + upper) / 2;
}

/** Is our clock certainly further off than allowed? */
export function isOff({ bounds }: ClockReading, maxDriftMs: number, aheadMs = 0): boolean {
  return bounds !== null && (bounds.lowMs + aheadMs > maxDriftMs || bounds.highMs + aheadMs < -maxDriftMs);
}

/** Is our clock certainly not further off than allowed? If neither this nor `isOff` holds, nothing is certain. */
export function isSound({ bounds }: ClockReading, maxDriftMs: number): boolean {
  return bounds !== null && bounds.lowMs >= -maxDriftMs && bounds.highMs <= maxDriftMs;
}
