import type { PartitionState, Row } from "../../../crdt/index.ts";
import { EMPTY_ROW, isEmptyRow, isPresent, openRow, repairRow, VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import type { RowKey } from "../../storage/store.ts";
import { isDue } from "../expiry/expiry-index.ts";
import { isReceipt } from "../idempotency/receipts.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";
import type { Partition } from "../rows/partitions.ts";
import { rowId } from "../rows/row-ids.ts";
import { whileHolding } from "../rows/row-steps.ts";
import type { BulkSource } from "../sync/host.ts";
import { ROWS, type WireRow } from "../sync/messages.ts";
import { type Loss, totalLoss } from "../types/status.ts";
import { isTransient } from "../types/transient-errors.ts";
import { Unavailable } from "../types/unavailable.ts";
import { Removals } from "../write/removals.ts";
import type { Transaction } from "../write/transaction.ts";
import { type GarbledRow, syncAuxRows } from "./aux-row-sync.ts";
import { type MerkleRepair, type MerkleRepairOptions, resum } from "./merkle-repair.ts";

// The last resort of repair: accepting the loss of data that no owner can restore.

const ROWS_TIMEOUT_MS = 30_000;
/** The leaves of one transaction. */
const LEAVES_AT_ONCE = 64;

/** What one peer can read of some leaves. */
interface Remains {
  readonly vector: VersionVector;
  readonly rows: ReadonlyMap<string, { readonly key: RowKey; readonly row: Row }>;
  readonly beside: readonly WireRow[];
}

/** Declares damaged leaves sound, at an operator's request (docs/internals/storage.md, Damaged leaves). Peers then
 *  treat whatever such a leaf is missing as removed (I5). So the leaf first gets each value that any other owner can
 *  still read, and nothing is accepted while an owner is unreachable. */
export class LossAcceptance {
  readonly #options: MerkleRepairOptions;
  readonly #repair: MerkleRepair;

  constructor(options: MerkleRepairOptions, repair: MerkleRepair) {
    this.#options = options;
    this.#repair = repair;
  }

  /** @param peers all other owners */
  async run(peers: readonly BulkSource[], isDryRun: boolean): Promise<Loss> {
    const losses: Loss[] = [];
    for (const p of this.#options.partitions) {
      const damaged = [...p.damaged.keys()].sort((a, b) => a - b);
      for (let at = 0; at < damaged.length;) {
        const { leaves, weight } = await this.#repair.measureStep(p, damaged.slice(at, at + LEAVES_AT_ONCE));
        const accept = (): Promise<Loss> => this.#acceptLeaves(p, leaves, peers, isDryRun).catch(refused);
        // Each peer sends its rows of these leaves.
        losses.push(await whileHolding(this.#options.env.account, "replication", weight * (1 + peers.length), accept));
        at += leaves.length;
      }
    }
    return totalLoss(losses);
  }

  async #acceptLeaves(
    p: Partition,
    leaves: readonly number[],
    peers: readonly BulkSource[],
    isDryRun: boolean,
  ): Promise<Loss> {
    const remains: Remains[] = [];
    for (const peer of peers)
      try {
        // A leaf that can heal loses nothing.
        if (!isDryRun) await this.#repair.compareLeaves(peer, p.id, stillDamaged(p, leaves));
        remains.push(...(await this.#remainsAt(peer, p.id, stillDamaged(p, leaves))));
      } catch (error) {
        if (!isTransient(error)) throw error;
        throw new Unavailable("damaged", `${peer.node} may have what is lost here (${error.message}): ${BRING_BACK}`);
      }
    return this.#options.pipeline.alone(() => this.#accept(p, stillDamaged(p, leaves), remains, isDryRun));
  }

  async #remainsAt(peer: BulkSource, partition: number, leaves: readonly number[]): Promise<Remains[]> {
    const all: Remains[] = [];
    for (let left = leaves; left.length > 0;) {
      const request = { partition, leaves: left, evenDamaged: true };
      const reply = await callRpc(await peer.bulk(), ROWS, request, ROWS_TIMEOUT_MS);
      if (!left.some((leaf) => reply.sound.includes(leaf)))
        throw new Unavailable("damaged", "it is still adopting a snapshot, or has too large a leaf");
      const beside: WireRow[] = [];
      const rows = this.#repair.decodeRows(reply.rows, partition, beside);
      all.push({ vector: await this.#options.vectors.decode(peer, partition, reply.vector), rows, beside });
      left = left.filter((leaf) => !reply.sound.includes(leaf));
    }
    return all;
  }

  async #accept(
    p: Partition,
    leaves: readonly number[],
    remains: readonly Remains[],
    isDryRun: boolean,
  ): Promise<Loss> {
    const { pipeline } = this.#options;
    if (leaves.length === 0) return totalLoss([]);
    if (p.state.ahead)
      throw new Unavailable("busy", "this node is still adopting a snapshot: try again when it is done");
    if (!isDryRun) pipeline.admitEntries();
    const batch = pipeline.newBatch();
    const garbled: GarbledRow[] = [];
    const local = await this.#repair.readLeaves(p, leaves, garbled);
    for (const [id, { key, row, bytes }] of local) batch.addRow(id, pipeline.place(key), row, bytes);
    for (const remote of remains) await this.#take(p, batch, leaves, remote);
    const fromPeers = batch.changedRows().map(({ place }) => keyOf(place));
    const unreadable = [...local].filter(([id, { bytes }]) => bytes === 0 && isEmptyRow(batch.rowOf(id).row));
    const beside = remains.flatMap((remote) => remote.beside);
    const lost = [...unreadable.map(([, { key }]) => key), ...documentsOf(garbled, beside)];
    const counted = leaves.reduce((sum, leaf) => sum + (p.sums.recordCounts[leaf] ?? 0), 0);
    const left = [...batch.rows.values()].filter(({ row }) => isPresent(row)).length;
    const unnamed = Math.max(0, counted - left - unreadable.length);
    const loss = { leaves: leaves.length, lost, fromPeers, unnamed, problems: [] };
    if (isDryRun) return loss;
    // Record this as a change, so that change feeds and tables learn that these records are gone.
    for (const [id] of unreadable) batch.changeRow(batch.rowOf(id), openRow(EMPTY_ROW));
    const undo = p.sums.snapshot();
    for (const leaf of leaves) resum(p, leaf, batch.rows.values());
    await syncAuxRows(this.#options, batch, beside, [
      ...garbled,
      ...unreadable.map(([, { key, slot }]) => ({ ...key, slot })),
    ]);
    const damaged = leaves.map((leaf) => ({ partition: p.id, leaf, vector: null }));
    await pipeline.adopt(batch, { sums: pipeline.sumsToSave([p]), damaged }, undo);
    this.#repair.noteHealed(p, leaves);
    this.#options.env.log.warn("storage.loss-accepted", { partition: p.id, leaves, records: lost.length + unnamed });
    return loss;
  }

  /** Takes each value that the vector covers, unless the log says that it was removed. Unlike a repair, this also takes
   *  values of a peer that is behind the floor: they may have been removed, but removed and lost values can no longer
   *  be distinguished (I4). */
  async #take(p: Partition, batch: Transaction, leaves: readonly number[], { vector, rows }: Remains): Promise<void> {
    const { store, pipeline } = this.#options;
    const removedAbove = await new Removals(store, p.id, vector).read(p.state);
    const uncut: PartitionState = { ...p.state, floor: new VersionVector() };
    for (const [id, { key, row: remoteRow }] of rows) {
      const place = pipeline.place(key);
      if (!leaves.includes(place.leaf)) continue;
      const working = batch.rows.get(id) ?? batch.addRow(id, place, EMPTY_ROW, 0);
      const row = openRow(working.row);
      if (repairRow(uncut, row, { row: remoteRow, vector }, removedAbove) > 0) batch.changeRow(working, row);
    }
  }
}

const BRING_BACK = "bring it back or remove it from the cluster first";

function stillDamaged(p: Partition, leaves: readonly number[]): number[] {
  return leaves.filter((leaf) => p.damaged.has(leaf));
}

function refused(error: unknown): Loss {
  if (!isTransient(error)) throw error;
  return { ...totalLoss([]), problems: [error.message] };
}

function keyOf({ bucket, key }: RowKey): RowKey {
  return { bucket, key };
}

/** The records that have a garbled document part that no peer has intact. */
function documentsOf(garbled: readonly GarbledRow[], atPeers: readonly WireRow[]): RowKey[] {
  const peerRowIds = new Set(atPeers.map(rowId));
  const records = new Map<string, RowKey>();
  for (const row of garbled.filter(
    (candidate) => !isDue(candidate) && !isReceipt(candidate) && !peerRowIds.has(rowId(candidate)),
  ))
    try {
      const { record } = recordOfAuxRow(row);
      records.set(rowId(record), record);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
    }
  return [...records.values()];
}
