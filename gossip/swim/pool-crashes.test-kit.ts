import { seededRng } from "../../src/kernel/rng.ts";
import { Pool, type PoolOptions } from "./pool.test-kit.ts";

// Experiments on the simulated pool that measure how fast a crash is detected, and how fast all members learn of it.

const MINUTE_MS = 60_000;

/** Times after a crash, in ms. */
export interface Crash {
  readonly firstSuspicionMs: number;
  /** Time from the first suspicion until every member suspects it. */
  readonly spreadMs: number;
  /** When the last member knows of the death. */
  readonly everyoneMs: number;
}

/** Crashes one member after the other at random moments. Each comes back when the first other member suspects it. */
export function firstSuspicions(members: number, crashes: number, options: PoolOptions): number[] {
  const pool = Pool.full(members, options);
  const rng = seededRng(options.seed);
  const results: number[] = [];
  while (results.length < crashes) {
    const victim = `n${rng.below(members)}`;
    pool.run(1000 * rng.unit());
    const crashMs = pool.nowMs;
    pool.crash(victim);
    const isSuspected = (): boolean => pool.events("member-suspect", victim).length > 0;
    pool.until(isSuspected, MINUTE_MS, `${victim} is suspected`);
    results.push((pool.events("member-suspect", victim)[0]?.atMs ?? Number.NaN) - crashMs);
    revive(pool, victim);
  }
  return results;
}

/** Crashes one member after the other. Each comes back when all others know that it is dead. */
export function deaths(members: number, crashes: number, options: PoolOptions): Crash[] {
  const pool = Pool.full(members, options);
  const rng = seededRng(options.seed);
  const results: Crash[] = [];
  while (results.length < crashes) {
    const victim = `n${rng.below(members)}`;
    pool.run(1000 * rng.unit());
    const crashMs = pool.nowMs;
    pool.crash(victim);
    const everyoneKnows = (): boolean => pool.events("member-dead", victim).length >= members - 1;
    pool.until(everyoneKnows, 3 * MINUTE_MS, `${victim} is dead for all`);
    const suspectedMs = pool.events("member-suspect", victim).map(({ atMs }) => atMs - crashMs);
    const deadMs = pool.events("member-dead", victim).map(({ atMs }) => atMs - crashMs);
    const [firstSuspicionMs = Number.NaN] = suspectedMs;
    const spreadMs = (suspectedMs.at(-1) ?? Number.NaN) - firstSuspicionMs;
    results.push({ firstSuspicionMs, spreadMs, everyoneMs: deadMs.at(-1) ?? Number.NaN });
    revive(pool, victim);
  }
  return results;
}

function revive(pool: Pool, victim: string): void {
  const seed = victim === "n0" ? "n1" : "n0";
  pool.start(victim, { seeds: [seed] });
  pool.until(() => pool.everyoneSees("alive", [victim]), MINUTE_MS, `${victim} is back for all`);
  pool.run(5000);
  pool.log.length = 0;
}
