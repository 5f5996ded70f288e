import type { Add, Cell, Dot, DotKey, Row } from "../../../crdt/index.ts";
import {
  dotKey,
  endCell,
  isDeletedDuplicate,
  isOfCounter,
  lifeOf,
  onceOf,
  samePath,
  startsWith,
} from "../../../crdt/index.ts";
import { nodeOfActor } from "../../kernel/ids.ts";
import { haveSameDigest, type Receipt, type ReceiptDuplicate } from "./receipt-fields.ts";

// Completes the delete or the expiry of a counter that a duplicate request has outlived (I14). A run's dot holds all
// its sums, and a share's dot holds all its stock, so one count that a delete had not seen brings them all back. But a
// delete that removed one duplicate of a request has seen the request. If it also removed the dot before the other
// duplicate, then that duplicate's dot contains nothing new, and the node that detects this removes the dot, too.

type Path = readonly string[];

/** A write that this node has just made. It removes at these paths what its writer had seen. */
export interface Removal {
  readonly paths: readonly Path[];
  /** The expiry that the write sets, which covers only the live dots among those that its writer had seen. */
  readonly end: Dot | null;
  readonly hasSeen: (dot: Dot) => boolean;
}

/** True if a removal with a context has left a counter, which may come from a duplicate request. */
export function leavesCounters(row: Row, paths: readonly Path[]): boolean {
  return [...row.cells.values()].some((cell) => isCounter(cell) && paths.some((path) => startsWith(cell.path, path)));
}

/** True if a counter outlives the record's expiry. The counter may come from a duplicate request. */
export function outlivesEnds(row: Row): boolean {
  const lifetime = lifeOf(row);
  if (!lifetime?.ends.some(({ atMs }) => Number.isFinite(atMs))) return false;
  return [...lifetime.lasting.cells.values()].some(isCounter);
}

function isCounter({ content }: Cell): boolean {
  return isOfCounter(content) || content.kind === "share";
}

/** Returns the dots of counters of which deletes have seen every count.
 *  @param receipts the record's receipts
 *  @param deleted the dots that the record's last delete removed, because only requests with an idempotency key have
 *  receipts */
export function outlivedDeletes(
  row: Row,
  receipts: readonly Receipt[],
  deleted: readonly Dot[],
  removals: readonly Removal[] = [],
): Dot[] {
  // A dot's absence from the row proves nothing (I5): some entry must have removed it explicitly.
  const removed = new Set<DotKey>(deleted.map(dotKey));
  for (const duplicate of receipts.flatMap((receipt) => receipt.duplicates))
    for (const dot of duplicate.removed) if (!carriesForward(duplicate, dot)) removed.add(dotKey(dot));
  const wasSeen = (dot: Dot, path: Path): boolean =>
    removed.has(dotKey(dot)) ||
    removals.some(({ paths, hasSeen }) => paths.some((above) => startsWith(path, above)) && hasSeen(dot));
  const cells = [...onceOf(row).cells.values()];
  const wasRemoved = (
    duplicate: ReceiptDuplicate,
    others: readonly ReceiptDuplicate[],
    { path, content }: Cell,
  ): boolean => {
    if (content.kind === "counter") {
      const count = duplicate.counted.find((counted) => samePath(counted.path, path));
      return count !== undefined && isDeletedDuplicate(row, path, { ...count, actor: duplicate.actor });
    }
    const isGone = (other: ReceiptDuplicate): boolean =>
      ![...row.cells.values()].some((cell) => samePath(cell.path, path) && mayCarry(cell, other));
    return others.some((other) => isGone(other) && dotsOf(other).some((dot) => wasSeen(dot, path)));
  };
  const redundant = cells.filter((cell) => isRedundant(cell, receipts, { wasSeen, wasRemoved }));
  const gone = new Set(redundant.map(({ dot }) => dotKey(dot)));
  const left = [...onceOf({ ...row, cells: new Map([...row.cells].filter(([key]) => !gone.has(key))) }).cells.values()];
  // A reset stays beside other counts, which it may cancel.
  const isNeeded = ({ path, content }: Cell): boolean =>
    content.kind === "reset" && left.some((cell) => samePath(cell.path, path) && isCounter(cell));
  return redundant.filter((cell) => !isNeeded(cell)).map(({ dot }) => dot);
}

