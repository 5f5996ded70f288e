import type { ActorId } from "../src/core/kernel/ids.ts";
import type { ExpiryContent } from "./content.ts";
import { compareSeen } from "./content.ts";
import type { Dot, DotKey } from "./dot.ts";
import { dotKey } from "./dot.ts";
import { DotMap } from "./dot-map.ts";
import type { Add } from "./entry.ts";
import { MAX_DEPTH } from "./path.ts";
import type { Cell, CopiedValue, Row } from "./row.ts";
import { EMPTY_ROW, hasKind, largeCells } from "./row.ts";

// TTLs as a CRDT. A record's end is a cell of its row like any other: one dot, which a later write replaces. It is a removal that takes
// effect later. It covers only the values that its writer had seen or wrote, so values that were written elsewhere at the same time stay.
// If several ends stand side by side, the latest counts for all values that any of them covers. Operations need that: an increment or an
// edit replaces the dot that a concurrent write has prolonged, and carries its content on. A register at the key itself is whole without
// the values beside it, so it ends with the latest of the ends that cover it.
//
// A record that is over may be written again before its old values can be removed. The old values then stay, hidden by their own end, and
// the write marks them. An end doesn't apply to the values in the mark right after it. Nor does it prolong old values because another end
// covers them together with new ones: old and new values each end at their own time. A mark is stored as an end with a path. Members that
// know no marks take it for an end that is over, and show the old values for as long as the new ones.

/** What a row with an end holds. Code that shows, counts or plans values uses one of these rows, which contain no ends. */
export interface Life {
  readonly values: Row;
  /** The last end in ms of wall-clock time. Null: the record has no end, because a later write said so. */
  readonly endMs: number | null;
  /** The values that stay after all ends, because no writer of an end had seen them. */
  readonly lasting: Row;
  /** What the record shows, phase after phase. */
  readonly phases: readonly Phase[];
  /** When a value ends; Infinity means never. */
  readonly untilMs: (dot: Dot) => number;
  readonly ends: readonly End[];
  readonly marks: readonly Mark[];
}

export interface Phase {
  /** Milliseconds of wall-clock time; Infinity for the last phase. */
  readonly untilMs: number;
  readonly row: Row;
}

export interface End {
  readonly dot: Dot;
  /** Milliseconds of wall-clock time. Infinity: the values have no end, even if another write sets one at the same time. */
  readonly atMs: number;
  readonly mark: Mark | undefined;
  readonly covers: (dot: Dot) => boolean;
}

/** The values that were over for the write that added new ones. */
export interface Mark {
  readonly dots: readonly Dot[];
  /** When the mark was written, the time was certainly this or later. */
  readonly sureMs: number;
  readonly has: (dot: Dot) => boolean;
}

type EndCell = Cell & { readonly content: ExpiryContent };

function isEnd(cell: Cell | undefined): cell is EndCell {
  return cell?.content.kind === "expiry";
}

/** Nearly all rows have no end, and most others no mark: to look costs less than all else that is done with a row. */
function hasMark(row: Row): boolean {
  for (const cell of row.cells.values()) if (isEnd(cell) && cell.path.length > 0) return true;
  return false;
}

function endsByItself({ path, content }: Cell): boolean {
  return path.length === 0 && content.kind === "register";
}

/** May the values of this row end at different times? */
function endsInParts(row: Row): boolean {
  let [ends, registers] = [0, 0];
  for (const cell of row.cells.values()) {
    if (isEnd(cell) && cell.path.length > 0) return true;
    if (isEnd(cell)) ends++;
    else if (endsByItself(cell)) registers++;
  }
  return ends > 1 && registers > 0;
}

/** Returns null if no value in the row has an end. */
export function lifeOf(row: Row): Life | null {
  if (!hasKind(row, "expiry")) return null;
  const { ends, marks } = endsIn(row);
  const values = rowOf(row, (cell) => !isEnd(cell));
  const lastMs = ends.length === 0 ? NEVER : Math.max(...ends.map(({ atMs }) => atMs));
  const lasting = rowOf(values, ({ dot }) => !ends.some(({ covers }) => covers(dot)));
  const all = { values, endMs: lastMs === NEVER ? null : lastMs, lasting, ends, marks };
  if (marks.length > 0 || (ends.length > 1 && endsInParts(row)))
    return { ...all, ...timesOf(values, ends, row.copies?.values) };
  const untilMs = (dot: Dot): number => (ends.some(({ covers }) => covers(dot)) ? lastMs : NEVER);
  if (lastMs === NEVER || lasting.cells.size === values.cells.size)
    return { ...all, untilMs, phases: [{ untilMs: NEVER, row: values }] };
  const phases = [
    { untilMs: lastMs, row: values },
    { untilMs: NEVER, row: lasting },
  ];
  return { ...all, untilMs, phases };
}

