import { makeActorId, type NodeId, startOfActor } from "../../src/kernel/ids.ts";
import type { Content } from "../content.ts";
import { type CountRange, type SeenSums, sizeOf, subtract } from "../count-ranges.ts";
import { idOfText } from "../value-id.ts";

// Folds: how a counter stays small although its nodes restart.
//
// A counter keeps a sum for each run (a node's process from start to stop) that has counted in it, so it grows with
// each restart. A *fold* is one sum that replaces the sums of all runs that began before a time, its *cutoff*. Only a
// run's start matters, and not when it counted. A fold holds the counts that no reset or delete has cancelled,
// including those of an earlier fold. Its name is its cutoff and a digest of these counts. So nodes that fold the same
// counts write the same fold, which counts once.
//
// A counter's value is its highest fold plus the sums of the runs that began at or after that fold's cutoff. The
// highest fold has the latest cutoff; the digest breaks a tie. Lower folds and earlier sums are *ignored*, whenever
// they arrive.
//
// A node folds in two steps. Before each, it waits until all owners (the nodes that store the record) have what it has,
// and it has all that they wrote before. So nothing is folded while an owner is unreachable.
//
// 1. It writes a *fold intent*, a hidden cell that announces the fold. The value doesn't change.
// 2. If the counts before the cutoff still match the digest, it replaces them and the intent by the fold. If an owner
//    changed them before it received the intent, the node only removes the intent, and nothing is lost.
//
// A fold can't tell its counts apart. So a node that has the intent or the fold follows these rules:
//
// - It adds nothing before the cutoff. If its own run began before the cutoff, it begins a new run for an increment. It
//   refuses an undo, or a device's repeated count, that would restore such counts.
// - A delete or a reset takes all counts before the cutoff if it has seen exactly these, folded or not, as a write
//   without a context (a record of what its client read) always has. It leaves them if it has seen none. If it has seen
//   only a part, it is refused, and the client must read again. A removal at an intent also cancels the announced fold,
//   in case another node writes it.
//
// For example, three runs began in January, February and June, and the cutoff is in March:
//
//   before                          January: 5, February: 3, June: 2    value 10
//   after the fold                  before March: 8, June: 2            value 10
//   the June run adds 4             before March: 8, June: 6            value 14
//   a disk brings "January: 6"      before March: 8, June: 6            value 14; the extra 1 is ignored and logged
//
// Had "January: 6" arrived between the two steps, there would be no fold, and the value would be 11 instead of 10. A
// client that read 10 before the fold, and deletes the counter when it shows 14, leaves 4. One that read when February
// stood at 1 is refused.
//
// Garbage collection removes an ignored sum. But only a stored fold ignores sums: a reset keeps the fold, and a delete
// that takes its counts removes it. This is a known fault. If "January: 6" arrives after such a delete, or is still
// stored then, it counts again, apart from what that delete saw of it before the fold. After a delete without a
// context, the counter shows 6.
//
// Invariant: a fold changes no counter's value, and a removal never takes a count that it hasn't seen. Only counts that
// no owner had at step 2 can be lost (an exception to I4). To make that rare, a cutoff lies only after runs that
// stopped counting at least 30 days ago. A counter folds once 16 of its sums lie before the cutoff. The cutoff moves
// back so that it doesn't separate the duplicates of one increment. Bounded counters and records with a TTL don't fold.
//
// This file has the names, order and digest of folds. A fold is stored in a `past` cell of its own. fold-plan.ts plans
// the two steps, fold-removal.ts has the rules for writes, and fold-cutoff.ts finds a row's cutoff.
// src/replica/gc/fold-schedule.ts chooses the cutoff.

export type SumsName = Pick<SeenSums, "actor" | "base">;

const FOLD_NODE = "folded" as NodeId;
const FOLD_PREFIX = `${FOLD_NODE}@`;

/** The base of a fold is this number plus its digest, which is lower. No run has so many dots, and SPLIT_BASE is
 *  higher. */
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

/** True if the fold replaces these sums: their run began before its cutoff, or they are a lower fold. */
export function isBefore(sums: SumsName, fold: SumsName | undefined): boolean {
  if (!fold) return false;
  const afterMs = startOfActor(sums.actor) - startOfActor(fold.actor);
  return afterMs < 0 || (afterMs === 0 && isFold(sums) && sums.base < fold.base);
}

export function isSameName(a: SumsName, b: SumsName): boolean {
  return a.base === b.base && a.actor === b.actor;
}

/** The fold of these counts. */
export function foldOf(cutoffMs: number, counts: readonly CountRange[]): SeenSums {
  const united = subtract(counts, []);
  return { actor: makeActorId(FOLD_NODE, cutoffMs, 0), base: DIGESTS + digestOf(united), ...sizeOf(united) };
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

/** The digest is additive, and a fold adds the digest of its own counts. So it doesn't matter which of the counts were
 *  folded before.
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
