import type { ActorId } from "../../src/kernel/ids.ts";
import type { ExpiryContent } from "../content.ts";
import { compareSeen } from "../content.ts";
import type { Dot, DotKey } from "../dot.ts";
import { dotKey } from "../dot.ts";
import type { Add } from "../entry.ts";
import { MAX_DEPTH } from "../path.ts";
import type { Cell, DuplicatedValue, Row } from "../row.ts";
import { filterRow, hasKind } from "../row.ts";
import { NEVER, type Phases } from "../ttl/phases.ts";

// Reads the TTLs that were stored below feature level 6 (../ttl.ts has the current rules). This code is frozen,
// and must stay as long as such a TTL can run: up to ten years. Its callers first remove changes of the TTL from the row.
//
// Here, a record's expiry ("end" in identifiers) is a cell of its row like any other: one dot, which a later
// write replaces. It is a delayed removal, and covers only the values that its writer had seen or wrote, so concurrent
// values stay. If there are concurrent expiries, the latest applies to all values that any of them covers. Operations
// need that: an increment or an edit replaces the dot that a concurrent write has extended, and carries its content on.
// A register at the key itself doesn't depend on its siblings, so it expires with the latest of the expiries that cover
// it.
//
// An expired record may be written again before its old values can be removed. The old values then stay, hidden by
// their own expiry, and the write puts them in an expired set. An expiry doesn't apply to the values in the expired set
// right after it. Nor does it extend old values because another expiry covers them together with new values: old and
// new values each expire at their own time. An expired set is stored as an expiry with a path.

export interface DotLife extends Phases {
  /** The latest expiry in ms of wall-clock time. Null: the record never expires, because a later write said so. */
  readonly endMs: number | null;
  /** The values that outlast all expiries, because no writer of an expiry had seen them. */
  readonly lasting: Row;
  readonly ends: readonly End[];
  /** The expired sets. */
  readonly marks: readonly ExpiredSet[];
}

export interface End {
  readonly dot: Dot;
  /** Milliseconds of wall-clock time. Infinity: the values never expire, even if a concurrent write sets an expiry. */
  readonly atMs: number;
  readonly mark: ExpiredSet | undefined;
  readonly covers: (dot: Dot) => boolean;
}

/** The values that had already expired when a write added new values. */
export interface ExpiredSet {
  readonly dots: readonly Dot[];
  /** When the set was written, the time was certainly this or later. */
  readonly sureMs: number;
  readonly has: (dot: Dot) => boolean;
}

type EndCell = Cell & { readonly content: ExpiryContent };

function isEnd(cell: Cell | undefined): cell is EndCell {
  return cell?.content.kind === "expiry";
}

/** Nearly all rows have no expiry, and most of the others have no expired set. This scan is cheap compared with other
 *  work on a row. */
function hasExpiredSet(row: Row): boolean {
  for (const cell of row.cells.values()) if (isEnd(cell) && cell.path.length > 0) return true;
  return false;
}

function endsByItself({ path, content }: Cell): boolean {
  return path.length === 0 && content.kind === "register";
}

/** May the values of this row expire at different times? */
function endsInParts(row: Row): boolean {
  let ends = 0;
  let registers = 0;
  for (const cell of row.cells.values()) {
    if (isEnd(cell) && cell.path.length > 0) return true;
    if (isEnd(cell)) ends++;
    else if (endsByItself(cell)) registers++;
  }
  return ends > 1 && registers > 0;
}