/** What the record shows at a time. */
export function phaseAt({ phases, values }: Life, nowMs: number): Phase {
  return phases.find(({ untilMs }) => untilMs > nowMs) ?? { untilMs: Number.POSITIVE_INFINITY, row: values };
}

const NO_ENDS: readonly number[] = [];
const NEVER = Number.POSITIVE_INFINITY;

/** The times at which something in the row is over, the next one first. These include ends and marks that apply to no value any more:
 *  writes that didn't know of each other leave them. */
export function endsOf(row: Row): readonly number[] {
  if (!hasKind(row, "expiry")) return NO_ENDS;
  if (!endsInParts(row)) return lastEndOf(row);
  const life = lifeOf(row);
  if (!life) return NO_ENDS;
  const { values, phases, ends, marks } = life;
  const dots = [...values.cells.values()].map(({ dot }) => dot);
  const idle = [
    ...ends.filter(({ covers }) => !dots.some(covers)).map(({ atMs }) => atMs),
    ...marks.filter((mark) => !dots.some(mark.has)).map(({ sureMs }) => sureMs),
  ];
  const times = new Set([...phases.map(({ untilMs }) => untilMs), ...idle].filter(Number.isFinite));
  return [...times].sort((a, b) => a - b);
}

function lastEndOf({ cells }: Row): readonly number[] {
  let lastMs: number | null = null;
  for (const { content } of cells.values()) {
    if (content.kind !== "expiry") continue;
    if (content.atMs === null) return NO_ENDS;
    lastMs = Math.max(content.atMs, lastMs ?? 0);
  }
  return lastMs === null ? NO_ENDS : [lastMs];
}

/** The next time at which something in the row is over; null if nothing ends. */
export function firstEndOf(row: Row): number | null {
  return endsOf(row)[0] ?? null;
}

/** The row without its ends, and without old values that were certainly over when new ones were written. No clock is read, so the result
 *  is the same on all nodes. */
export function valuesOf(row: Row): Row {
  if (!hasKind(row, "expiry")) return row;
  if (!hasMark(row)) return rowOf(row, (cell) => !isEnd(cell));
  const life = lifeOf(row);
  if (!life) return row;
  const { values, marks, untilMs } = life;
  return rowOf(values, ({ dot }) => !marks.some((mark) => mark.has(dot) && untilMs(dot) <= mark.sureMs));
}

function rowOf(row: Row, stays: (cell: Cell) => boolean): Row {
  const { cells, stubs } = row;
  // Making a key for each of very many cells would take longer than all else here.
  const left = largeCells(row)
    ? new DotMap([...cells.values()].filter(stays))
    : new Map([...cells].filter(([, cell]) => stays(cell)));
  return left.size === 0 && stubs.size === 0 ? EMPTY_ROW : { cells: left, stubs };
}

function endsIn({ cells }: Row): Pick<Life, "ends" | "marks"> {
  const marks = new Map<DotKey, Mark>();
  for (const [key, cell] of cells) if (isEnd(cell) && cell.path.length === 1) marks.set(key, markFrom(cells, cell));
  const ends: End[] = [];
  for (const cell of cells.values())
    if (isEnd(cell) && cell.path.length === 0) ends.push(endFrom(cell, marks.get(dotKey(after(cell.dot)))));
  return { ends, marks: [...marks.values()] };
}

function after({ actor, seq }: Dot): Dot {
  return { actor, seq: seq + 1 };
}

/** Who had seen a dot had seen all earlier ones of its author: those of them that are live, or will be removed yet. */
function endFrom({ dot, content }: EndCell, mark: Mark | undefined): End {
  const seen = coverOf(content);
  const isOwn = ({ actor, seq }: Dot): boolean => dot.actor === actor && seq < dot.seq && seq >= dot.seq - content.own;
  const covers = (value: Dot): boolean => (seen(value) || isOwn(value)) && !mark?.has(value);
  return { dot, atMs: content.atMs ?? Number.POSITIVE_INFINITY, mark, covers };
}

function coverOf({ seen }: Pick<ExpiryContent, "seen">): (dot: Dot) => boolean {
  const upTo = new Map(seen.map(({ actor, seq }) => [actor, seq]));
  return ({ actor, seq }) => (upTo.get(actor) ?? 0) >= seq;
}

