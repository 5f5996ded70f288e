import { InputError } from "../../src/kernel/assert.ts";
import { compareText, type Reader, toHex, type Writer } from "../../src/kernel/bytes.ts";
import type { ActorId } from "../../src/kernel/ids.ts";
import { parseActorId } from "../../src/kernel/ids.ts";
import { type Content, IS_DUPLICATED } from "../content.ts";
import type { SeenSums } from "../count-ranges.ts";
import type { Dot, DotKey } from "../dot.ts";
import { compareDots, dotKey, readDots, writeDots } from "../dot.ts";
import type { Entry } from "../entry.ts";
import { foldIn, higher, isBefore, type SumsName } from "../folds/fold.ts";
import { readPath, writePath } from "../path.ts";
import type {
  Cell,
  DuplicatedChange,
  DuplicatedCount,
  DuplicatedValue,
  Duplicates,
  OpenRow,
  Row,
  ShareChange,
} from "../row.ts";
import {
  leftOf,
  readDuplicatedChanges,
  withChange,
  withUncounted,
  writeDuplicatedChanges,
} from "./duplicate-shares.ts";

// Duplicates: how a request is applied once although several nodes have accepted it.
//
// A client that gets no response from node A retries at node B, with the same idempotency key. If B has A's log entry
// by then, B writes nothing. Otherwise both nodes write the request, each under its own dots. (A dot, such as A:1,
// identifies one stored value.) These values are *duplicates* of each other. Neither node can take its write back
// later, because a client may have replaced or deleted either duplicate meanwhile.
//
// So entries add and remove dots as always: a write removes only the dots that its writer saw. A node that has applied
// several entries of one request records their duplicates in the row, and shows the row by these rules:
//
// 1. A register's value, a set's element or a flag shows once, without a conflict, while all its duplicates are live.
//    If any duplicate was removed or replaced, the value is *superseded*: the other duplicates are hidden, even those
//    that were written after that removal. Each field and each element of the request is treated separately.
// 2. An increment counts once. If a reset or a delete has seen any of its duplicates, it doesn't count at all.
// 3. In a counter with bounds, the duplicate that adds least counts. None counts if the counter was deleted.
// 4. Two retried requests may replace each other, each at a different node. Rule 1 would hide both values, although
//    nobody removed both. So both stay visible, as a conflict, until a later write replaces or removes them.
//    A value that either of them replaced, and that is not part of their cycle, stays hidden. As in rule 1, each
//    field and each element is treated separately. If the receipts leave doubt about a cycle, the value is visible.
//
// The rules never affect what another request wrote, even if it is an equal value. Writes are not duplicates if they
// have no idempotency key, different keys, or one key with different bodies. A write whose values depend on what the
// node has, such as a merge patch of a register, is a duplicate only of those with an equal digest of their values.
// Writes that aren't duplicates merge like any concurrent writes.
//
// For example, A and B can't reach each other, and both accept the request k1, which sets a register to "red":
//
//   at A            at B                                     live dots after the sync    readers see
//   k1 adds A:1     k1 adds B:1                              A:1, B:1                    "red", once
//   k1 adds A:1     k1 adds B:1, then "blue" replaces it     A:1, B:2                    "blue", no conflict
//   k1 adds A:1     k1 adds B:1, then a delete removes it    A:1                         nothing
//   k1 adds A:1     "blue" adds B:1, and k1 never arrives    A:1, B:1                    "red" and "blue"
//
// Likewise, both accept k2, which adds 5 to a new counter, and B also accepts k3, which adds 1. Until the sync, A shows
// 5 and B shows 6. Afterwards both show 6. If A had reset the counter after k2, both would show 1.
//
// Invariant (I14): what one request wrote at several nodes is one value. It counts once, and a removal of one duplicate
// applies to all. Nodes that have the same entries show the same, in whatever order the entries arrived.
//
// This file keeps a row's record of duplicates (row.ts has its type), and applies rule 1. Rule 2 is in live-counts.ts
// and duplicate-counts.ts, and rule 3 in duplicate-shares.ts. src/replica/idempotency/ matches the entries of a
// request, and decides rule 4. duplicate-reads.ts reconstructs what a client read before the sync, and
// duplicate-rewrites.ts keeps the rules true through a move or an undo.

/** The dots of the entry that one node wrote for a request. */
export interface Taken {
  readonly actor: ActorId;
  readonly first: number;
  readonly last: number;
}

export const NO_DUPLICATES: Duplicates = { values: [], counts: [] };

/** True for a live dot that this node had lost, and has just got back from a peer. */
export type IsRestored = (dot: Dot) => boolean;

