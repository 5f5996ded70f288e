import { RESERVATION_LEASE_MS, Unavailable } from "../../replica/api.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { RowKey } from "../../storage/store.ts";
import { LEVEL_MS } from "../consistency/levels.ts";
import { meetSession } from "../consistency/session.ts";
import type { LocalShard } from "../local-shard.ts";
import { problemOf } from "../problems.ts";
import { placeOf } from "./read.ts";

// What the contenders for a key share, whether they send SET NX (majority-create.ts) or create a unique key
// (unique-create.ts).

/** Longer than a lease, so that a contender outlasts the reservation of a node that has crashed. */
export const PATIENCE_MS: number = RESERVATION_LEASE_MS + 2_000;
/** The pause between attempts doubles within these bounds, and up to as much again is added at random. */
const PAUSE_MS = { first: 25, max: 200 };

export const BY_MAJORITY = { readLevel: "quorum", writeLevel: "quorum", timeoutMs: LEVEL_MS } as const;

/** Repeats an attempt until it has a result. Rejects with Unavailable after PATIENCE_MS.
 *  @param attempt gets the time of the first attempt (wall ms), which ranks its reservations */
export async function contend<T>(local: LocalShard, attempt: (sinceMs: number) => Promise<T | false>): Promise<T> {
  const { clock, timers, rng } = local.env;
  const [sinceMs, untilMs] = [Math.floor(clock.wallMs()), clock.monotonicMs() + PATIENCE_MS];
  for (let pauseMs = PAUSE_MS.first; clock.monotonicMs() < untilMs; pauseMs = Math.min(2 * pauseMs, PAUSE_MS.max)) {
    const result = await attempt(sinceMs);
    if (result !== false) return result;
    await sleep(timers, pauseMs + rng.below(pauseMs));
  }
  throw new Unavailable("contended", "a majority of the nodes did not reserve this key in time: try again");
}

/** A quorum read. Rejects with Unavailable if no majority responds. */
export async function catchUpWithMajority(local: LocalShard, key: RowKey): Promise<void> {
  try {
    await meetSession(local, BY_MAJORITY, placeOf(local, key));
  } catch (error) {
    throw problemOf(error)?.problem.type === "level-not-met" ? noMajority() : error;
  }
}

export function noMajority(): Unavailable {
  return new Unavailable("level-not-met", "a majority of the nodes can't be reached, so the key was not written");
}

export function falseIfRefused(error: unknown): false {
  if (!problemOf(error)) throw error;
  return false;
}
