import { type Dot, decodePart, dotKey, EMPTY_ROW, openRow, stateOfLeaf } from "../../../crdt/index.ts";
import type { RowKey } from "../../storage/store.ts";
import { isDue } from "../expiry/expiry-index.ts";
import { joinReceipts } from "../idempotency/deduplication.ts";
import type { Receipt } from "../idempotency/receipts.ts";
import { isReceipt, keysBeside, readReceipt } from "../idempotency/receipts.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";
import { documentOf } from "../rows/document-parts.ts";
import { type KeyLocation, rowId } from "../rows/row-ids.ts";
import { type RowSource, readAllRows, rowSteps } from "../rows/row-steps.ts";
import type { WireRow } from "../sync/messages.ts";
import type { Pipeline } from "../write/pipeline.ts";
import type { Transaction } from "../write/transaction.ts";

// Repair of auxiliary rows (rows/aux-rows.ts) by set union. No digest covers them, so they travel with their leaves.

/** A row with a bad checksum. Its key may be garbled, too, and then says nothing about its slot. */
export type GarbledRow = RowKey & { readonly slot: number };

/** Adopts a peer's auxiliary rows. These rows record facts, so a node that is missing one takes it. Only the rows of
 *  the expiry index are left out, because each node builds them from its own records.
 *  @param beside the peer's rows, of some leaves
 *  @param garbled this node's rows there that have a bad checksum. If the peer doesn't have such a row, it is removed:
 *  it would damage its leaf for ever */
export async function syncAuxRows(
  options: RowSource & { readonly pipeline: Pipeline },
  batch: Transaction,
  beside: readonly WireRow[],
  garbled: readonly GarbledRow[],
): Promise<void> {
  const { store, pipeline } = options;
  const rows = beside.filter((row) => !isDue(row));
  const peerRowIds = new Set(garbled.length > 0 ? rows.map(rowId) : []);
  for (const row of garbled) if (!peerRowIds.has(rowId(row))) batch.forget(row);
  if (rows.length === 0) return;
  await takeReceipts(store, pipeline, batch, rows.filter(isReceipt));
  const parts = rows.filter((row) => !isReceipt(row));
  for await (const { keys, reads } of rowSteps(options, "replication", parts))
    for (const [i, row] of keys.entries()) {
      const local = reads[i]?.body;
      const place = pipeline.place(recordOfAuxRow(row).record);
      const { dot } = documentOf(row);
      const part = decodePart(dot, row.body);
      // A part with more edits is one into which the peer has compacted others. It replaces them, and the peer no longer
      // has them.
      if (!local || part.edits > decodePart(dot, local).edits) batch.edits.push({ place, part, isRepaired: true });
    }
  pipeline.planner.takeBackDoubled(batch);
  await pipeline.planner.resolveDuplicates(batch);
}

/** Receipts of the same requests may be stored under another day here, because a clock was wrong or it was midnight. */
async function takeReceipts(
  store: RowSource["store"],
  pipeline: Pipeline,
  batch: Transaction,
  rows: readonly WireRow[],
): Promise<void> {
  const wanted = rows.map((row) => {
    const receipt = readReceipt(row.body);
    const place = pipeline.place(recordOfAuxRow(row).record);
    return { place, receipt, keys: [row, ...keysBeside(place, receipt)] };
  });
  const held = (
    await readAllRows(
      store,
      wanted.flatMap(({ keys }) => keys),
    )
  ).values();
  for (const { place, receipt, keys } of wanted) {
    let local: Receipt | null = null;
    for (const _ of keys) {
      const body = held.next().value?.body;
      const known = body ? readReceipt(body) : null;
      if (known) local = local ? joinReceipts(local, known) : known;
    }
    if (local) batch.receipts.learn(place, local);
    noteReceipt(pipeline, batch, place, receipt);
  }
}

/** The batch has the record's row if anything in it is live. */
function noteReceipt(pipeline: Pipeline, batch: Transaction, place: KeyLocation, receipt: Receipt): void {
  const working = batch.rows.get(rowId(place));
  const row = openRow(working?.row ?? EMPTY_ROW);
  // The pipeline still has the vector from before this batch. A dot that it covers, and that the batch adds, was lost.
  const isRestored = (dot: Dot): boolean =>
    !working?.before.cells.has(dotKey(dot)) &&
    stateOfLeaf(pipeline.partition(place.partition).state, place.leaf).vector.covers(dot);
  if (batch.noteReceipt(place, row, receipt, isRestored) && working) batch.changeRow(working, row);
}