/** Records that these entries wrote the same values. All these entries must have been applied here. */
export function noteDuplicates(row: OpenRow, taken: readonly Taken[], isRestored: IsRestored = () => false): void {
  const places = new Map<string, Dot[]>();
  for (const cell of row.cells.values()) {
    const place = taken.some((entry) => isOf(cell.dot, entry)) ? placeOfValue(cell) : null;
    if (place === null) continue;
    const same = places.get(place);
    if (same) same.push(cell.dot);
    else places.set(place, [cell.dot]);
  }
  if (places.size === 0) return;
  const { values, counts } = row.copies ?? NO_DUPLICATES;
  const noted = [...places.values()].map((dots) => ({ dots, isOver: dots.length < taken.length, stands: false }));
  row.copies = duplicatesOf(row, joined(reconsidered(values, noted, isRestored), noted), counts);
}

/** A missing duplicate counts as removed, but a disk may have lost it instead (I5), possibly before anyone noticed the
 *  damage. So when a duplicate is restored, only `evidence` decides whether its value is superseded. */
function reconsidered(
  values: readonly DuplicatedValue[],
  evidence: readonly DuplicatedValue[],
  isRestored: IsRestored,
): readonly DuplicatedValue[] {
  const affected = new Set(evidence.flatMap(({ dots }) => (dots.some(isRestored) ? dots.map(dotKey) : [])));
  if (affected.size === 0) return values;
  return values.map((value) =>
    value.dots.some((dot) => affected.has(dotKey(dot))) ? { ...value, isOver: false } : value,
  );
}

/** The union of both lists. Two values that share a dot are merged into one. */
function joined(values: readonly DuplicatedValue[], others: readonly DuplicatedValue[]): DuplicatedValue[] {
  const byDot = new Map<DotKey, DuplicatedValue>();
  const all = new Set<DuplicatedValue>();
  for (const value of [...values, ...others]) {
    const same = new Set(value.dots.flatMap((dot) => byDot.get(dotKey(dot)) ?? []));
    let merged = value;
    if (same.size > 0) {
      const dots = new Map([value, ...same].flatMap((other) => other.dots.map((dot) => [dotKey(dot), dot] as const)));
      merged = {
        dots: [...dots.values()],
        isOver: value.isOver || [...same].some(({ isOver }) => isOver),
        stands: false,
      };
    }
    for (const other of same) all.delete(other);
    all.add(merged);
    for (const dot of merged.dots) byDot.set(dotKey(dot), merged);
  }
  return [...all].map((value) => ({ ...value, dots: [...value.dots].sort(compareDots) }));
}

function isOf({ actor, seq }: Dot, { actor: author, first, last }: Taken): boolean {
  return actor === author && seq >= first && seq <= last;
}

/** Identifies a value within its request: a request writes one value to a register, and each element once. Null for
 *  kinds that are counted or merged in another way. */
export function placeOfValue({ path, content }: Cell): string | null {
  if (!IS_DUPLICATED[content.kind]) return null;
  if (content.kind === "element") return JSON.stringify([path, toHex(content.element)]);
  return JSON.stringify([path, content.kind]);
}

/** Records that several runs applied this increment. */
export function noteCounts(row: OpenRow, count: DuplicatedCount): void {
  const { values, counts } = row.copies ?? NO_DUPLICATES;
  const keys = new Set(count.stretches.map(stretchKey));
  const isKnown = (other: DuplicatedCount): boolean =>
    comparePathsOf(other, count) === 0 && other.stretches.some((stretch) => keys.has(stretchKey(stretch)));
  const known = counts.filter(isKnown).flatMap(({ stretches }) => stretches);
  const all = new Map([...known, ...count.stretches].map((stretch) => [stretchKey(stretch), stretch]));
  const joined = { ...count, stretches: [...all.values()].sort(compareStretches) };
  row.copies = duplicatesOf(row, values, [...counts.filter((other) => !isKnown(other)), joined]);
}

/** Records that several nodes changed their shares of one counter with bounds for the same request. */
export function noteChanges(row: OpenRow, change: DuplicatedChange): void {
  const { values, counts, changes = [] } = row.copies ?? NO_DUPLICATES;
  row.copies = duplicatesOf(row, values, counts, withChange(row, changes, change));
}

/** Forgets all duplicates that were recorded for these entries, including their sums and their versions of shares. */
export function forgetDuplicates(
  row: OpenRow,
  taken: readonly Taken[],
  stretches: readonly (SeenSums & Pick<DuplicatedCount, "path">)[],
  shares: readonly Pick<ShareChange, "share" | "version">[],
): void {
  if (!row.copies) return;
  const { values, counts, changes = [] } = row.copies;
  const hasStretch = (count: DuplicatedCount): boolean =>
    stretches.some(
      (stretch) =>
        comparePathsOf(stretch, count) === 0 && count.stretches.map(stretchKey).includes(stretchKey(stretch)),
    );
  const isOfShares = ({ share, version }: ShareChange): boolean =>
    shares.some((other) => other.version === version && compareDots(other.share, share) === 0);
  row.copies = duplicatesOf(
    row,
    values.filter(({ dots }) => !dots.some((dot) => taken.some((entry) => isOf(dot, entry)))),
    counts.filter((count) => !hasStretch(count)),
    changes.filter((change) => !change.flat().some(isOfShares)),
  );
}

