import { contestIn, displacedIn } from "./awards.ts";
import { type Content, isOfCounter } from "./content.ts";
import { type CountRange, intersect, rangesOfSums } from "./count-ranges.ts";
import { sumsKey } from "./counter.ts";
import { type DotKey, dotKey } from "./dot.ts";
import { withoutDuplicates } from "./duplicates/duplicates.ts";
import { foldAmong, foldIn, isBefore } from "./folds/fold.ts";
import { ignoresSums } from "./folds/fold-cutoff.ts";
import {
  contentForReaders,
  type DuplicatedRanges,
  duplicatedRangesOf,
  type LiveSums,
  liveSumsOf,
  sumsKeysOf,
} from "./live-counts.ts";
import { hasOrphanReset, orphanResetsAmong, sumsKeptByResets } from "./orphan-resets.ts";
import { samePath, startsWith } from "./path.ts";
import { deletesWithRequiredFields, isRemainder } from "./remainder.ts";
import { type Cell, filterRow, findCells, hasKind, idOf, isTombstone, type Row, type TombstoneCell } from "./row.ts";
import { LASTING_MS } from "./tombstone.ts";
import { isTtlChange } from "./ttl/value-expiries.ts";
import { idOfBytes, memberOf } from "./value-id.ts";

// The one place that decides which stored cells are hidden, by the rules in tombstone.ts, duplicates.ts, fold.ts,
// awards.ts and orphan-resets.ts. Readers get a row from `onceOf`, and writers from `withoutHidden`.

/** Returns the row as readers see it: without hidden cells, and with each request applied once. */
export function onceOf(row: Row): Row {
  if (!mayHide(row)) return row;
  const writable = withoutHidden(row);
  const { counters } = hidingIn(row);
  if (counters.length === 0) return writable;
  const cells = new Map(writable.cells);
  for (const { cells: stored, sums } of counters)
    for (const cell of stored) {
      const key = dotKey(cell.dot);
      if (cell.content.kind === "reset" || !cells.has(key)) continue;
      const content = contentForReaders(cell, sums);
      if (content) cells.set(key, { ...cell, content });
      else cells.delete(key);
    }
  return { ...writable, cells };
}

/** Returns the row as writers see it: without hidden cells. The sums of its counters are as stored, so that a write can
 *  continue them. */
export function withoutHidden(row: Row): Row {
  const once = withoutDuplicates(row);
  if (!hasRemovals(row)) return once;
  const { hidden } = hidingIn(row);
  const left = filterRow(once, (cell) => !isTombstone(cell) && !hidden.has(cell.dot));
  return row.copies ? { ...left, copies: row.copies } : left;
}

/** False if readers see the row as it is stored, apart from its TTL. That is true of nearly all rows. */
export function mayHide(row: Row): boolean {
  return row.copies !== undefined || hasRemovals(row);
}

const isRemoval = (kind: Content["kind"]): boolean => kind === "tombstone" || kind === "ranges";

function hasRemovals(row: Row): boolean {
  if (row.cells.size > FEW_CELLS)
    return (
      hasKind(row, "tombstone") ||
      hasKind(row, "ranges") ||
      (hasKind(row, "past") && ignoresSums(row)) ||
      (hasKind(row, "reset") && hasOrphanReset(row))
    );
  let hasFold = false;
  let hasReset = false;
  for (const { content } of row.cells.values()) {
    if (isRemoval(content.kind)) return true;
    if (foldIn(content)) hasFold = true;
    if (content.kind === "reset") hasReset = true;
  }
  return (hasFold && ignoresSums(row)) || (hasReset && hasOrphanReset(row));
}

/** One scan of so few cells is faster than two calls of `hasKind`. */
const FEW_CELLS = 64;

/** True if the row counts as a record. This depends on its cells only, so that all replicas count alike. An expired
 *  record counts until it is removed. */
export function isPresent(row: Row): boolean {
  if (!hasRemovals(row)) return hasMoreThanTtlChanges(row);
  if (deletesOver(row).length > 0) return false;
  const { hidden } = hidingIn(row.copies ? { cells: row.cells, stubs: row.stubs } : row);
  for (const cell of row.cells.values())
    if (!isTombstone(cell) && cell.content.kind !== "expiry" && !hidden.has(cell.dot)) return true;
  return false;
}

/** The deletes that hide the row's values as a remainder (remainder.ts). Empty for nearly all rows. */
export function deletesOver(row: Row): readonly TombstoneCell[] {
  return hasKind(row, "tombstone") ? hidingIn(row).overRemainder : NO_TOMBSTONES;
}

const NO_TOMBSTONES: readonly TombstoneCell[] = [];

function overRemainderIn(row: Row, hidden: Hiding["hidden"]): readonly TombstoneCell[] {
  const deletes = deletesWithRequiredFields(row);
  if (deletes.length === 0) return NO_TOMBSTONES;
  const values = [...withoutDuplicates(row).cells.values()].filter(
    (cell) => !isTombstone(cell) && cell.content.kind !== "expiry" && !hidden.has(cell.dot),
  );
  return isRemainder(values, deletes) ? deletes : NO_TOMBSTONES;
}

