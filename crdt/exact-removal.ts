import { InputError } from "../src/kernel/assert.ts";
import type { ActorId } from "../src/kernel/ids.ts";
import { type Content, isOfCounter } from "./content.ts";
import { type CountRange, intersect, subtract, unite } from "./count-ranges.ts";
import { sumsKey } from "./counter.ts";
import { compareDots, type Dot, dotKey } from "./dot.ts";
import type { Add } from "./entry.ts";
import { clientsPartOf, clientsValueIn } from "./escrow/escrow-counter.ts";
import { foldAmong, isBefore, isSameName } from "./folds/fold.ts";
import { foldIntentsIn } from "./folds/fold-plan.ts";
import { planAtIntents } from "./folds/fold-removal.ts";
import { countersAmong, hasId, hidingIn, rangesIn, withoutHidden } from "./hidden-cells.ts";
import { compareHlc } from "./hlc.ts";
import { shownRangesOf } from "./live-counts.ts";
import {
  cellsMetBy,
  type Names,
  namedAmong,
  removesAllBelow,
  replacingOps,
  seenValueOf,
  stockKey,
  withDuplicatesIn,
} from "./names.ts";
import { withResetsOfHiddenSums } from "./orphan-resets.ts";
import { samePath, startsWith } from "./path.ts";
import { type Cell, findCells, idOf, type Row, type TombstoneCell } from "./row.ts";
import { EMPTY_TOMBSTONE, namesSomething, type TombstoneContent } from "./tombstone.ts";
import { type IdRange, idOfBytes, memberOf, type ValueId } from "./value-id.ts";
import type { BackOp, Op, Seen } from "./write.ts";

// Makes the removals of a write exact. The ordinary plan of a write removes dots. This file finds the dots of the
// values that a writer names by id, and adds the tombstones that tombstone.ts explains.

/** What one operation removes or replaces, besides the dots that its writer saw. */
export interface Naming {
  readonly op: Op;
  readonly names: Names;
  /** More ids that it removes. This node is known to have received their values. */
  readonly received?: readonly IdRange[] | undefined;
  /** What happens if the row doesn't have a value of `names`. `ignore`: the value is known to be removed already.
   *  `hide`: a tombstone hides the value if it arrives. `hide-lasting`: a lasting tombstone does. `refuse`: the write
   *  throws AbsentValues. `spare`: like `ignore`, but the write cancels only the counts that the row has, so that rules
   *  can validate it. */
  readonly absent: "ignore" | "hide" | "hide-lasting" | "refuse" | "spare";
}

/** A write names values that this node doesn't have, and can't leave a tombstone for them. */
export class AbsentValues extends InputError {
  override name = "AbsentValues";
  constructor() {
    super(
      "seen-not-here",
      "this edit removes or replaces values that have not reached this node: send the edit again when the nodes reach each other",
    );
  }
}

/** The most ids and ranges of absent values in the lasting tombstones of one row. */
export const ABSENT_MAX = 1_024;
/** The most other tombstones in one row. They pile up only while an owner is unreachable. */
export const TOMBSTONES_MAX = 128;

export interface Plan {
  readonly adds: readonly Add[];
  readonly removes: readonly Dot[];
}

export interface ExactWrite {
  readonly stored: Row;
  /** The row as readers see it now. */
  readonly shown: Row;
  readonly ops: readonly (Op | BackOp)[];
  readonly namings: readonly Naming[];
  readonly actor: ActorId;
}

/** Adds to `seen` the dots of the values that the operations name. A counter with bounds is removed whole, so whoever
 *  has seen one of its shares has seen all.
 *  @param all what the writer saw of the whole record, if the write sets a TTL */
export function seenByName({ stored, shown, ops, namings }: ExactWrite, seen: Seen, all?: Names): Seen {
  if (seen === "blind") return seen;
  const named = namings.flatMap(({ op, names, received = [] }) =>
    namedAmong(cellsMetBy(op, shown), { ...names, ids: [...names.ids, ...received] }, stored),
  );
  if (all) named.push(...namedAmong([...shown.cells.values()], all, stored));
  const dots = [...seen, ...named.map(({ dot }) => dot)];
  const removing = ops.filter(removesAllBelow);
  const shares = findCells(shown, "share").filter(({ path }) => removing.some((op) => startsWith(path, op.path)));
  if (shares.length === 0) return dots;
  const known = new Set(dots.map(dotKey));
  const counters = new Set(shares.filter(({ dot }) => known.has(dotKey(dot))).map(stockKey));
  return [...dots, ...shares.filter((share) => counters.has(stockKey(share))).map(({ dot }) => dot)];
}

