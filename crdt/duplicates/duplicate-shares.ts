import { InputError } from "../../src/kernel/assert.ts";
import type { Reader, Writer } from "../../src/kernel/bytes.ts";
import { parseActorId } from "../../src/kernel/ids.ts";
import type { Dot, DotKey } from "../dot.ts";
import { compareDots, dotKey } from "../dot.ts";
import type { Add } from "../entry.ts";
import {
  type Amounts,
  isMergedInto,
  netGiven,
  readAmounts,
  type ShareContent,
  type Uncounted,
  waitingFor,
  writeAmounts,
} from "../escrow/escrow-share.ts";
import { isLaterState } from "../escrow/escrow-state.ts";
import type { Cell, DuplicatedChange, Row, ShareChange } from "../row.ts";

// Duplicates in counters with bounds, where each node has applied the request to its own shares. duplicates.ts has the
// rules. The duplicates that don't count are excluded wherever shares are read or checked. None counts if a delete has
// removed a share of any of them. One in a merged share always counts, because it can no longer be excluded
// (escrow-merge.ts).
//
// The stored shares don't change, because an amount that was excluded once stays excluded. So a node whose duplicate
// doesn't count can reuse what that duplicate took, and can't use what it added. Duplicates are usually equal. But if
// one node kept the amount of a hold and another node returned it, the amount counts as kept. If a node has already
// spent a duplicate that doesn't count, the one that counts pays for it (escrow-debts.ts).

/** The versions of a share fall into epochs of this length. The share's amounts already account for the duplicates of
 *  earlier epochs (duplicate-rewrites.ts). */
export const EPOCH_VERSIONS: number = 2 ** 40;

const NO_AMOUNTS: Amounts = { value: 0n, down: 0n, up: 0n };

const NONE: readonly Amounts[] = [];

const nameOf = ({ dot, content }: ShareCell): Dot => content.name ?? dot;

type ShareCell = Cell & { readonly content: ShareContent };

/** Each share in its latest state. */
function sharesOf({ cells }: Pick<Row, "cells">): Map<DotKey, ShareContent> {
  const latest = new Map<DotKey, ShareCell>();
  for (const cell of cells.values()) {
    if (!isShare(cell)) continue;
    const name = dotKey(nameOf(cell));
    const known = latest.get(name);
    if (!known || isLaterState(cell, known)) latest.set(name, cell);
  }
  return new Map([...latest].map(([name, { content }]) => [name, content]));
}

function isShare(cell: Cell): cell is ShareCell {
  return cell.content.kind === "share";
}

/** What a write adds to each share among its adds, in their order. Amounts that a share takes over from other shares
 *  are not included. */
export function sharedBy(row: Row, adds: readonly Add[]): readonly Amounts[] {
  if (!adds.some(({ content }) => content.kind === "share")) return NONE;
  const shares = sharesOf(row);
  return adds.flatMap(({ content }) => {
    if (content.kind !== "share") return [];
    const last = content.name ? shares.get(dotKey(content.name)) : undefined;
    const current = ownIn(content);
    const previous = last ? ownIn(last) : NO_AMOUNTS;
    return [
      { value: current.value - previous.value, down: current.down - previous.down, up: current.up - previous.up },
    ];
  });
}

/** Returns these adds with waiting rights: a holder may use the rights once all owners have received the request that
 *  gives them.
 *  @param shared what the request adds to each share among the adds */
export function withWaiting(adds: readonly Add[], shared: readonly Amounts[]): readonly Add[] {
  if (shared.length === 0) return adds;
  const amounts = shared.values();
  return adds.map(({ path, content }) => {
    const added = content.kind === "share" && amounts.next().value;
    return { path, content: added ? waitingFor(content, added) : content };
  });
}