function hasMoreThanTtlChanges({ cells }: Row): boolean {
  if (cells.size > FEW_CELLS && findCells({ cells }, "expiry").length < cells.size) return true;
  for (const cell of cells.values()) if (!isTtlChange(cell)) return true;
  return false;
}

/** A counter in which tombstones, ranges, duplicates or ignored sums play a part. */
interface Counter {
  readonly cells: readonly Cell[];
  readonly sums: ReadonlyMap<string, LiveSums>;
  readonly duplicates: readonly DuplicatedRanges[];
}

interface Hiding {
  readonly tombstones: readonly TombstoneCell[];
  /** The dots of the hidden cells, by identity. Tombstones are not among them. */
  readonly hidden: ReadonlySet<Cell["dot"]>;
  readonly counters: readonly Counter[];
  /** The cells with a sum before the fold of their counter. */
  readonly ignored: readonly Cell[];
  /** The tombstones that hide a value or cancel a count that the row stores. */
  readonly inUse: ReadonlySet<TombstoneCell>;
  readonly overRemainder: readonly TombstoneCell[];
}

/** A row must not change after it was passed to a function of this file. */
const known = new WeakMap<Row, Hiding>();

export function hidingIn(row: Row): Hiding {
  const cached = known.get(row);
  if (cached) return cached;
  const tombstones = findCells(row, "tombstone").filter(isTombstone);
  const displaced = new Set(displacedIn(row));
  const hidden = new Set([...displaced].map(({ dot }) => dot));
  const { award } = contestIn(row);
  const inUse = new Set<TombstoneCell>(award && displaced.size > 0 ? [award] : []);
  hideValues(row, tombstones, hidden, inUse);
  const ignored: Cell[] = [];
  const all = countersIn(displaced.size === 0 ? row : filterRow(row, (cell) => !displaced.has(cell)));
  const counters = all.flatMap((cells): Counter[] => {
    const { path } = cells[0] as Cell;
    const above = tombstones.filter((tombstone) => startsWith(path, tombstone.path));
    const removed = above.flatMap(({ content }) => content.ranges);
    const duplicates = duplicatedRangesOf(
      cells,
      row.copies?.counts.filter((count) => samePath(count.path, path)) ?? [],
    );
    const isPlain = cells.every(({ dot, content }) => content.kind !== "ranges" && !hidden.has(dot));
    const late = withIgnoredSums(cells);
    if (isPlain && removed.length + duplicates.length + late.length === 0) return [];
    ignored.push(...late);
    const shown = cells.filter(({ dot }) => !hidden.has(dot));
    const sums = liveSumsOf(cells, removed, duplicates, sumsKeptByResets(shown, removed));
    for (const tombstone of above) if (cancels(tombstone.content.ranges, sums, duplicates)) inUse.add(tombstone);
    for (const cell of cells) if (isRemovedCounts(cell, sums)) hidden.add(cell.dot);
    return [{ cells, sums, duplicates }];
  });
  for (const cells of all)
    for (const { dot } of orphanResetsAmong(cells.filter((cell) => !hidden.has(cell.dot)))) hidden.add(dot);
  const overRemainder = overRemainderIn(row, hidden);
  for (const tombstone of overRemainder) inUse.add(tombstone);
  const hiding = { tombstones, hidden, counters, ignored, inUse, overRemainder };
  known.set(row, hiding);
  return hiding;
}

function withIgnoredSums(cells: readonly Cell[]): Cell[] {
  const fold = foldAmong(cells);
  if (!fold) return [];
  return cells.filter((cell) => cell.content.kind !== "reset" && rangesIn(cell).some((sums) => isBefore(sums, fold)));
}

function hideValues(
  { cells, copies }: Row,
  tombstones: readonly TombstoneCell[],
  hidden: Set<Cell["dot"]>,
  inUse: Set<TombstoneCell>,
): void {
  const naming = tombstones.filter(({ content }) => content.ids.length > 0);
  if (naming.length === 0) return;
  const isNamedByAny = memberOf(naming.flatMap(({ content }) => content.ids));
  for (const cell of cells.values()) {
    if (!hasId(cell) || !isNamedByAny(idOf(cell))) continue;
    for (const tombstone of naming.filter((candidate) => hides(candidate, cell))) {
      hidden.add(cell.dot);
      inUse.add(tombstone);
    }
  }
  // The removal of one duplicate of a request's value applies to all duplicates (I14).
  for (const { dots } of copies?.values ?? []) {
    const stored = dots.flatMap((dot) => cells.get(dotKey(dot))?.dot ?? []);
    if (stored.some((dot) => hidden.has(dot))) for (const dot of stored) hidden.add(dot);
  }
}