/** Adds the tombstones that a plan needs. Throws AbsentValues and FoldedCounts.
 *  @param seen the result of `seenByName` */
export function withTombstones<T extends Plan>(write: ExactWrite, seen: Seen, plan: T): T {
  const exact = addTombstones(write, seen, plan);
  const adds = withResetsOfHiddenSums(write.stored, exact.adds);
  return adds === exact.adds ? exact : { ...exact, adds };
}

function addTombstones<T extends Plan>(write: ExactWrite, seen: Seen, plan: T): T {
  const { stored, ops, namings } = write;
  const writable = withoutHidden(stored);
  const known = seen === "blind" ? null : new Set(seen.map(dotKey));
  const removed = plan.removes
    .filter((dot) => known?.has(dotKey(dot)) ?? true)
    .flatMap((dot) => writable.cells.get(dotKey(dot)) ?? [])
    .filter(({ content }) => isOfCounter(content) || content.kind === "share");
  const tombstones = new Tombstones(write, plan);
  // An increment also removes the dot of its sum, so only the cells that a removal meets count as removed.
  for (const op of removed.length > 0 ? replacingOps(ops) : []) tombstones.addRemoved(op, removed, namings);
  for (const naming of namings) tombstones.addNamed(naming);
  for (const op of ops) if ("back" in op) tombstones.release(op);
  const named = tombstones.finish();
  const exact = { adds: [...plan.adds, ...named.adds], removes: [...plan.removes, ...named.removes] };
  const atIntents = planAtIntents(stored, replacingOps(ops), exact, write.actor);
  const adds = [...named.adds, ...atIntents.adds];
  const removes = [...named.removes, ...atIntents.removes];
  if (adds.length + removes.length === 0) return plan;
  // The response to a removal names the entry's last dot, and a later write may remove that dot. So it must not be a
  // tombstone in use.
  const last = plan.adds.length === 0 && adds.length > 0 ? [{ path: [], content: EMPTY_TOMBSTONE }] : [];
  return { ...plan, adds: [...plan.adds, ...adds, ...last], removes: [...plan.removes, ...removes].sort(compareDots) };
}

interface Draft {
  readonly path: readonly string[];
  readonly content: TombstoneContent;
}

/** The tombstones of one write. */
class Tombstones {
  readonly #write: ExactWrite;
  readonly #existing: readonly TombstoneCell[];
  readonly #drafts: Draft[] = [];
  readonly #replaced = new Set<TombstoneCell>();
  /** The counts to cancel until all owners have the write, by the JSON of their counter's path. */
  readonly #counts = new Map<string, CountRange[]>();
  /** The counts that need no tombstone. */
  readonly #settled: CountRange[];
  readonly #stocks = new Set<string>();

  constructor(write: ExactWrite, { adds }: Plan) {
    this.#write = write;
    this.#existing = hidingIn(write.stored).tombstones;
    // A reset that this write adds cancels its own counts.
    const resets = adds.filter(({ content }) => content.kind === "reset");
    this.#settled = resets.flatMap((add) => rangesIn({ ...add, dot: { actor: write.actor, seq: 0 } }));
  }