/** Returns expiry cells for the counters of which the writer of an expiry has seen every count. */
export function outlivedEnds(row: Row, receipts: readonly Receipt[], removals: readonly Removal[] = []): Add[] {
  const lifetime = lifeOf(row);
  if (!lifetime) return [];
  const values = [...lifetime.values.cells.values()];
  const lasting = [...lifetime.lasting.cells.values()];
  return lifetime.ends.flatMap(({ dot: own, atMs, covers }) => {
    if (!Number.isFinite(atMs)) return [];
    const writer = removals.find(({ end }) => end !== null && dotKey(end) === dotKey(own));
    const wasSeen = (dot: Dot): boolean => covers(dot) || writer?.hasSeen(dot) === true;
    const wasRemoved = (_: ReceiptDuplicate, others: readonly ReceiptDuplicate[], { path }: Cell): boolean =>
      values.some(
        ({ dot, path: at }) =>
          samePath(at, path) &&
          covers(dot) &&
          others.some(({ actor, first }) => dot.actor === actor && dot.seq >= first),
      );
    const redundant = lasting.filter((cell) => isRedundant(cell, receipts, { wasSeen, wasRemoved }));
    // An expiry covers all earlier dots of an actor, too.
    const isRepeated = (dot: Dot): boolean => (duplicatesOf(dot, receipts)?.others.length ?? 0) > 0;
    const coversUnseen = ({ dot }: Cell): boolean =>
      lasting.some(
        (cell) =>
          cell.dot.actor === dot.actor &&
          cell.dot.seq < dot.seq &&
          !redundant.includes(cell) &&
          (isCounter(cell) || !isRepeated(cell.dot)),
      );
    const dots = redundant.filter((cell) => !coversUnseen(cell)).map(({ dot }) => dot);
    return dots.length > 0 ? endCell(atMs, dots, 0) : [];
  });
}

/** What a delete or an expiry had seen. */
interface Knowledge {
  readonly wasSeen: (dot: Dot, path: Path) => boolean;
  /** True if it removed what another duplicate of this request wrote at this cell's path. */
  readonly wasRemoved: (duplicate: ReceiptDuplicate, others: readonly ReceiptDuplicate[], cell: Cell) => boolean;
}

function isRedundant(cell: Cell, receipts: readonly Receipt[], known: Knowledge, dot = cell.dot): boolean {
  const { path, content } = cell;
  if (!isCounter(cell) || content.kind === "past") return false;
  const { duplicate, others = [] } = duplicatesOf(dot, receipts) ?? {};
  if (!duplicate || !known.wasRemoved(duplicate, others, cell)) return false;
  if (content.kind === "reset") return true;
  const isShare = content.kind === "share";
  const replaced = duplicate.removed.filter((replacedDot) =>
    isShare ? isOfNode(replacedDot, duplicate.actor) : replacedDot.actor === duplicate.actor,
  );
  // A receipt names no dots if its request removed many.
  if (replaced.length === 0)
    return isShare
      ? duplicate.changed.some((change) => samePath(change.path, path) && wrote(duplicate, change.share))
      : duplicate.counted.some((count) => samePath(count.path, path) && count.base >= duplicate.first);
  return replaced.every(
    (replacedDot) => known.wasSeen(replacedDot, path) || isRedundant(cell, receipts, known, replacedDot),
  );
}

/** The entry of the idempotent request that wrote this dot, and the entries in which other nodes wrote the same
 *  values. */
function duplicatesOf(
  dot: Dot,
  receipts: readonly Receipt[],
): { duplicate: ReceiptDuplicate; others: ReceiptDuplicate[] } | null {
  for (const receipt of receipts) {
    const duplicate = receipt.duplicates.find((candidate) => wrote(candidate, dot));
    if (duplicate)
      return {
        duplicate,
        others: receipt.duplicates.filter(
          (candidate) =>
            candidate !== duplicate && candidate.values === "alike" && haveSameDigest(candidate, duplicate),
        ),
      };
  }
  return null;
}

/** True if the entry may have removed this dot only to carry its value forward. */
function carriesForward(duplicate: ReceiptDuplicate, dot: Dot): boolean {
  const { actor, counted, changed } = duplicate;
  if (counted.length > 0 && dot.actor === actor) return true;
  return changed.some(({ share }) => !wrote(duplicate, share)) && isOfNode(dot, actor);
}

/** True if the cell may hold what this entry has counted. A bounded counter that was created again has different
 *  shares. */
function mayCarry({ dot, content }: Cell, { actor, changed }: ReceiptDuplicate): boolean {
  if (content.kind !== "share") return isOfNode(dot, actor);
  return changed.some(({ share }) => dotKey(share) === dotKey(content.name ?? dot));
}

function isOfNode(dot: Dot, actor: Dot["actor"]): boolean {
  return nodeOfActor(dot.actor) === nodeOfActor(actor);
}

function dotsOf({ actor, first, last }: ReceiptDuplicate): Dot[] {
  return Array.from({ length: last - first + 1 }, (_, at) => ({ actor, seq: first + at }));
}

function wrote({ actor, first, last }: ReceiptDuplicate, dot: Dot): boolean {
  return dot.actor === actor && dot.seq >= first && dot.seq <= last;
}
