import type { Cell, Dot, DotKey, Entry, Stamp } from "../../../crdt/index.ts";
import { addedCells, compareDots, compareHlc, dotKey, samePath } from "../../../crdt/index.ts";

// Walks the causal history of values: from a value's dot to the entry that wrote it, to the dots that this entry removed, and to their
// entries. The caller reads the log. A walk returns the entries that it lacks, and the caller repeats it once they are there.

/** The entry that wrote each dot; null if the log was cut there. */
export type Writes = ReadonlyMap<DotKey, Entry | null>;

export type Walked<T> = { readonly found: T } | { readonly wanted: readonly Dot[] };

/** Of the dots that one entry removed. A write over a map removes one for each of its fields. */
const FOLLOWED_MAX = 256;
/** Writes between two siblings and what both come from. More cost more of the log's reads. */
const GENERATIONS_MAX = 100;

export interface Ancestry {
  /** For each sibling, the values that its writer replaced at this place; null if the log was cut there. */
  readonly replaced: ReadonlyMap<DotKey, readonly Dot[] | null>;
  /** The last value that all siblings come from. */
  readonly base: Cell | null;
  /** Why there is no base: no value stood there before, the log was cut, the siblings come from several values, or the base is too many
   *  writes back. */
  readonly why: "nothing-before" | "log-cut" | "several" | "too-far" | null;
}

/** Finds the values before those that stand side by side at one place. */
export function ancestryOf(
  { path, cells }: { readonly path: readonly string[]; readonly cells: readonly Cell[] },
  writes: Writes,
): Walked<Ancestry> {
  const wanted = new Map<DotKey, Dot>();
  const starts = cells.filter((cell) => cell.path.length === path.length).map(({ dot }) => dot);
  const lines = starts.map((dot): Line => ({ dot, ancestors: new Map(), front: [dot], isCut: false }));
  const replaced = new Map<DotKey, readonly Dot[] | null>();
  for (let generation = 0; generation < GENERATIONS_MAX; generation++) {
    for (const line of lines) stepBack(line, path, writes, wanted);
    if (wanted.size > 0) return { wanted: [...wanted.values()] };
    if (generation === 0) {
      for (const { dot, ancestors, isCut } of lines)
        replaced.set(dotKey(dot), isCut ? null : [...ancestors.values()].map((cell) => cell.dot));
      if (areOfOneWrite(starts, writes)) return { found: { replaced, base: null, why: "several" } };
    }
    const [first, ...others] = lines;
    const common = [...(first?.ancestors.values() ?? [])].filter(({ dot }) =>
      others.every(({ ancestors }) => ancestors.has(dotKey(dot))),
    );
    const [base] = common;
    if (common.length > 1) return { found: { replaced, base: null, why: "several" } };
    if (base) return { found: { replaced, base, why: null } };
    if (lines.every(({ front }) => front.length === 0)) {
      const why = lines.some(({ isCut }) => isCut) ? "log-cut" : "nothing-before";
      return { found: { replaced, base: null, why } };
    }
  }
  return { found: { replaced, base: null, why: "too-far" } };
}

/** An undo brings several back at once, in place of what had settled them: they don't come from that. */
function areOfOneWrite(dots: readonly Dot[], writes: Writes): boolean {
  const known = dots.flatMap((dot) => writes.get(dotKey(dot)) ?? []);
  return new Set(known.map(({ actor, first }) => dotKey({ actor, seq: first }))).size < known.length;
}

/** From one sibling back. */
interface Line {
  readonly dot: Dot;
  readonly ancestors: Map<DotKey, Cell>;
  front: readonly Dot[];
  isCut: boolean;
}

/** Goes from the values at the front of a line to those that they replaced at the same place. */
function stepBack(line: Line, path: readonly string[], writes: Writes, wanted: Map<DotKey, Dot>): void {
  const next: Dot[] = [];
  for (const dot of line.front) {
    const entry = lookUp(dot, writes, wanted);
    if (entry === undefined) continue;
    if (entry === null || entry.removes.length > FOLLOWED_MAX) {
      line.isCut = true;
      continue;
    }
    for (const removed of entry.removes) {
      const earlier = lookUp(removed, writes, wanted);
      if (earlier === null) line.isCut = true;
      const cell = earlier && cellOf(earlier, removed);
      // When a record ends stands beside its values, and is none.
      if (!cell || cell.content.kind === "expiry" || !samePath(cell.path, path)) continue;
      if (line.ancestors.has(dotKey(removed))) continue;
      line.ancestors.set(dotKey(removed), cell);
      next.push(removed);
    }
  }
  line.front = next;
}

function lookUp(dot: Dot, writes: Writes, wanted: Map<DotKey, Dot>): Entry | null | undefined {
  const entry = writes.get(dotKey(dot));
  if (entry === undefined) wanted.set(dotKey(dot), dot);
  return entry;
}

function cellOf(entry: Entry, dot: Dot): Cell | undefined {
  return addedCells(entry)[dot.seq - entry.first];
}

export interface History {
  /** The newest entry comes first. */
  readonly entries: readonly Entry[];
  /** Why the list ends: there was nothing before, the log was cut, or the limit was reached. */
  readonly end: "beginning" | "log-cut" | "limit";
}

/** Lists the writes that led to the live values, and the writes before them. It follows what each write replaced.
 *  @param known entries that left no live value, such as a deletion */
export function historyOf(
  live: readonly Pick<Cell, "dot" | "stamp">[],
  known: readonly Entry[],
  writes: Writes,
  limit: number,
): Walked<History> {
  const wanted = new Map<DotKey, Dot>();
  const newestFirst = [...live].sort((a, b) => compareStamps(b.stamp, a.stamp)).slice(0, limit);
  let isCut = false;
  const open = new Map<DotKey, Entry>();
  const seen = new Set<DotKey>();
  const add = (entry: Entry): void => {
    const name = dotKey({ actor: entry.actor, seq: entry.first });
    if (seen.has(name)) return;
    seen.add(name);
    open.set(name, entry);
  };
  const follow = (dots: readonly Dot[]): void => {
    if (dots.length > FOLLOWED_MAX) isCut = true;
    for (const dot of dots.slice(-FOLLOWED_MAX)) {
      const entry = lookUp(dot, writes, wanted);
      if (entry) add(entry);
      else if (entry === null) isCut = true;
    }
  };
  for (const entry of known) add(entry);
  follow(newestFirst.map(({ dot }) => dot));
  const entries: Entry[] = [];
  while (wanted.size === 0 && open.size > 0 && entries.length < limit) {
    const next = [...open.values()].reduce((a, b) => (isLater(b, a) ? b : a));
    open.delete(dotKey({ actor: next.actor, seq: next.first }));
    entries.push(next);
    follow(next.removes);
  }
  if (wanted.size > 0) return { wanted: [...wanted.values()] };
  const isAll = open.size === 0 && live.length <= limit;
  return { found: { entries, end: isAll ? (isCut ? "log-cut" : "beginning") : "limit" } };
}

function compareStamps(a: Stamp, b: Stamp): number {
  return compareHlc(a.hlc, b.hlc);
}

function isLater(a: Entry, b: Entry): boolean {
  const order = compareStamps(a.stamp, b.stamp);
  return (order || compareDots({ actor: a.actor, seq: a.first }, { actor: b.actor, seq: b.first })) > 0;
}