  /** Notes the counters among the removed cells that this operation meets. */
  addRemoved(op: Op, removed: readonly Cell[], namings: readonly Naming[]): void {
    const met = cellsMetBy(op, { cells: new Map(removed.map((cell) => [dotKey(cell.dot), cell])) });
    for (const cell of met) {
      if (cell.content.kind === "share") this.#addStock(cell, met, namings);
      else if (removesAllBelow(op) || cell.content.kind === "ranges") this.#cancel(cell.path, rangesIn(cell));
      // Only this run could continue its own sum, and it begins a new sum after this write.
      if (removesAllBelow(op) && cell.content.kind === "counter" && cell.dot.actor === this.#write.actor)
        this.#settled.push(...rangesIn(cell));
    }
  }

  #addStock(share: Cell, met: readonly Cell[], namings: readonly Naming[]): void {
    const key = stockKey(share);
    const id = idOf(share);
    if (this.#stocks.has(key)) return;
    this.#stocks.add(key);
    const cells = met.filter((cell) => cell.content.kind === "share" && stockKey(cell) === key);
    const named = seenValueOf(share, { stocks: namings.flatMap(({ names }) => names.stocks) });
    const stock = {
      value: named ?? clientsPartOf(cells).value,
      shares: cells.flatMap((cell) => amountIn(cell, cells)),
    };
    this.#drafts.push({ path: share.path, content: { ...EMPTY_TOMBSTONE, ids: [[id, id]], stock } });
  }

  #cancel(path: readonly string[], ranges: readonly CountRange[]): void {
    const at = JSON.stringify(path);
    this.#counts.set(at, [...(this.#counts.get(at) ?? []), ...ranges]);
  }

  /** Notes the named counts, and the named values that are absent. */
  addNamed({ op, names, absent }: Naming): void {
    const { shown, stored } = this.#write;
    if (names.ids.length + names.ranges.length === 0) return;
    const met = cellsMetBy(op, shown);
    const ranges = withDuplicatesIn(stored, names.ranges);
    const live: CountRange[] = [];
    for (const cells of countersAmong(met)) {
      const here = shownRangesOf(cells);
      const sums = new Set(here.map(sumsKey));
      live.push(...here);
      const named = ranges.filter((range) => sums.has(sumsKey(range)));
      this.#cancel((cells[0] as Cell).path, absent === "spare" ? intersect(named, here) : named);
    }
    if (absent === "ignore" || absent === "spare") return;
    const found = new Set(met.filter(hasId).map(idOf));
    const sums = new Set(live.map(sumsKey));
    const missing = {
      ids: names.ids.filter(([first, last]) => first !== last || !found.has(first)),
      ranges: [
        ...subtract(names.ranges, withDuplicatesIn(stored, live)),
        ...names.ranges.filter((range) => range.from === range.to && !sums.has(sumsKey(range))),
      ],
    };
    this.#addAbsent(op, { ...missing, stocks: names.stocks }, absent);
  }

