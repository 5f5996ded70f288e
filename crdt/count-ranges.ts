import { InputError } from "../src/kernel/assert.ts";
import { compareText, type Reader, type Writer } from "../src/kernel/bytes.ts";
import { type ActorId, parseActorId } from "../src/kernel/ids.ts";

// Ranges of counts. A run's sum of increments only grows, and so does its sum of decrements. So each increment has a
// fixed position in its sum: if the sum stood at 6, an increment by 1 is the range from 6 to 7. A removal names ranges,
// and so removes exactly what it has seen.

export interface Sums {
  readonly plus: bigint;
  readonly minus: bigint;
}

export interface SeenSums extends Sums {
  readonly actor: ActorId;
  readonly base: number;
}

/** A part of one run's sum. An empty range holds no count, and only names the sum. */
export interface CountRange {
  readonly actor: ActorId;
  readonly base: number;
  readonly side: keyof Sums;
  readonly from: bigint;
  readonly to: bigint;
}

/** Counts that are stored outside the sum of their run. */
export interface RangesContent {
  readonly kind: "ranges";
  /** Counts that a restore had lost, and that their device has sent again. */
  readonly ranges: readonly CountRange[];
  /** Each list has the duplicates of one increment that several nodes accepted. Only one of them counts (I14). */
  readonly copies: readonly (readonly CountRange[])[];
}

export const SIDES = ["plus", "minus"] as const;

const NOTHING: Sums = { plus: 0n, minus: 0n };

/** The ranges of these sums above `skipped`. If both are empty, one empty range names the sums. */
export function rangesOfSums(sums: SeenSums, skipped: Sums = NOTHING): CountRange[] {
  const { actor, base } = sums;
  const ranges = SIDES.map((side) => ({ actor, base, side, from: skipped[side], to: sums[side] })).filter(hasCounts);
  return ranges.length > 0 ? ranges : [emptyRange(sums)];
}

export function emptyRange({ actor, base }: Pick<SeenSums, "actor" | "base">): CountRange {
  return { actor, base, side: "plus", from: 0n, to: 0n };
}

export function hasCounts({ from, to }: CountRange): boolean {
  return from < to;
}

export function compareRanges(a: CountRange, b: CountRange): number {
  return compareSides(a, b) || Number(a.from - b.from) || Number(a.to - b.to);
}

function compareSides(a: CountRange, b: CountRange): number {
  return compareText(a.actor, b.actor) || a.base - b.base || compareText(a.side, b.side);
}

/** Sorts the ranges, and joins those that touch. */
export function unite(ranges: readonly CountRange[]): CountRange[] {
  const united: CountRange[] = [];
  for (const range of ranges.toSorted(compareRanges)) {
    const last = united.at(-1);
    if (!last || compareSides(last, range) !== 0 || last.to < range.from) united.push(range);
    else if (range.to > last.to) united[united.length - 1] = { ...last, to: range.to };
  }
  return united;
}

/** The counts of `ranges` that are not in `removed`. The result has no empty range. */
export function subtract(ranges: readonly CountRange[], removed: readonly CountRange[]): CountRange[] {
  const cuts = unite(removed.filter(hasCounts));
  const left: CountRange[] = [];
  let next = 0;
  const isBefore = (cut: CountRange, range: CountRange): boolean =>
    (compareSides(cut, range) || (cut.to <= range.from ? -1 : 1)) < 0;
  for (const range of unite(ranges)) {
    while (next < cuts.length && isBefore(cuts[next] as CountRange, range)) next++;
    let { from } = range;
    for (let at = next; at < cuts.length; at++) {
      const cut = cuts[at] as CountRange;
      if (compareSides(cut, range) !== 0 || cut.from >= range.to) break;
      if (cut.from > from) left.push({ ...range, from, to: cut.from });
      from = cut.to;
    }
    if (from < range.to) left.push({ ...range, from });
  }
  return left;
}

/** The counts that are in both lists. */
export function intersect(a: readonly CountRange[], b: readonly CountRange[]): CountRange[] {
  return subtract(a, subtract(a, b));
}

/** How many counts these ranges hold on each side. They must not overlap. */
export function sizeOf(ranges: readonly CountRange[]): Sums {
  const size = { ...NOTHING };
  for (const { side, from, to } of ranges) size[side] += to - from;
  return size;
}

export function writeRanges(out: Writer, ranges: readonly CountRange[]): void {
  out.uint(ranges.length);
  for (const { actor, base, side, from, to } of ranges)
    out.text(actor).uint(base).u8(SIDES.indexOf(side)).bigUint(from).bigUint(to);
}

export function readRanges(input: Reader): CountRange[] {
  return Array.from({ length: input.count(6) }, () => {
    const actor = parseActorId(input.text());
    const base = input.uint();
    const side = SIDES[input.u8()];
    const from = input.bigUint();
    const to = input.bigUint();
    if (side === undefined || from > to) throw new InputError("bad-encoding", "malformed range of counts");
    return { actor, base, side, from, to };
  });
}

export function writeRangesContent(out: Writer, { ranges, copies }: RangesContent): void {
  writeRanges(out, ranges);
  out.uint(copies.length);
  for (const group of copies) writeRanges(out, group);
}

export function readRangesContent(input: Reader): RangesContent {
  const ranges = readRanges(input);
  return { kind: "ranges", ranges, copies: Array.from({ length: input.count(1) }, () => readRanges(input)) };
}
