import type { Dot, Entry, Op, Row } from "../../../crdt/index.ts";
import {
  compareDots,
  countingFor,
  dotKey,
  isValue,
  openRow,
  planRecord,
  slotTypeOf,
  withoutHidden,
} from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { toHex } from "../../kernel/bytes.ts";
import { type ActorId, type NodeId, nodeOfActor } from "../../kernel/ids.ts";
import { type Doubled, forgetReceipt } from "../idempotency/deduplication.ts";
import type { Receipt, ReceiptDuplicate } from "../idempotency/receipt-fields.ts";
import { rowId } from "../rows/row-ids.ts";
import type { Authorship } from "../types/records.ts";
import { together } from "../write/atomic-writes.ts";
import { type Author, writeOwn } from "../write/local-write.ts";
import type { Transaction } from "../write/transaction.ts";

// Compensating writes for duplicate requests. An entry that was written below feature level 3 doesn't say which of its
// values are duplicates of another entry's. So if two nodes accepted the same request before an upgrade, the node with
// the greater dot undoes its duplicate when it receives the other one. Duplicates that were both written at level 3 or
// above are never undone, because they count as one value.

const TAKEN_BACK = { author: "starling", reason: "a repeated request counts once" };

/** Compensates for requests that both this node and another node accepted, if this node's dot is the greater one. An
 *  atomic batch is compensated atomically. */
export function compensateDuplicates(batch: Transaction, node: NodeId, authorOf: (by: Authorship) => Author): void {
  const own = batch.receipts
    .takeDoubled()
    .filter(({ place, duplicate }) => batch.rows.has(rowId(place)) && nodeOfActor(duplicate.actor) === node);
  const byRequest = new Map<string, typeof own>();
  for (const doubled of own) {
    const body = toHex(doubled.idempotencyKey.body);
    byRequest.set(body, [...(byRequest.get(body) ?? []), doubled]);
  }
  for (const all of byRequest.values()) {
    const rows = all.map(({ place }) => rowId(place));
    const author = authorOf(TAKEN_BACK);
    const takeAllBack = (on: Transaction): void => {
      for (const doubled of all) takeBack(on, doubled, author);
    };
    try {
      together(batch, rows, takeAllBack);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      takeAllBack(batch); // too many for one atomic group
    }
  }
}

export function isCompensation({ stamp: { author, reason }, after }: Entry): boolean {
  return after !== undefined && author === TAKEN_BACK.author && reason === TAKEN_BACK.reason;
}

/** A node without an old receipt can't tell that two old entries will be compensated, and counts them as one value. It
 *  must stop that when the compensation arrives, or the request would not count at all.
 *  @param receipts the receipts of the entry's record */
export function noteCompensation(batch: Transaction, entry: Entry, receipts: readonly Receipt[]): void {
  const working = batch.rowOf(rowId(entry));
  const isSurviving = ({ actor, last }: ReceiptDuplicate): boolean =>
    actor === entry.after?.actor && last === entry.after.seq;
  const receipt = receipts.find(({ duplicates }) => duplicates.some(isSurviving));
  if (!receipt || receipt.duplicates.find(isSurviving)?.values === "owed") return;
  const row = openRow(working.row);
  forgetReceipt(row, receipt);
  batch.changeRow(working, row);
  const writer = nodeOfActor(entry.actor);
  const duplicates = receipt.duplicates.filter((one) => isSurviving(one) || nodeOfActor(one.actor) !== writer);
  batch.receipts.keepFirst(working.place, { ...receipt, duplicates });
}

function takeBack(batch: Transaction, { place, duplicate, after }: Doubled, author: Author): void {
  const working = batch.rowOf(rowId(place));
  const plan = planCompensation(working.row, duplicate, author.actor, author.mayCountFor);
  writeOwn(batch, working, { ...plan, after }, author);
}

/** Plans how to undo a request that was also applied elsewhere: its increments are subtracted, and its other values are
 *  removed. */
function planCompensation(
  stored: Row,
  { actor, first, last, counted, changed }: ReceiptDuplicate,
  by: ActorId,
  mayCountFor: (run: ActorId) => boolean,
): ReturnType<typeof planRecord> {
  const row = withoutHidden({ cells: stored.cells, stubs: stored.stubs });
  const isOfDuplicate = (dot: Dot): boolean => dot.actor === actor && dot.seq >= first && dot.seq <= last;
  const own = [...row.cells.values()]
    .filter((cell) => isOfDuplicate(cell.dot) && isValue(cell))
    .filter(({ content }) => !["counter", "bounded", "document"].includes(slotTypeOf(content)));
  const subtract = (path: readonly string[], by: bigint): Op => {
    return { path, slot: { op: "increment", by: -by, isOwed: true } };
  };
  const ops = [
    ...counted.map(({ path, added }) => subtract(path, added.plus - added.minus)),
    ...changed.map(({ path, value }) => subtract(path, value)),
  ];
  for (const { path, dot, content } of row.cells.values())
    if (content.kind === "share" && isOfDuplicate(content.name ?? dot))
      ops.push({ path, slot: { op: "unbound", share: content.name ?? dot } });
  const { adds, removes, lifetimes = [] } = tryPlan(row, countingFor(row, ops, mayCountFor), by);
  const removed = new Map<string, Dot>([...removes, ...own.map(({ dot }) => dot)].map((dot) => [dotKey(dot), dot]));
  return { adds, removes: [...removed.values()].sort(compareDots), lifetimes };
}

/** If the counter is gone or became something else, there is nothing to subtract from. */
function tryPlan(row: Row, ops: readonly Op[], actor: ActorId): ReturnType<typeof planRecord> {
  const present = ops.filter(({ path }) =>
    [...row.cells.values()].some(
      (cell) =>
        (cell.content.kind === "counter" || cell.content.kind === "share") &&
        cell.path.length === path.length &&
        cell.path.every((field, i) => field === path[i]),
    ),
  );
  if (present.length === 0) return { adds: [], removes: [] };
  return planRecord(row, present, "blind", actor, { nowMs: 0 });
}
