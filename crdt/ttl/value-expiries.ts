import type { Summarizer } from "../blocks.ts";
import type { ExpiryContent, TtlScope } from "../content.ts";
import { type Dot, type DotKey, dotKey } from "../dot.ts";
import { type Cell, largeCells, type Row } from "../row.ts";
import type { ValueId } from "../value-id.ts";
import { isValue, joinLifetimes, type Lifetime, storedLifetimesOf, writtenMsOf } from "./lifetime.ts";
import { NEVER } from "./phases.ts";

// Computes when each value of a row expires, by rule 2 of ttl.ts.

/** A change of the TTL. */
export type TtlChange = Cell & { readonly content: ExpiryContent & { readonly scope: TtlScope } };

export function isTtlChange(cell: Pick<Cell, "content">): cell is TtlChange {
  return cell.content.kind === "expiry" && cell.content.scope !== undefined;
}

export function endOfChange({ content }: TtlChange): number {
  return content.atMs ?? NEVER;
}

/** When a value expires that was written after the end of this change: as if the change had been made right after it. */
export function lateEndOf(change: TtlChange, writtenMs: number): number {
  return writtenMs + Math.max(1, endOfChange(change) - change.stamp.hlc.ms);
}

/** When a value with these lifetimes expires. */
export function lastEndOf(lifetimes: readonly Lifetime[]): number {
  return lifetimes.reduce((last, { endMs }) => Math.max(last, endMs), 0);
}

export class ValueExpiries {
  /** By lifetime. */
  readonly #changes = new Map<ValueId, TtlChange[]>();
  readonly #byDots: ((dot: Dot) => number) | undefined;
  /** The common expiry of the duplicates of a value, by their dots. */
  readonly #ofDuplicates = new Map<DotKey, number>();

  /** @param byDots the expiry of a value that was stored below feature level 6 */
  constructor(row: Row, changes: readonly TtlChange[], byDots?: (dot: Dot) => number) {
    this.#byDots = byDots;
    for (const change of changes)
      for (const id of change.content.scope.lifetimes)
        this.#changes.set(id, [...(this.#changes.get(id) ?? []), change]);
    for (const { dots } of row.copies?.values ?? [])
      this.#joinDuplicates(dots.flatMap((dot) => row.cells.get(dotKey(dot)) ?? []));
  }

  /** The duplicates of a value expire together, and a change of the TTL of one duplicate applies to all (I14). */
  #joinDuplicates(duplicates: readonly Cell[]): void {
    if (duplicates.length < 2) return;
    const isChanged = (value: Cell): boolean =>
      storedLifetimesOf(value).some(({ id }) => this.#changedEnd(id, writtenMsOf(value)) !== undefined);
    const deciding = duplicates.some(isChanged) ? duplicates.filter(isChanged) : duplicates;
    const endMs = lastEndOf(deciding.flatMap((value) => this.lifetimesOf(value)));
    for (const { dot } of duplicates) this.#ofDuplicates.set(dotKey(dot), endMs);
  }

  /** The end of the latest change of this lifetime, among those that end after the value was written. */
  #changedEnd(id: ValueId, writtenMs: number): number | undefined {
    let endMs: number | undefined;
    for (const change of this.#changes.get(id) ?? [])
      if (writtenMs < change.content.scope.writtenBeforeMs) endMs = Math.max(endOfChange(change), endMs ?? 0);
    return endMs;
  }