/** Leaves out an unopened initial stock: the duplicates of a creation are ranked like any rivals (escrow-opening.ts). */
function ownIn(share: ShareContent): Amounts {
  const { value, down, up, moves, settled } = withoutUnopened(share);
  const net = netGiven(moves, settled);
  return { value: value + net.down, down: down === null ? 0n : down + net.down, up: up === null ? 0n : up + net.up };
}

function withoutUnopened(share: ShareContent): ShareContent {
  const { value, down, up, unopened } = share;
  if (!unopened) return share;
  return {
    ...share,
    value: value - unopened.value,
    down: down === null ? null : down - unopened.down,
    up: up === null ? null : up - unopened.up,
  };
}

// ---- in the row

function changeKey([first]: readonly ShareChange[]): string {
  return first ? `${dotKey(first.share)} ${first.version}` : "";
}

function compareChanges([a]: readonly ShareChange[], [b]: readonly ShareChange[]): number {
  return a && b ? compareDots(a.share, b.share) || a.version - b.version : 0;
}

/** The greater duplicate sells less, so less stock returns if it doesn't count. */
function compareAmounts(a: readonly ShareChange[], b: readonly ShareChange[]): number {
  const [x, y] = [a.reduce(sumOf, NO_AMOUNTS), b.reduce(sumOf, NO_AMOUNTS)];
  return Number(x.value - y.value || x.down - y.down || x.up - y.up);
}

function compareDuplicated([a = []]: DuplicatedChange, [b = []]: DuplicatedChange): number {
  return compareChanges(a, b);
}

/** Records the duplicates of one more request. Changes whose shares are all gone are dropped. */
export function withChange(
  row: Pick<Row, "cells">,
  known: readonly DuplicatedChange[],
  change: DuplicatedChange,
): readonly DuplicatedChange[] {
  const keys = new Set(change.map(changeKey));
  const isSame = (other: DuplicatedChange): boolean => other.some((duplicate) => keys.has(changeKey(duplicate)));
  // A rolled-back node may use a version twice. The last one stays, so that the order of arrival doesn't matter (I3).
  const all = [...known.filter(isSame).flat(), ...change].sort(compareAmounts);
  const duplicates = new Map(all.map((duplicate) => [changeKey(duplicate), duplicate]));
  const joined = [...duplicates.values()].sort(compareChanges);
  return leftOf(row, [...known.filter((other) => !isSame(other)), joined].sort(compareDuplicated));
}

/** The changes of which at least one share still exists. */
export function leftOf(row: Pick<Row, "cells">, known: readonly DuplicatedChange[]): readonly DuplicatedChange[] {
  if (known.length === 0) return known;
  const shares = sharesOf(row);
  return known.filter((duplicates) =>
    duplicates.some((duplicate) => duplicate.some(({ share }) => shares.has(dotKey(share)))),
  );
}

/** Returns a row whose shares say which of their amounts don't count. */
export function withUncounted<T extends Pick<Row, "cells">>(row: T, duplicated: readonly DuplicatedChange[]): T {
  if (duplicated.length === 0) return row;
  const shares = sharesOf(row);
  const uncounted = new Map<DotKey, Uncounted>();
  const partlyDeleted = new Set<DotKey>();
  const epochOf = (version = 0): number => Math.floor(version / EPOCH_VERSIONS);
  const isSettled = ({ share, version }: ShareChange): boolean =>
    epochOf(shares.get(dotKey(share))?.version) > epochOf(version);
  const merging = [...shares.values()].filter(({ merged }) => merged);
  const isThere = ({ share }: ShareChange): boolean => shares.has(dotKey(share));
  const isMerged = (change: ShareChange): boolean =>
    !isThere(change) && merging.some((into) => isMergedInto(change.share, into));
  for (const duplicates of duplicated) {
    if (duplicates.flat().some(isSettled)) continue;
    const areAllThere = duplicates.flat().every((change) => isThere(change) || isMerged(change));
    const unmerged = duplicates.filter((duplicate) => !duplicate.some(isMerged));
    const excluded = areAllThere && unmerged.length === duplicates.length ? allButLeast(duplicates) : unmerged;
    const counted = duplicates.flatMap((duplicate) => (excluded.includes(duplicate) ? [] : duplicate));
    for (const { share, version, ...more } of excluded.flat()) {
      const name = dotKey(share);
      const { versions, countedIn, ...sum } = uncounted.get(name) ?? { ...NO_AMOUNTS, versions: [], countedIn: [] };
      uncounted.set(name, {
        ...sumOf(sum, more),
        versions: [...versions, version],
        countedIn: [...countedIn, ...counted.map((change) => change.share)],
      });
      if (!areAllThere) partlyDeleted.add(name);
    }
  }
  const cells = [...row.cells].flatMap(([key, cell]): [DotKey, Cell][] => {
    const name = isShare(cell) ? dotKey(nameOf(cell)) : null;
    const excluded = name === null ? undefined : uncounted.get(name);
    if (name === null || !excluded || !isShare(cell)) return [[key, cell]];
    if (partlyDeleted.has(name) && isNothing(withoutUnopened(cell.content), excluded)) return [];
    return [[key, { ...cell, content: { ...cell.content, uncounted: excluded } }]];
  });
  return { ...row, cells: new Map(cells) };
}