/** Joins the cells that one mark takes. */
function markFrom(cells: Row["cells"], first: EndCell): Mark {
  const parts: EndCell[] = [];
  for (let next: Cell | undefined = first; isEnd(next) && next.path.length === parts.length + 1; ) {
    parts.push(next);
    next = cells.get(dotKey(after(next.dot)));
  }
  const covers = parts.map(({ content }) => coverOf(content));
  const isMarked = (dot: Dot): boolean => covers.filter((isIn) => isIn(dot)).length % 2 === 1;
  return { dots: parts.map(({ dot }) => dot), sureMs: first.content.atMs ?? 0, has: isMarked };
}

/** When each value ends. Two ends count together, unless the one's writer had found values over that the other covers. */
function timesOf(
  values: Row,
  ends: readonly End[],
  copied: readonly CopiedValue[] = [],
): Pick<Life, "untilMs" | "phases"> {
  const covering = new Map<DotKey, readonly End[]>();
  const apart = new Map(ends.map((end) => [end, new Set<End>()]));
  for (const [key, { dot }] of values.cells) {
    const by = ends.filter(({ covers }) => covers(dot));
    if (by.length > 0) covering.set(key, by);
    for (const end of ends)
      if (end.mark?.has(dot))
        for (const other of by) {
          apart.get(end)?.add(other);
          apart.get(other)?.add(end);
        }
  }
  const latest = new Map(
    ends.map((end) => [end, Math.max(...ends.filter((one) => !apart.get(end)?.has(one)).map(({ atMs }) => atMs))]),
  );
  const until = new Map<DotKey, number>();
  for (const [key, by] of covering) {
    const isAlone = endsByItself(values.cells.get(key) as Cell);
    until.set(key, Math.max(...by.map((end) => (isAlone ? end.atMs : (latest.get(end) ?? end.atMs)))));
  }
  // The removal of one copy would count for all (I14), so the copies of a value end together.
  for (const { dots } of copied) {
    const keys = dots.map(dotKey).filter((key) => until.has(key));
    const lastMs = Math.max(...keys.map((key) => until.get(key) as number));
    for (const key of keys) until.set(key, lastMs);
  }
  const times = [...new Set(until.values())].filter(Number.isFinite).sort((a, b) => a - b);
  const phases = [...times, NEVER].map((toMs, i) => {
    return {
      untilMs: toMs,
      row: i === 0 ? values : rowOf(values, ({ dot }) => (until.get(dotKey(dot)) ?? NEVER) >= toMs),
    };
  });
  return { untilMs: (dot) => until.get(dotKey(dot)) ?? NEVER, phases };
}

/** Makes an end that covers these values, and `own` dots right before its own dot. */
export function endCell(atMs: number | null, covers: readonly Dot[], own: number): Add {
  return { path: [], content: { kind: "expiry", atMs, own, seen: seenOf(covers) } };
}

function seenOf(dots: readonly Dot[]): ExpiryContent["seen"] {
  const seen = new Map<ActorId, number>();
  for (const { actor, seq } of dots) seen.set(actor, Math.max(seq, seen.get(actor) ?? 0));
  return [...seen].map(([actor, seq]) => ({ actor, seq })).sort(compareSeen);
}

/** Marks the values that are over, but not those that go on. An end covers all earlier dots of an author. So if an author wrote both
 *  kinds in turn, each cell after the first takes some dots out of the mark again, or puts them back. Dots that the last cell can't
 *  express are in no mark. */
export function markCells(over: readonly Dot[], goOn: readonly Dot[], sureMs: number): Add[] {
  const sorted = [...over.map((dot) => ({ dot, isOver: true })), ...goOn.map((dot) => ({ dot, isOver: false }))];
  sorted.sort((a, b) => b.dot.seq - a.dot.seq);
  const parts: Dot[][] = [];
  const depths = new Map<ActorId, number>();
  for (const { dot, isOver } of sorted) {
    const depth = depths.get(dot.actor) ?? 0;
    if (isOver !== (depth % 2 === 0) || depth === MAX_DEPTH) continue;
    const part = parts[depth] ?? [];
    part.push(dot);
    parts[depth] = part;
    depths.set(dot.actor, depth + 1);
  }
  const atMs = Math.max(1, sureMs);
  return parts.map((dots, i) => {
    return { path: Array<string>(i + 1).fill(""), content: { kind: "expiry", atMs, own: 0, seen: seenOf(dots) } };
  });
}
