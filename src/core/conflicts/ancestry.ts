import type { Cell, Dot, DotKey, Entry, Stamp } from "../../../crdt/index.ts";
import { addedCells, compareDots, compareHlc, dotKey, samePath } from "../../../crdt/index.ts";

// Walks the causal history of values: from a value's dot to the entry that wrote it, to the dots that this entry removed, and to their
// entries. The caller reads the log: a walk returns the dots whose entries are missing, and the caller loads those and walks again.

/** The entry that wrote each dot; null if the entry was truncated from the log. */
export type Writes = ReadonlyMap<DotKey, Entry | null>;

export type Walked<T> = { readonly found: T } | { readonly wanted: readonly Dot[] };

/** How many of an entry's removed dots are followed. A write that replaces a map removes one dot for each field. */
const FOLLOWED_MAX = 256;
/** The maximum number of writes between siblings and their common ancestor. A higher limit costs more log reads. */
const GENERATIONS_MAX = 100;

export interface Ancestry {
  /** For each sibling, the values that its writer replaced at this path; null if the log was truncated there. */
  readonly replaced: ReadonlyMap<DotKey, readonly Dot[] | null>;
  /** The latest common ancestor of all siblings. */
  readonly base: Cell | null;
  /** Why there is no base: the path had no earlier value, the log was truncated, the siblings descend from several values, or the base is
   *  too many writes back. */
  readonly why: "nothing-before" | "log-cut" | "several" | "too-far" | null;
}

/** Finds the ancestors of the concurrent values at one path. */
export function ancestryOf(
  { path, cells }: { readonly path: readonly string[]; readonly cells: readonly Cell[] },
  writes: Writes,
): Walked<Ancestry> {
  const wanted = new Map<DotKey, Dot>();
  const starts = cells.filter((cell) => cell.path.length === path.length).map(({ dot }) => dot);
  const lineages = starts.map((dot): Lineage => ({ dot, ancestors: new Map(), front: [dot], isCut: false }));
  const replaced = new Map<DotKey, readonly Dot[] | null>();
  for (let generation = 0; generation < GENERATIONS_MAX; generation++) {
    for (const lineage of lineages) stepBack(lineage, path, writes, wanted);
    if (wanted.size > 0) return { wanted: [...wanted.values()] };
    if (generation === 0) {
      for (const { dot, ancestors, isCut } of lineages)
        replaced.set(dotKey(dot), isCut ? null : [...ancestors.values()].map((cell) => cell.dot));
      if (areOfOneWrite(starts, writes)) return { found: { replaced, base: null, why: "several" } };
    }
    const [first, ...others] = lineages;
    const common = [...(first?.ancestors.values() ?? [])].filter(({ dot }) =>
      others.every(({ ancestors }) => ancestors.has(dotKey(dot))),
    );
    const [base] = common;
    if (common.length > 1) return { found: { replaced, base: null, why: "several" } };
    if (base) return { found: { replaced, base, why: null } };
    if (lineages.every(({ front }) => front.length === 0)) {
      const why = lineages.some(({ isCut }) => isCut) ? "log-cut" : "nothing-before";
      return { found: { replaced, base: null, why } };
    }
  }
  return { found: { replaced, base: null, why: "too-far" } };
}

/** An undo restores several siblings in one write. They replace the resolution, but don't descend from it. */
function areOfOneWrite(dots: readonly Dot[], writes: Writes): boolean {
  const known = dots.flatMap((dot) => writes.get(dotKey(dot)) ?? []);
  return new Set(known.map(({ actor, first }) => dotKey({ actor, seq: first }))).size < known.length;
}

/** The ancestors of one sibling. `front` has the oldest found so far. */
interface Lineage {
  readonly dot: Dot;
  readonly ancestors: Map<DotKey, Cell>;
  front: readonly Dot[];
  isCut: boolean;
}

/** Advances a lineage from the values at its front to the values that they replaced at the same path. */
function stepBack(lineage: Lineage, path: readonly string[], writes: Writes, wanted: Map<DotKey, Dot>): void {
  const next: Dot[] = [];
  for (const dot of lineage.front) {
    const entry = lookUp(dot, writes, wanted);
    if (entry === undefined) continue;
    if (entry === null || entry.removes.length > FOLLOWED_MAX) {
      lineage.isCut = true;
      continue;
    }
    for (const removed of entry.removes) {
      const earlier = lookUp(removed, writes, wanted);
      if (earlier === null) lineage.isCut = true;
      const cell = earlier && cellOf(earlier, removed);
      // A record's expiry is stored as a cell next to its values, but is not a value.
      if (!cell || cell.content.kind === "expiry" || cell.content.kind === "tombstone" || !samePath(cell.path, path))
        continue;
      if (lineage.ancestors.has(dotKey(removed))) continue;
      lineage.ancestors.set(dotKey(removed), cell);
      next.push(removed);
    }
  }
  lineage.front = next;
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
  /** Why the list ends: there were no earlier writes, the log was truncated, or the limit was reached. */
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
