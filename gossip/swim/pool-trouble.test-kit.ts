import { seededRng } from "../../src/kernel/rng.ts";
import { Pool, type PoolOptions } from "./pool.test-kit.ts";

// Experiments on the simulated pool under packet loss, stalls, slow members and network partitions.

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

export interface Falsehoods {
  /** Living members that were suspected, or declared dead. Each counts once for each member that believed it. */
  readonly suspicions: number;
  readonly deaths: number;
}

/** Runs a pool in which nobody fails but datagrams are lost.
 *  @param streams false: neither TCP pings nor push/pull help */
export function lossyHours(members: number, hours: number, streams: boolean, options: PoolOptions): Falsehoods {
  const pool = Pool.full(members, options);
  pool.streams = streams;
  let [suspicions, deaths] = [0, 0];
  for (let left = hours; left > 0; left -= 1) {
    pool.run(Math.min(1, left) * HOUR_MS);
    suspicions += pool.events("member-suspect").length;
    deaths += pool.events("member-dead").length;
    pool.log.length = 0; // a day of events would fill the memory
  }
  return { suspicions, deaths };
}

export interface Stalls {
  /** Accusations by members that had stalled. */
  readonly bySleepers: number;
  /** Members that had stalled and were suspected, or declared dead, by others. */
  readonly suspected: number;
  readonly dead: number;
}

/** Stalls one member after the other for up to `stallMsMax`. */
export function stalls(members: number, count: number, stallMsMax: number, options: PoolOptions): Stalls {
  const pool = Pool.full(members, options);
  const rng = seededRng(options.seed);
  let [bySleepers, suspected, dead] = [0, 0, 0];
  for (let i = 0; i < count; i++) {
    const sleeper = `n${rng.below(members)}`;
    pool.run(1000 * rng.unit());
    pool.stall(sleeper, stallMsMax * rng.unit());
    pool.run(stallMsMax + 15_000);
    bySleepers += pool
      .events("member-suspect")
      .filter(({ event }) => event.kind === "member-suspect" && event.by === sleeper).length;
    suspected += Math.min(1, pool.events("member-suspect", sleeper).length);
    dead += Math.min(1, pool.events("member-dead").length);
    pool.log.length = 0;
  }
  return { bySleepers, suspected, dead };
}

export interface SlowMembers {
  readonly members: number;
  readonly slow: number;
  readonly minutes: number;
  readonly slowMsMax: number;
  readonly pauseMsMax: number;
}

export interface FalsePositives {
  /** Healthy members that were declared dead: by any member, and by healthy members alone. */
  readonly all: number;
  readonly atHealthy: number;
}

/** The kind of experiment in the Lifeguard paper. The messages of some members are delayed again and again, in both directions
 *  and for random times, but all members are alive. The result is how many healthy members are declared dead. */
export function slowMembers(scenario: SlowMembers, options: PoolOptions): FalsePositives {
  const pool = Pool.full(scenario.members, options);
  const rng = seededRng(options.seed);
  const nextMs = Array.from({ length: scenario.slow }, () => scenario.pauseMsMax * rng.unit());
  const startMs = pool.nowMs;
  while (pool.nowMs - startMs < scenario.minutes * MINUTE_MS) {
    for (const [i, atMs] of nextMs.entries()) {
      if (pool.nowMs - startMs < atMs) continue;
      const slowMs = scenario.slowMsMax * rng.unit();
      pool.clog(`n${i}`, slowMs);
      nextMs[i] = pool.nowMs - startMs + slowMs + scenario.pauseMsMax * rng.unit();
    }
    pool.run(100);
  }
  const isSlow = (name: string): boolean => Number(name.slice(1)) < scenario.slow;
  const wrong = pool.events("member-dead").filter(({ event }) => !isSlow(event.name));
  return { all: wrong.length, atHealthy: wrong.filter(({ by }) => !isSlow(by)).length };
}

/** Separates two halves for an hour. Returns how many ms it takes afterwards until all members know all others again. */
export function healing(members: number, options: PoolOptions): number {
  const pool = Pool.full(members, options);
  const half = (name: string): number => Number(name.slice(1)) % 2;
  pool.cut((a, b) => half(a) !== half(b));
  pool.run(HOUR_MS);
  pool.heal();
  pool.log.length = 0;
  return pool.until(() => pool.everyoneSees("alive"), 10 * MINUTE_MS, "all know all again");
}
