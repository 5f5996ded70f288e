import { type Dot, type DotKey, dotKey } from "../dot.ts";
import { withoutDuplicates } from "../duplicates/duplicates.ts";
import { addedCells, type Entry } from "../entry.ts";
import { amountIn } from "../exact-removal.ts";
import { hides } from "../hidden-cells.ts";
import { type Cell, findCells, hasKind, isTombstone, type Row, type TombstoneCell } from "../row.ts";
import type { RemovedStock } from "../tombstone.ts";
import { isMergedInto, type ShareContent } from "./escrow-share.ts";

// The delete of a counter with bounds wins over concurrent changes, because the counter is removed whole. This file
// finds what such a delete took: the sum of the newest known amounts of the counter's shares, minus the value that the
// remover saw.

/** What the delete of one counter has taken so far. */
export interface TakenStock {
  readonly tombstone: TombstoneCell;
  readonly path: readonly string[];
  /** The value that the remover saw. */
  readonly seen: bigint;
  /** The sum of all known changes that the remover had not seen. Sales are negative. */
  readonly amount: bigint;
  /** The shares whose changes have just become known. Empty if the deleting node had the changes, but its client had
   *  not seen them. */
  readonly changes: readonly TakenChange[];
}

export interface TakenChange {
  readonly share: Cell;
  /** True if the share's last write is a client's count. Otherwise its stamp may be that of a later transfer. */
  readonly isByClient: boolean;
}

type ShareCell = Cell & { readonly content: ShareContent };

interface ShareState {
  readonly version: number;
  readonly amount: bigint;
  /** Absent if the state is from the tombstone's list. */
  readonly cell?: ShareCell;
}

type States = ReadonlyMap<DotKey, ShareState>;

const NOTHING: readonly TakenStock[] = [];

/** The deletes that have taken more, or less, by this change of a row. A transfer between shares changes no amount, and
 *  neither does the collection of hidden cells.
 *  @param entry what changed the row; null for a snapshot or a repair */
export function takenBy(before: Row, after: Row, entry: Entry | null): readonly TakenStock[] {
  if (!hasKind(after, "tombstone")) return NOTHING;
  const tombstones = findCells(after, "tombstone").filter(isTombstone);
  if (!tombstones.some(({ content }) => content.stock)) return NOTHING;
  const old = sharesOf(before);
  const stored = sharesOf(after);
  // A share that was removed before it arrived is never stored, but its amount counts too.
  const dropped = (entry ? addedCells(entry) : []).filter(isShare).filter(({ dot }) => !after.cells.has(dotKey(dot)));
  return tombstones.flatMap((tombstone): TakenStock[] => {
    const { stock } = tombstone.content;
    if (!stock) return [];
    const isHidden = (share: Cell): boolean => hides(tombstone, share);
    const isNew = !before.cells.has(dotKey(tombstone.dot));
    const shares = [...dropped, ...old, ...stored].filter(isHidden);
    const was = newestStates(stock, isNew ? [] : old.filter(isHidden));
    const is = newestStates(stock, shares);
    const changed = [...is].flatMap(([name, { amount, cell }]) => {
      if (!cell) return [];
      const { version, amount: earlier } = was.get(name) ?? { version: 0, amount: 0n };
      // Counts that cancel each other out are reported too.
      const seenVersion = repeatedStockIn(cell, stock) === null ? version : Math.max(version, 1);
      const isCounted = after.cells.has(dotKey(cell.dot)) && hasCountAfter(cell.content, seenVersion);
      return isCounted || amount !== earlier ? [{ cell, isCounted }] : [];
    });
    const amount = amountOf(stock, is);
    if (amount === (isNew ? 0n : amountOf(stock, was)) && !changed.some(({ isCounted }) => isCounted)) return [];
    const changes = changed.map(({ cell }) => ({
      share: cell,
      isByClient: cell.content.counted === cell.content.version,
    }));
    return [{ tombstone, path: (shares[0] ?? tombstone).path, seen: stock.value, amount, changes }];
  });
}

function isShare(cell: Cell): cell is ShareCell {
  return cell.content.kind === "share";
}

/** The shares of a row, also the hidden ones. Duplicates of retried requests don't count in their amounts. */
function sharesOf(row: Row): ShareCell[] {
  return findCells(withoutDuplicates(row), "share").filter(isShare);
}

function hasCountAfter({ counted, uncounted }: ShareContent, version: number): boolean {
  return counted > version && !uncounted?.versions.includes(counted);
}

/** The newest state of each share, by its name. Of two cells with the same version, the later one in `cells`
 *  applies. */
function newestStates(stock: RemovedStock, cells: readonly ShareCell[]): States {
  const states = new Map<DotKey, ShareState>();
  const merging = cells.map(({ content }) => content).filter(({ merged }) => merged);
  const note = (name: Dot, state: ShareState): void => {
    // The amount of a merged share is part of another share's amount.
    if (merging.some((into) => isMergedInto(name, into))) return;
    if (state.version >= (states.get(dotKey(name))?.version ?? 0)) states.set(dotKey(name), state);
  };
  for (const cell of cells) {
    const initial = repeatedStockIn(cell, stock);
    for (const { name, version, amount } of amountIn(cell, initial === null ? cells : [cell]))
      note(name, { version, amount: amount - (initial ?? 0n), cell });
  }
  for (const { name, ...state } of stock.shares) note(name, state);
  return states;
}

/** The initial stock of a duplicate of the counter's creation that the remover had not seen; null for other shares. */
function repeatedStockIn({ dot, content }: ShareCell, { shares }: RemovedStock): bigint | null {
  if (!content.unopened || shares.length === 0) return null;
  return shares.some(({ name }) => dotKey(name) === dotKey(content.name ?? dot)) ? null : content.unopened.value;
}

/** Zero as long as no share is known: the delete has arrived before its counter. */
function amountOf({ value }: RemovedStock, states: States): bigint {
  return states.size === 0 ? 0n : [...states.values()].reduce((sum, { amount }) => sum + amount, -value);
}
