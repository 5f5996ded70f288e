import type { Rng } from "../../src/kernel/rng.ts";
import { type Coordinate, DIMENSIONS } from "../wire/serf.ts";

// Vivaldi network coordinates (Dabek et al. 2004), which estimate the round trip between any two members without measuring it.

// Serf's constants (coordinate.DefaultConfig): members of one pool must move alike.
const ERROR_MAX = 1.5;
const HEIGHT_MIN = 10e-6;
/** How fast the error and the position follow a new measurement. */
const ERROR_PACE = 0.25;
const PLACE_PACE = 0.25;
const ADJUSTMENT_SAMPLES = 20;
/** Number of samples whose median is used, so that single slow packets have no effect. */
const FILTER_SAMPLES = 3;
/** Pulls every member slightly to the centre; without it the whole pool would drift away. */
const GRAVITY_RHO = 150;
const RTT_MS_MAX = 10_000;
const ZERO = 1e-6;

const ORIGIN: Coordinate = {
  vec: Array<number>(DIMENSIONS).fill(0),
  error: ERROR_MAX,
  adjustment: 0,
  height: HEIGHT_MIN,
};

/** Our network coordinate, learnt from round trips to members that send theirs. */
export class Vivaldi {
  readonly #rng: Rng;
  readonly #recent = new Map<string, readonly number[]>();
  readonly #adjustments: number[] = Array<number>(ADJUSTMENT_SAMPLES).fill(0);
  #nextAdjustment = 0;
  #coordinate = ORIGIN;

  constructor(rng: Rng) {
    this.#rng = rng;
  }

  get coordinate(): Coordinate {
    return this.#coordinate;
  }

  /** Number of members whose round trips are remembered. */
  get size(): number {
    return this.#recent.size;
  }

  /** Learns from a round trip to a member with coordinate `other`. Impossible coordinates and times are ignored. */
  learn(name: string, other: Coordinate, rttMs: number): void {
    if (!isValid(other) || !(rttMs >= 0 && rttMs <= RTT_MS_MAX)) return;
    const rtt = Math.max(ZERO, this.#median(name, rttMs / 1000));
    this.#move(other, rtt);
    this.#adjust(other, rtt);
    this.#coordinate = this.#pushed(-((distance(ORIGIN, this.#coordinate) / GRAVITY_RHO) ** 2), ORIGIN);
    if (!isValid(this.#coordinate)) this.#coordinate = ORIGIN;
  }

  /** Forgets a member that is gone. */
  forget(name: string): void {
    this.#recent.delete(name);
  }

  #median(name: string, rtt: number): number {
    const samples = [...(this.#recent.get(name) ?? []), rtt].slice(-FILTER_SAMPLES);
    this.#recent.set(name, samples);
    const sorted = [...samples].sort((a, b) => a - b);
    return sorted[Math.floor(sorted.length / 2)] as number;
  }

  #move(other: Coordinate, rtt: number): void {
    const expected = distance(this.#coordinate, other);
    const relativeError = Math.abs(expected - rtt) / rtt;
    // The member with the larger error moves more.
    const weight = this.#coordinate.error / Math.max(ZERO, this.#coordinate.error + other.error);
    const error = Math.min(
      ERROR_MAX,
      ERROR_PACE * weight * relativeError + this.#coordinate.error * (1 - ERROR_PACE * weight),
    );
    this.#coordinate = { ...this.#coordinate, error };
    this.#coordinate = this.#pushed(PLACE_PACE * weight * (rtt - expected), other);
  }

  #adjust(other: Coordinate, rtt: number): void {
    this.#adjustments[this.#nextAdjustment] = rtt - rawDistance(this.#coordinate, other);
    this.#nextAdjustment = (this.#nextAdjustment + 1) % ADJUSTMENT_SAMPLES;
    const sum = this.#adjustments.reduce((total, sample) => total + sample, 0);
    this.#coordinate = { ...this.#coordinate, adjustment: sum / (2 * ADJUSTMENT_SAMPLES) };
  }

  /** Moves away from `other` by a positive force, and towards it by a negative one. */
  #pushed(force: number, other: Coordinate): Coordinate {
    const { vec, height } = this.#coordinate;
    const { unit, length } = this.#direction(vec, other.vec);
    const moved = vec.map((part, at) => part + (unit[at] as number) * force);
    const taller = length > ZERO ? Math.max(HEIGHT_MIN, ((height + other.height) * force) / length + height) : height;
    return { ...this.#coordinate, vec: moved, height: taller };
  }

  /** If both are at the same place, any direction will do. */
  #direction(from: readonly number[], other: readonly number[]): { unit: readonly number[]; length: number } {
    const difference = from.map((part, at) => part - (other[at] as number));
    const length = magnitude(difference);
    if (length > ZERO) return { unit: difference.map((part) => part / length), length };
    const random = from.map(() => this.#rng.unit() - 0.5);
    const size = magnitude(random);
    return size > ZERO
      ? { unit: random.map((part) => part / size), length: 0 }
      : { unit: from.map((_, at) => Number(at === 0)), length: 0 };
  }
}

/** The round trip in ms that two coordinates predict. */
export function estimatedRttMs(a: Coordinate, b: Coordinate): number {
  return 1000 * distance(a, b);
}

function distance(a: Coordinate, b: Coordinate): number {
  const raw = rawDistance(a, b);
  const adjusted = raw + a.adjustment + b.adjustment;
  return adjusted > 0 ? adjusted : raw;
}

function rawDistance(a: Coordinate, b: Coordinate): number {
  return magnitude(a.vec.map((part, at) => part - (b.vec[at] as number))) + a.height + b.height;
}

function magnitude(vec: readonly number[]): number {
  return Math.sqrt(vec.reduce((sum, part) => sum + part * part, 0));
}

function isValid({ vec, error, adjustment, height }: Coordinate): boolean {
  return vec.length === DIMENSIONS && [...vec, error, adjustment, height].every(Number.isFinite);
}