  /** The latest possible expiry of a value that was written after the ends of all changes of this lifetime. */
  #lateEnd(id: ValueId, writtenMs: number): number {
    const changes = this.#changes.get(id);
    return changes ? Math.max(...changes.map((change) => lateEndOf(change, writtenMs))) : NEVER;
  }

  /** The expiry that a cell from below feature level 6 gives to this value. That cell is no older than the value, so a
   *  change that had ended before the value was written doesn't shorten it. */
  endByDots(value: Cell): number | undefined {
    const endMs = value.stamp.expiries ? undefined : this.#byDots?.(value.dot);
    return endMs === NEVER ? undefined : endMs;
  }

  /** The lifetimes of a value, each with the value's current expiry in that lifetime. */
  lifetimesOf(value: Cell): Lifetime[] {
    const common = this.#ofDuplicates.size > 0 ? this.#ofDuplicates.get(dotKey(value.dot)) : undefined;
    const byDots = this.endByDots(value);
    const writtenMs = writtenMsOf(value);
    return storedLifetimesOf(value).map(({ id, endMs }) => ({
      id,
      endMs: common ?? this.#changedEnd(id, writtenMs) ?? byDots ?? Math.min(endMs, this.#lateEnd(id, writtenMs)),
    }));
  }

  endOf(value: Cell): number {
    return lastEndOf(this.lifetimesOf(value));
  }

  /** True if the value's expiry is counted from its own write. A stamp with another time would change that expiry. */
  isLate(value: Cell): boolean {
    if (this.endByDots(value) !== undefined) return false;
    const writtenMs = writtenMsOf(value);
    return storedLifetimesOf(value).some(
      ({ id, endMs }) => this.#changedEnd(id, writtenMs) === undefined && this.#lateEnd(id, writtenMs) < endMs,
    );
  }

  /** The results of `lifetimesOf` for all values of a row, perhaps without repetitions. In a large row, this mostly
   *  costs as much as the row has blocks. */
  lifetimesOfAll(row: Row): Lifetime[][] {
    const groups = this.#byDots || this.#ofDuplicates.size > 0 ? undefined : largeCells(row)?.each(groupsIn).flat();
    const shared = groups?.map((group) => this.#sharedBy(group));
    if (shared?.every((lifetimes) => lifetimes !== null)) return shared;
    const all: Lifetime[][] = [];
    for (const cell of row.cells.values()) if (isValue(cell)) all.push(this.lifetimesOf(cell));
    return all;
  }

  /** The lifetimes of a row's values, each with the latest expiry among its values. */
  lifetimesIn(row: Row): Lifetime[] {
    return joinLifetimes(this.lifetimesOfAll(row).flat());
  }

  /** Null if the values of the group may expire at different times. */
  #sharedBy({ latest, earliestEnds, firstWrittenMs, lastWrittenMs }: Group): Lifetime[] | null {
    const shared: Lifetime[] = [];
    for (const [at, { id, endMs }] of latest.entries()) {
      const changed = this.#changedEnd(id, lastWrittenMs);
      if (changed !== this.#changedEnd(id, firstWrittenMs)) return null;
      if (changed === undefined && (earliestEnds[at] !== endMs || this.#lateEnd(id, firstWrittenMs) < endMs))
        return null;
      shared.push({ id, endMs: changed ?? endMs });
    }
    return shared;
  }
}

/** The values of a block that have the same lifetimes, and the range of their stored expiries and of their times. */
interface Group {
  readonly latest: readonly Lifetime[];
  readonly earliestEnds: readonly number[];
  readonly firstWrittenMs: number;
  readonly lastWrittenMs: number;
}

const groupsIn: Summarizer<Cell, readonly Group[]> = (cells) => {
  const groups = new Map<string, Group>();
  let previous: Cell | undefined;
  for (const cell of cells) {
    // Only a register has more to say than its stamp.
    if (!isValue(cell) || (cell.stamp === previous?.stamp && cell.content.kind !== "register")) continue;
    previous = cell.content.kind === "register" ? undefined : cell;
    const lifetimes = storedLifetimesOf(cell);
    const ends = lifetimes.map(({ endMs }) => endMs);
    const writtenMs = writtenMsOf(cell);
    const name = lifetimes.map(({ id }) => id).join();
    const group = groups.get(name);
    groups.set(name, {
      latest: lifetimes.map(({ id, endMs }, at) => ({ id, endMs: Math.max(endMs, group?.latest[at]?.endMs ?? 0) })),
      earliestEnds: ends.map((endMs, at) => Math.min(endMs, group?.earliestEnds[at] ?? NEVER)),
      firstWrittenMs: Math.min(writtenMs, group?.firstWrittenMs ?? NEVER),
      lastWrittenMs: Math.max(writtenMs, group?.lastWrittenMs ?? 0),
    });
  }
  return [...groups.values()];
};
