import type { ActorIndex, VersionVector } from "../../../crdt/index.ts";
import type { ActorId } from "../../kernel/ids.ts";

// A session token with many writers names each run only by the four random bytes of its actor. The node that reads the
// token may not know that run yet, so the vector keeps a placeholder, and each comparison looks up the run again.

/** No real run has such a late start time. */
const PLACEHOLDER = "0@zzzzzzzzz.";
const RANDOM_DIGITS = 8;

export function randomOfActor(actor: ActorId): number {
  return Number.parseInt(actor.slice(-RANDOM_DIGITS), 16);
}

export function placeholderOf(random: number): ActorId {
  return `${PLACEHOLDER}${random.toString(16).padStart(RANDOM_DIGITS, "0")}` as ActorId;
}

export function isPlaceholder(actor: ActorId): boolean {
  return actor.startsWith(PLACEHOLDER);
}

/** For each index: the numbers of its runs by their random bytes, and how many runs were entered. */
const byRandom = new WeakMap<ActorIndex, { readonly runs: Map<number, number>; entered: number }>();

/** The number of the run with these random bytes. If two runs have the same, the later one is meant: tokens name recent
 *  runs. */
export function runWithRandom(index: ActorIndex, random: number): number | undefined {
  const known = byRandom.get(index) ?? { runs: new Map<number, number>(), entered: 0 };
  byRandom.set(index, known);
  for (; known.entered < index.size; known.entered++) {
    const actor = index.actorAt(known.entered);
    const other = known.runs.get(randomOfActor(actor));
    if (!isPlaceholder(actor) && (other === undefined || index.startAt(other) < index.startAt(known.entered)))
      known.runs.set(randomOfActor(actor), known.entered);
  }
  return known.runs.get(random);
}

/** The vector with the runs of `known` in place of their placeholders. */
export function expanded(vector: VersionVector, known: VersionVector): VersionVector {
  const placeholders = vector.missingFrom(known).filter(({ actor }) => isPlaceholder(actor));
  if (placeholders.length === 0) return vector;
  const { settled, recent } = known.parts;
  const recentRuns = new Map([...recent.keys()].map((run) => [randomOfActor(run), run]));
  const changes = new Map<ActorId, number>();
  for (const { actor, to } of placeholders) {
    const number = runWithRandom(settled.index, randomOfActor(actor));
    const run = recentRuns.get(randomOfActor(actor)) ?? (number === undefined ? null : settled.index.actorAt(number));
    if (run) changes.set(actor, 0).set(run, Math.max(to, vector.seq(run)));
  }
  return vector.with(changes);
}