const WITHOUT_ID: ReadonlySet<Content["kind"]> = new Set(["counter", "past", "ranges", "expiry", "tombstone"]);

export function hasId({ content }: Pick<Cell, "content">): boolean {
  return !WITHOUT_ID.has(content.kind);
}

/** True if the tombstone names this value by its id. */
export function hides({ path, content: { ids, elements } }: TombstoneCell, cell: Cell): boolean {
  const id = idOf(cell);
  const { content } = cell;
  if (!startsWith(cell.path, path) || !ids.some(([first, last]) => first <= id && id <= last)) return false;
  return elements.length === 0 || (content.kind === "element" && elements.includes(idOfBytes(content.element)));
}

/** The cells of each counter without bounds. */
export function countersIn(row: Row): Cell[][] {
  return countersAmong(findCells(row, "counter", "past", "ranges", "reset"));
}

export function countersAmong(all: readonly Cell[]): Cell[][] {
  const counters = new Map<string, Cell[]>();
  for (const cell of all) {
    if (!isOfCounter(cell.content)) continue;
    const at = JSON.stringify(cell.path);
    const cells = counters.get(at);
    if (cells) cells.push(cell);
    else counters.set(at, [cell]);
  }
  return [...counters.values()];
}

function cancels(
  ranges: readonly CountRange[],
  sums: ReadonlyMap<string, LiveSums>,
  duplicates: readonly DuplicatedRanges[],
): boolean {
  const isStored = (range: CountRange): boolean => sums.has(sumsKey(range));
  return (
    ranges.some(isStored) || duplicates.some((group) => group.some(isStored) && intersect(group, ranges).length > 0)
  );
}

function isRemovedCounts(cell: Cell, sums: ReadonlyMap<string, LiveSums>): boolean {
  const { content } = cell;
  if (content.kind === "reset") return false;
  // A list of duplicates is needed as long as one of its sums is.
  const duplicates = content.kind === "ranges" ? content.copies.flat().map(sumsKey) : [];
  return [...sumsKeysOf(cell), ...duplicates].every((key) => sums.get(key)?.isRemoved ?? true);
}

/** The counts that go with a cell if it is removed: those that it holds, and those that it cancels. */
export function rangesIn({ dot, content }: Pick<Cell, "dot" | "content">): readonly CountRange[] {
  if (!isOfCounter(content)) return [];
  if (content.kind === "ranges") return content.ranges;
  if (content.kind === "counter") return rangesOfSums({ ...content, actor: dot.actor, base: content.base || dot.seq });
  return (content.kind === "past" ? content.runs : content.seen).flatMap((sums) => rangesOfSums(sums));
}

// ---- collection

/** What a row stores without need. Tombstones go in two steps (replica/gc/tombstone-gc.ts). */
export interface Garbage {
  /** Hidden cells, which can be removed at any time, unless an award hides them. */
  readonly hidden: readonly Cell[];
  /** The tombstones that hide nothing once those cells are removed. */
  readonly idle: readonly TombstoneCell[];
  /** Fold intents, and cells with sums that a fold ignores. `planFolds` removes them. */
  readonly folding: readonly Cell[];
}

const NO_GARBAGE: Garbage = { hidden: [], idle: [], folding: [] };

export function garbageIn(row: Row): Garbage {
  if (!hasRemovals(row)) return NO_GARBAGE;
  const { hidden, tombstones, counters, ignored, inUse } = hidingIn(row);
  const folding = [...tombstones.filter(({ content }) => content.seal), ...ignored];
  // A lower award must go before the highest one, or it would apply again.
  const { superseded } = contestIn(row);
  const allBut = (used: Hiding["inUse"]): TombstoneCell[] =>
    tombstones.filter(
      (tombstone) => !used.has(tombstone) && !tombstone.content.seal && !superseded.includes(tombstone),
    );
  if (hidden.size === 0) return { hidden: superseded, idle: allBut(inUse), folding };
  const left = new Set(
    (counters.length > 0 || hasKind(row, "reset") ? countersIn(row).flat() : [])
      .filter(({ dot }) => !hidden.has(dot))
      .flatMap(sumsKeysOf),
  );
  // A hidden reset still cancels its counts, so it stays as long as their sums do.
  const isNeeded = ({ content }: Cell): boolean =>
    content.kind === "reset" && content.seen.some((sums) => left.has(sumsKey(sums)));
  const gone = new Map<DotKey, Cell>([...row.cells].filter(([, cell]) => hidden.has(cell.dot) && !isNeeded(cell)));
  const after = hidingIn({ ...row, cells: new Map([...row.cells].filter(([key]) => !gone.has(key))) });
  return { hidden: [...gone.values(), ...superseded], idle: allBut(after.inUse), folding };
}

/** From when on a tombstone that hides nothing may be removed (wall ms). */
export function keptUntilMs({ content, stamp }: TombstoneCell): number {
  return stamp.hlc.ms + (content.isLasting ? LASTING_MS : 0);
}