/** The duplicates that don't count. The duplicate that adds least counts, and the first one if there is a tie. */
function allButLeast(duplicates: DuplicatedChange): DuplicatedChange {
  const addedBy = (duplicate: readonly ShareChange[]): bigint => duplicate.reduce((sum, { value }) => sum + value, 0n);
  const least = duplicates.reduce((a, b) => (addedBy(b) < addedBy(a) ? b : a));
  return duplicates.filter((duplicate) => duplicate !== least);
}

function sumOf(a: Amounts, b: Amounts): Amounts {
  return { value: a.value + b.value, down: a.down + b.down, up: a.up + b.up };
}

/** True if the share holds nothing besides the excluded amounts. */
function isNothing({ value, down, up, moves }: ShareContent, excluded: Amounts): boolean {
  return (
    moves.length === 0 &&
    value === excluded.value &&
    (down ?? excluded.down) === excluded.down &&
    (up ?? excluded.up) === excluded.up
  );
}

export function writeChanges(out: Writer, changes: readonly ShareChange[]): void {
  out.uint(changes.length);
  for (const { share, version, ...amounts } of changes) {
    out.text(share.actor).uint(share.seq).uint(version);
    writeAmounts(out, amounts);
  }
}

export function readChanges(input: Reader): ShareChange[] {
  return Array.from({ length: input.count(9) }, () => {
    const share = { actor: parseActorId(input.text()), seq: input.uint() };
    return { share, version: input.uint(), ...readAmounts(input) };
  });
}

export function writeDuplicatedChanges(out: Writer, duplicated: readonly DuplicatedChange[]): void {
  out.uint(duplicated.length);
  for (const duplicates of duplicated) {
    out.uint(duplicates.length);
    for (const changes of duplicates) writeChanges(out, changes);
  }
}

/** Throws InputError on anything but what `writeDuplicatedChanges` makes. */
export function readDuplicatedChanges(input: Reader): DuplicatedChange[] {
  const duplicated = Array.from({ length: input.count(20) }, () =>
    Array.from({ length: input.count(10) }, () => readChanges(input)),
  );
  const isInOrder = <T>(list: readonly T[], compare: (a: T, b: T) => number): boolean =>
    list.every((item, i) => i === 0 || compare(list[i - 1] as T, item) < 0);
  const isValid = (duplicates: DuplicatedChange): boolean =>
    duplicates.length > 1 &&
    duplicates.every((duplicate) => duplicate.length > 0) &&
    isInOrder(duplicates, compareChanges);
  if (!duplicated.every(isValid) || !isInOrder(duplicated, compareDuplicated))
    throw new InputError("bad-encoding", "malformed copies of a request's changes");
  return duplicated;
}