  #addAbsent(op: Op, missing: Names, absent: Naming["absent"]): void {
    const { path } = op;
    const isOfElements = "slot" in op && (op.slot.op === "add" || op.slot.op === "remove");
    const elements = isOfElements ? [...new Set(op.slot.elements.map(idOfBytes))] : [];
    const covering = this.#existing
      .filter((tombstone) => tombstone.content.isLasting && startsWith(path, tombstone.path))
      .map(({ content }) => content)
      .filter((content) => content.elements.length === 0 || String(content.elements) === String(elements));
    const isHidden = memberOf(covering.flatMap((content) => content.ids));
    const ids = missing.ids.filter(([first, last]) => !isHidden(first) || !isHidden(last));
    const { ranges } = missing;
    if (ids.length + ranges.length === 0) return;
    if (absent === "refuse") throw new AbsentValues();
    const base = { ...EMPTY_TOMBSTONE, isLasting: absent === "hide-lasting" };
    for (const range of ids) {
      // The tombstone covers all counters with this id at the path and below.
      const places = new Map(
        missing.stocks.filter(({ id }) => id === range[0]).map(({ place, value }) => [place, value]),
      );
      const value = [...places.values()].reduce((sum, seen) => sum + seen, 0n);
      if (places.size > 0)
        this.#drafts.push({ path, content: { ...base, ids: [range], stock: { value, shares: [] } } });
    }
    const others = ids.filter(([first]) => !missing.stocks.some(({ id }) => id === first));
    this.#drafts.push({ path, content: { ...base, ids: others, elements, ranges: unite(ranges) } });
  }

  /** An undo brings sums back under their old names, so no tombstone may name them any longer. */
  release({ path, back }: BackOp): void {
    const sums = new Set(back.flatMap((content) => (content.kind === "past" ? content.runs.map(sumsKey) : [])));
    for (const tombstone of this.#existing) {
      const ranges = tombstone.content.ranges.filter((range) => !sums.has(sumsKey(range)));
      if (ranges.length === tombstone.content.ranges.length || !startsWith(path, tombstone.path)) continue;
      this.#replaced.add(tombstone);
      this.#drafts.push({ path: tombstone.path, content: { ...tombstone.content, ranges } });
    }
  }

  finish(): Plan {
    for (const [at, ranges] of this.#counts) this.#addCounts(JSON.parse(at) as string[], ranges);
    const adds = this.#drafts.filter(({ content }) => namesSomething(content));
    const sizeOf = ({ content }: Draft): number => (content.isLasting ? content.ids.length + content.ranges.length : 0);
    const total = (all: readonly Draft[]): number => all.reduce((sum, tombstone) => sum + sizeOf(tombstone), 0);
    if (total(adds) > 0 && total(adds) + total(this.#existing) > ABSENT_MAX) throw new AbsentValues();
    if (adds.length > 0) this.#makeRoom(adds.length + 1);
    return { adds, removes: [...this.#replaced].map(({ dot }) => dot) };
  }

  /** A counter that stays keeps one tombstone, however often parts of it are removed. */
  #addCounts(path: readonly string[], all: readonly CountRange[]): void {
    const settled = new Set(this.#settled.map(sumsKey));
    const ranges = [
      ...subtract(all, this.#settled),
      ...all.filter((range) => range.from === range.to && !settled.has(sumsKey(range))),
    ];
    if (ranges.length === 0) return;
    const { inUse, counters } = hidingIn(this.#write.stored);
    const fold = foldAmong(counters.find(({ cells }) => samePath((cells[0] as Cell).path, path))?.cells ?? []);
    for (const tombstone of inUse) {
      const { ids, isLasting } = tombstone.content;
      if (isLasting || ids.length > 0 || !samePath(tombstone.path, path)) continue;
      this.#replaced.add(tombstone);
      ranges.push(...tombstone.content.ranges.filter((range) => !isBefore(range, fold)));
    }
    this.#drafts.push({ path, content: { ...EMPTY_TOMBSTONE, ranges: unite(ranges) } });
  }

  /** Drops tombstones from the middle. An unreachable owner can know only the counters of the oldest ones, and the
   *  other owners may still continue those of the newest. Fold intents stay, and so do the tombstones of their
   *  folds, and awards. */
  #makeRoom(needed: number): void {
    const { inUse } = hidingIn(this.#write.stored);
    const intents = foldIntentsIn(this.#write.stored);
    const isOfIntent = ({ content: { seal: intent, ranges } }: TombstoneCell): boolean =>
      intent !== undefined || intents.some(({ fold }) => ranges.some((range) => isSameName(range, fold)));
    const idle = this.#existing
      .filter((tombstone) => !isOfIntent(tombstone) && !tombstone.content.award)
      .filter((tombstone) => !tombstone.content.isLasting && !inUse.has(tombstone) && !this.#replaced.has(tombstone))
      .sort((a, b) => compareHlc(a.stamp.hlc, b.stamp.hlc));
    const excess = Math.min(needed, idle.length + needed - TOMBSTONES_MAX);
    for (const tombstone of idle.slice(TOMBSTONES_MAX / 2, TOMBSTONES_MAX / 2 + Math.max(0, excess)))
      this.#replaced.add(tombstone);
  }
}

/** What clients have counted in a share, whatever it has given to other shares or got from them.
 *  @param cells the cells of its counter */
export function amountIn(cell: Cell, cells: readonly Cell[]): NonNullable<TombstoneContent["stock"]>["shares"] {
  const { dot, content } = cell;
  if (content.kind !== "share") return [];
  return [{ name: content.name ?? dot, version: content.version, amount: clientsValueIn(cell, cells) }];
}

/** Gives the values that a write adds the id that their writer has chosen. */
export function withId(adds: readonly Add[], id: ValueId): Add[] {
  return adds.map((add) => (STORES_ID.has(add.content.kind) ? { ...add, content: { ...add.content, id } } : add));
}

/** A counter with bounds gets its id from the operation that creates it. */
export const STORES_ID: ReadonlySet<Content["kind"]> = new Set(["register", "element", "flag", "reset"]);