/** True if this entry continues a run's sums that a concurrent delete has removed. The delete also removed the row's
 *  record of duplicates in those sums. */
export function bringsBack({ cells }: Row, { adds, removes }: Pick<Entry, "adds" | "removes">): boolean {
  return adds.some(({ content }) => continuesSums(content)) && removes.some((dot) => !cells.has(dotKey(dot)));
}

function continuesSums(content: Content): boolean {
  if (content.kind === "share") return content.name !== null;
  return content.kind === "past" || (content.kind === "counter" && content.base !== 0);
}

/** Updates the duplicates after dots of the row were added or removed: if one duplicate was removed, the value is
 *  superseded (`isOver`). */
export function updateDuplicates(row: OpenRow): void {
  if (!row.copies) return;
  const values = row.copies.values.flatMap((value): DuplicatedValue[] => {
    const dots = value.dots.filter((dot) => row.cells.has(dotKey(dot)));
    if (dots.length === value.dots.length) return [value];
    return dots.length === 0 ? [] : [{ dots, isOver: true, stands: false }];
  });
  const folds = new Map<string, SumsName | undefined>();
  for (const { path, content } of [...row.cells.values()].filter(isCounted))
    folds.set(JSON.stringify(path), higher(folds.get(JSON.stringify(path)), foldIn(content)));
  const isNeeded = ({ path, stretches }: DuplicatedCount): boolean => {
    const at = JSON.stringify(path);
    return folds.has(at) && !stretches.every((stretch) => isBefore(stretch, folds.get(at)));
  };
  row.copies = duplicatesOf(row, values, row.copies.counts.filter(isNeeded));
}

/** True if the cell holds sums of a counter without bounds. */
export function isCounted({ content }: Cell): boolean {
  return content.kind === "counter" || content.kind === "past";
}

/** Merges the duplicates that a peer's row records, as far as their dots are known here. */
export function joinDuplicates(
  row: OpenRow,
  peerRow: Row,
  isHere: (dot: Dot) => boolean,
  isRestored: IsRestored,
): void {
  if (!peerRow.copies) return;
  const { values, counts } = row.copies ?? NO_DUPLICATES;
  const known = peerRow.copies.values.flatMap((value): DuplicatedValue[] => {
    const dots = value.dots.filter(isHere);
    return dots.length === 0 ? [] : [{ ...value, dots }];
  });
  row.copies = duplicatesOf(row, joined(reconsidered(values, known, isRestored), known), counts);
  for (const count of peerRow.copies.counts) noteCounts(row, count);
  for (const change of peerRow.copies.changes ?? []) noteChanges(row, change);
}

function duplicatesOf(
  row: OpenRow,
  values: readonly DuplicatedValue[],
  counts: readonly DuplicatedCount[],
  changes = leftOf(row, row.copies?.changes ?? []),
): Duplicates | undefined {
  if (values.length + counts.length + changes.length === 0) return undefined;
  // Superseded values at the same place stay visible until a caller determines what replaced them (`keepVisible`).
  const visible = new Set(supersededGroupsIn({ ...row, copies: { values, counts } }).flat());
  const settled = values.map((value) => {
    const stands = visible.has(value);
    return value.stands === stands ? value : { ...value, stands };
  });
  return {
    values: settled.sort((a, b) => compareDots(a.dots[0] as Dot, b.dots[0] as Dot)),
    counts: [...counts].sort(compareCounts),
    ...(changes.length > 0 && { changes }),
  };
}

/** Groups of two or more superseded values at the same place. They may have replaced each other, or another value
 *  replaced them. */
export function supersededGroupsIn(row: Row): readonly (readonly DuplicatedValue[])[] {
  const over = row.copies?.values.filter(({ isOver }) => isOver) ?? [];
  if (over.length < 2) return [];
  const places = new Map<string, DuplicatedValue[]>();
  for (const value of over) {
    const cell = row.cells.get(dotKey(value.dots[0] as Dot));
    const place = cell && placeOfValue(cell);
    if (place) places.set(place, [...(places.get(place) ?? []), value]);
  }
  return [...places.values()].filter((values) => values.length > 1);
}

/** Sets which superseded values stay visible. */
export function keepVisible(row: OpenRow, isStanding: (value: DuplicatedValue) => boolean): void {
  if (!row.copies) return;
  const values = row.copies.values.map((value) => ({ ...value, stands: value.isOver && isStanding(value) }));
  row.copies = { ...row.copies, values };
}

