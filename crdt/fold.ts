import { makeActorId, type NodeId, startOfActor } from "../src/core/kernel/ids.ts";
import type { Content } from "./content.ts";
import { type CountRange, type SeenSums, sizeOf, subtract } from "./count-ranges.ts";
import { idOfText } from "./value-id.ts";

// Folds keep counters small. A fold is one sum that replaces the sums of all runs that began before a time, its line. It is stored in a
// `past` cell of its own. Sums before the highest fold of a counter don't count (docs/internals/data.md, Folds).
//
// A fold's name is its line and a digest of the counts in it. So owners that fold the same counts write the same sum, and a node can tell
// whether a removal has seen exactly these counts.

export type SumsName = Pick<SeenSums, "actor" | "base">;

const FOLD_NODE = "folded" as NodeId;
const FOLD_PREFIX = `${FOLD_NODE}@`;

/** The base of a fold is this number plus its digest, which is lower. No run has so many dots, and SPLIT_BASE is higher. */
const DIGESTS = 2 ** 47;

export function isFold({ actor, base }: SumsName): boolean {
  return base >= DIGESTS && base < 2 * DIGESTS && actor.startsWith(FOLD_PREFIX);
}

/** The fold that this content stores. */
export function foldIn(content: Content): SeenSums | undefined {
  if (content.kind !== "past") return undefined;
  const first = content.runs[0];
  return first && isFold(first) ? first : undefined;
}

/** The fold that counts among the cells of one counter. */
export function foldAmong(cells: readonly { readonly content: Content }[]): SeenSums | undefined {
  let fold: SeenSums | undefined;
  for (const { content } of cells) fold = higher(fold, foldIn(content));
  return fold;
}

export function higher<T extends SumsName>(a: T | undefined, b: T | undefined): T | undefined {
  return !a || (b && isBefore(a, b)) ? b : a;
}

/** True if the fold replaces these sums: their run began before its line, or they are a lower fold. */
export function isBefore(sums: SumsName, fold: SumsName | undefined): boolean {
  if (!fold) return false;
  const afterMs = startOfActor(sums.actor) - startOfActor(fold.actor);
  return afterMs < 0 || (afterMs === 0 && isFold(sums) && sums.base < fold.base);
}

export function isSameName(a: SumsName, b: SumsName): boolean {
  return a.base === b.base && a.actor === b.actor;
}

/** The fold of these counts. */
export function foldOf(lineMs: number, counts: readonly CountRange[]): SeenSums {
  const united = subtract(counts, []);
  return { actor: makeActorId(FOLD_NODE, lineMs, 0), base: DIGESTS + digestOf(united), ...sizeOf(united) };
}

/** True if these folds together hold exactly these counts. */
export function holdExactly(folds: readonly SeenSums[], counts: readonly CountRange[]): boolean {
  const left = { ...foldOf(0, counts) };
  for (const { base, plus, minus } of folds) {
    left.base = (left.base - base + 2 * DIGESTS) % DIGESTS;
    left.plus -= plus;
    left.minus -= minus;
  }
  return left.base % DIGESTS === 0 && left.plus === 0n && left.minus === 0n;
}

/** The digest is additive, and a fold adds the digest of its own counts. So it doesn't matter which of the counts were folded before.
 *  @param counts united */
function digestOf(counts: readonly CountRange[]): number {
  let digest = 0;
  for (const [at, range] of counts.entries()) {
    const { actor, base, side, from, to } = range;
    const hashAt = (position: bigint): number => idOfText(`${position} ${side} ${base} ${actor}`) % DIGESTS;
    if (!isFold(range)) digest += hashAt(to) + DIGESTS - hashAt(from);
    // A fold has a range for each side.
    else if (at === 0 || !isSameName(range, counts[at - 1] as CountRange)) digest += base;
    digest %= DIGESTS;
  }
  return digest;
}