/** Returns null if no value in the row has an expiry. */
export function lifeByDots(row: Row): DotLife | null {
  if (!hasKind(row, "expiry")) return null;
  const { ends, marks: expiredSets } = endsIn(row);
  const values = filterRow(row, (cell) => !isEnd(cell) && cell.content.kind !== "tombstone");
  const lastMs = ends.length === 0 ? NEVER : Math.max(...ends.map(({ atMs }) => atMs));
  const lasting = filterRow(values, ({ dot }) => !ends.some(({ covers }) => covers(dot)));
  const all = { values, endMs: lastMs === NEVER ? null : lastMs, lasting, ends, marks: expiredSets };
  if (expiredSets.length > 0 || (ends.length > 1 && endsInParts(row)))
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

const NO_ENDS: readonly number[] = [];

/** The times at which something in the row expires, earliest first. These include expiries and expired sets that no
 *  longer apply to any value, which concurrent writes leave behind. */
export function endsByDots(row: Row): readonly number[] {
  if (!hasKind(row, "expiry")) return NO_ENDS;
  if (!endsInParts(row)) return lastEndOf(row);
  const lifetime = lifeByDots(row);
  if (!lifetime) return NO_ENDS;
  const { values, phases, ends, marks: expiredSets } = lifetime;
  const dots = [...values.cells.values()].map(({ dot }) => dot);
  const idle = [
    ...ends.filter(({ covers }) => !dots.some(covers)).map(({ atMs }) => atMs),
    ...expiredSets.filter((expiredSet) => !dots.some(expiredSet.has)).map(({ sureMs }) => sureMs),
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

/** The row without its expiries, and without old values that had certainly expired when new values were written. No
 *  clock is read, so the result is the same on all nodes. */
export function valuesByDots(row: Row): Row {
  if (!hasKind(row, "expiry")) return row;
  if (!hasExpiredSet(row)) return filterRow(row, (cell) => !isEnd(cell));
  const lifetime = lifeByDots(row);
  if (!lifetime) return row;
  const { values, marks: expiredSets, untilMs } = lifetime;
  return filterRow(
    values,
    ({ dot }) => !expiredSets.some((expiredSet) => expiredSet.has(dot) && untilMs(dot) <= expiredSet.sureMs),
  );
}

function endsIn({ cells }: Row): Pick<DotLife, "ends" | "marks"> {
  const expiredSets = new Map<DotKey, ExpiredSet>();
  for (const [key, cell] of cells)
    if (isEnd(cell) && cell.path.length === 1) expiredSets.set(key, expiredSetFrom(cells, cell));
  const ends: End[] = [];
  for (const cell of cells.values())
    if (isEnd(cell) && cell.path.length === 0) ends.push(endFrom(cell, expiredSets.get(dotKey(after(cell.dot)))));
  return { ends, marks: [...expiredSets.values()] };
}

function after({ actor, seq }: Dot): Dot {
  return { actor, seq: seq + 1 };
}

/** A writer that had seen a dot had also seen all earlier dots of the same actor that are live or still to be
 *  removed. */
function endFrom({ dot, content }: EndCell, expiredSet: ExpiredSet | undefined): End {
  const seen = coverOf(content);
  const isOwn = ({ actor, seq }: Dot): boolean => dot.actor === actor && seq < dot.seq && seq >= dot.seq - content.own;
  const covers = (value: Dot): boolean => (seen(value) || isOwn(value)) && !expiredSet?.has(value);
  return { dot, atMs: content.atMs ?? Number.POSITIVE_INFINITY, mark: expiredSet, covers };
}

function coverOf({ seen }: Pick<ExpiryContent, "seen">): (dot: Dot) => boolean {
  const upTo = new Map(seen.map(({ actor, seq }) => [actor, seq]));
  return ({ actor, seq }) => (upTo.get(actor) ?? 0) >= seq;
}

/** Builds one expired set from the consecutive cells that store it. */
function expiredSetFrom(cells: Row["cells"], first: EndCell): ExpiredSet {
  const parts: EndCell[] = [];
  for (let next: Cell | undefined = first; isEnd(next) && next.path.length === parts.length + 1;) {
    parts.push(next);
    next = cells.get(dotKey(after(next.dot)));
  }
  const covers = parts.map(({ content }) => coverOf(content));
  const isInExpiredSet = (dot: Dot): boolean => covers.filter((isIn) => isIn(dot)).length % 2 === 1;
  return { dots: parts.map(({ dot }) => dot), sureMs: first.content.atMs ?? 0, has: isInExpiredSet };
}

/** When each value expires. Two expiries are combined, unless the writer of one had put values that the other covers in
 *  its expired set. */
function timesOf(
  values: Row,
  ends: readonly End[],
  duplicated: readonly DuplicatedValue[] = [],
): Pick<DotLife, "untilMs" | "phases"> {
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
    ends.map((end) => [end, Math.max(...ends.filter((other) => !apart.get(end)?.has(other)).map(({ atMs }) => atMs))]),
  );
  const until = new Map<DotKey, number>();
  for (const [key, by] of covering) {
    const isAlone = endsByItself(values.cells.get(key) as Cell);
    until.set(key, Math.max(...by.map((end) => (isAlone ? end.atMs : (latest.get(end) ?? end.atMs)))));
  }
  // The removal of one duplicate would apply to all (I14), so the duplicates of a value expire together.
  for (const { dots } of duplicated) {
    const keys = dots.map(dotKey).filter((key) => until.has(key));
    const lastMs = Math.max(...keys.map((key) => until.get(key) as number));
    for (const key of keys) until.set(key, lastMs);
  }
  const times = [...new Set(until.values())].filter(Number.isFinite).sort((a, b) => a - b);
  const phases = [...times, NEVER].map((toMs, i) => {
    return {
      untilMs: toMs,
      row: i === 0 ? values : filterRow(values, ({ dot }) => (until.get(dotKey(dot)) ?? NEVER) >= toMs),
    };
  });
  return { untilMs: (dot) => until.get(dotKey(dot)) ?? NEVER, phases };
}

/** Makes an expiry that covers these values, and `own` dots right before its own dot. */
export function endCell(atMs: number | null, covers: readonly Dot[], own: number): Add {
  return { path: [], content: { kind: "expiry", atMs, own, seen: seenOf(covers) } };
}

function seenOf(dots: readonly Dot[]): ExpiryContent["seen"] {
  const seen = new Map<ActorId, number>();
  for (const { actor, seq } of dots) seen.set(actor, Math.max(seq, seen.get(actor) ?? 0));
  return [...seen].map(([actor, seq]) => ({ actor, seq })).sort(compareSeen);
}

/** The cells of an expired set that has the expired values, but not the values that stay. An expiry covers all earlier
 *  dots of an actor. So if an actor wrote both kinds alternately, each cell after the first takes some dots out of the
 *  expired set again, or puts them back. Dots that the last cell can't express are in no expired set. */
export function expiredSetCells(expired: readonly Dot[], kept: readonly Dot[], sureMs: number): Add[] {
  const sorted = [...expired.map((dot) => ({ dot, isOver: true })), ...kept.map((dot) => ({ dot, isOver: false }))];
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