/** Live dots that are hidden because their values are superseded. */
export function hiddenDots(row: Row): ReadonlySet<DotKey> {
  const hidden = new Set<DotKey>();
  for (const { dots, isOver, stands } of row.copies?.values ?? [])
    if (isOver && !stands) for (const dot of dots) hidden.add(dotKey(dot));
  return hidden;
}

/** Returns the row without the duplicates of superseded values. Its shares say which of their amounts don't count. */
export function withoutDuplicates(row: Row): Row {
  if (!row.copies) return row;
  const hidden = hiddenDots(row);
  const shown =
    hidden.size === 0 ? row : { ...row, cells: new Map([...row.cells].filter(([key]) => !hidden.has(key))) };
  return withUncounted(shown, row.copies.changes ?? []);
}

/** Drops the duplicates that refer to a dot which is missing from the row, because `decodeRow` refuses them. */
export function withoutDanglingDuplicates(row: Row): Row {
  if (!row.copies) return row;
  const { counts, changes = [] } = row.copies;
  const values = row.copies.values.filter(({ dots }) => dots.every((dot) => row.cells.has(dotKey(dot))));
  const isEmpty = values.length + counts.length + changes.length === 0;
  return { ...row, copies: isEmpty ? undefined : { ...row.copies, values } };
}

function comparePathsOf(a: Pick<DuplicatedCount, "path">, b: Pick<DuplicatedCount, "path">): number {
  return compareText(JSON.stringify(a.path), JSON.stringify(b.path));
}

function compareCounts(a: DuplicatedCount, b: DuplicatedCount): number {
  return comparePathsOf(a, b) || compareStretches(a.stretches[0] as SeenSums, b.stretches[0] as SeenSums);
}

function stretchKey({ actor, base, plus, minus }: SeenSums): string {
  return `${actor}:${base}:${plus}:${minus}`;
}

function compareStretches(a: SeenSums, b: SeenSums): number {
  return compareText(a.actor, b.actor) || a.base - b.base || Number(a.plus - b.plus) || Number(a.minus - b.minus);
}

// ---- in the stored row

export function writeDuplicates(out: Writer, { values, counts, changes = [] }: Duplicates): void {
  out.uint(values.length);
  for (const { dots, isOver, stands } of values) {
    out.u8(isOver ? (stands ? 2 : 1) : 0);
    writeDots(out, dots);
  }
  out.uint(counts.length);
  for (const { path, plus, minus, stretches } of counts) {
    writePath(out, path);
    out.bigUint(plus).bigUint(minus).uint(stretches.length);
    for (const stretch of stretches)
      out.text(stretch.actor).uint(stretch.base).bigUint(stretch.plus).bigUint(stretch.minus);
  }
  writeDuplicatedChanges(out, changes);
}

/** Throws InputError on anything but what `writeDuplicates` makes of a row. */
export function readDuplicates(input: Reader, cells: Row["cells"]): Duplicates {
  const values = Array.from({ length: input.count(6) }, (): DuplicatedValue => {
    const state = input.u8();
    const dots = readDots(input, cells.size);
    if (state > 2 || dots.length === 0 || dots.some((dot) => !cells.has(dotKey(dot)))) throw malformed();
    return { dots, isOver: state > 0, stands: state === 2 };
  });
  const counts = Array.from({ length: input.count(4) }, (): DuplicatedCount => {
    const path = readPath(input);
    const plus = input.bigUint();
    const minus = input.bigUint();
    const stretches = Array.from({ length: input.count(5) }, () => ({
      actor: parseActorId(input.text()),
      base: input.uint(),
      plus: input.bigUint(),
      minus: input.bigUint(),
    }));
    if (stretches.length < 2) throw malformed();
    return { path, plus, minus, stretches };
  });
  const changes = readDuplicatedChanges(input);
  const firsts = values.map(({ dots }) => dots[0] as Dot);
  const all = values.flatMap(({ dots }) => dots.map(dotKey));
  const areInOrder =
    isSorted(firsts, compareDots) &&
    new Set(all).size === all.length &&
    isSorted(counts, compareCounts) &&
    counts.every(({ stretches }) => isSorted(stretches, compareStretches));
  if (values.length + counts.length + changes.length === 0 || !areInOrder) throw malformed();
  return { values, counts, ...(changes.length > 0 && { changes }) };
}

function isSorted<T>(list: readonly T[], compare: (a: T, b: T) => number): boolean {
  return list.every((item, i) => i === 0 || compare(list[i - 1] as T, item) < 0);
}

function malformed(): InputError {
  return new InputError("bad-encoding", "malformed copies of a request's values");
}
