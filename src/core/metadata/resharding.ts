import { isWithinHome, nameOfHome } from "./generations.ts";
import { type Home, homeOf, type Resharding } from "./homes.ts";
import type { Move } from "./moves.ts";
import { type ControlState, sorted } from "./state.ts";

// Queries on the control plane state of a home whose number of shards is changing (docs/internals/placement.md, Resharding).

type Homes = Pick<ControlState, "homes" | "sharding">;

/** @param home a home's name, or the id of one of its generations */
export function reshardingOf({ sharding }: Homes, home: string): Readonly<Resharding> | undefined {
  const { resharding } = sharding ?? {};
  return resharding && nameOfHome(resharding.to) === nameOfHome(home) ? resharding : undefined;
}

/** A home's generations, the older first. A home has two only during a resharding. */
export function generationsOf({ homes }: Pick<Homes, "homes">, name: string): Readonly<Home>[] {
  return [...homes.values()].filter(({ home }) => nameOfHome(home) === name).sort((a, b) => a.first - b.first);
}

/** A home as users see it: the generation that stays, with the home's prefixes. */
export function homeNamed(state: Homes, name: string): Readonly<Home> | undefined {
  const all = generationsOf(state, name);
  const staying = all.find(({ home }) => home === reshardingOf(state, name)?.to);
  return staying ? { ...staying, buckets: all.flatMap(({ buckets }) => buckets) } : all[0];
}

/** The buckets that are pinned to a generation, sorted. Buckets whose key was destroyed can't move, so they are left out. */
export function bucketsPinnedTo(state: ControlState, generation: string): string[] {
  const pins = sorted(state.pins).filter(({ bucket, home }) => home === generation && !isDestroyed(state, bucket));
  return pins.map(({ bucket }) => bucket);
}

/** True for a generation of a running resharding in which no bucket lives. It has only records of unfinished moves, so
 *  a restore needs no backup of it. */
export function isVacant(state: ControlState, generation: string): boolean {
  if (!reshardingOf(state, generation) || state.homes.get(generation)?.buckets.length !== 0) return false;
  return ![...state.pins.values()].some(({ home }) => home === generation);
}

export function isDestroyed({ bucketKeys }: ControlState, bucket: string): boolean {
  return bucketKeys.get(bucket)?.wrapped === null;
}

/** The moves of a resharding that have not switched yet. They close and switch together, so that their buckets can always share
 *  transactions, and so that one switch doesn't invalidate the last round of the other moves. */
export function moveGroup({ moves }: ControlState): Readonly<Move>[] {
  return sorted(moves).filter((move) => isWithinHome(move) && move.phase !== "clearing" && move.phase !== "cancelling");
}

/** True while nobody may write to the bucket, because it is about to get another home or another generation. */
export function isClosed(state: ControlState | null, bucket: string): boolean {
  if (!state) return false;
  if (state.moves.get(bucket)?.phase === "closing") return true;
  const resharding = state.sharding?.resharding;
  return resharding?.isClosed === true && !state.pins.has(bucket) && homeOf(state, bucket)?.home === resharding.from;
}
