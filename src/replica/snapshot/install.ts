import type { Row, VersionVector } from "../../../crdt/index.ts";
import {
  adoptLeaves,
  adoptRow,
  adoptVector,
  copyHeals,
  EMPTY_ROW,
  foldStubs,
  openRow,
  stateOfLeaf,
  unsentRow,
  wantsCopy,
} from "../../../crdt/index.ts";
import { equalBytes } from "../../core/kernel/bytes.ts";
import type { RowKey } from "../../storage/store.ts";
import { type GarbledRow, syncAuxRows } from "../repair/aux-row-sync.ts";
import type { MerkleRepair, MerkleRepairOptions, StoredState } from "../repair/merkle-repair.ts";
import { resum } from "../repair/merkle-repair.ts";
import type { Partition } from "../rows/partitions.ts";
import { snapshotCheckpoint } from "../rows/snapshot-checkpoint.ts";
import type { WireRow } from "../sync/messages.ts";
import { Removals } from "../write/removals.ts";
import type { FetchedSnapshot } from "./fetch.ts";
import { decodeRows } from "./staged-rows.ts";

// Installs a staged snapshot of a partition by merging it, without stopping the replica.

/** A leaf as the copy has it: its rows by id; "alike": as it is here; or "lost": what was staged is gone. */
type Copied = ReadonlyMap<string, { readonly key: RowKey; readonly row: Row }> | "alike" | "lost";

interface Plan {
  readonly vector: VersionVector;
  readonly removals: Removals;
  /** The leaves that are still to be adopted. */
  readonly left: Set<number>;
  /** Rows that lie beside records, from the leaves that were read from the disk. */
  readonly beside: WireRow[];
}

/** Makes a partition what its copy on the disk says, leaf by leaf, while reads and writes go on. Once begun, this node finishes it,
 *  whatever becomes of the peer. After a restart it goes on. */
export class SnapshotInstaller {
  readonly #o: MerkleRepairOptions;
  readonly #repair: MerkleRepair;

  constructor(options: MerkleRepairOptions, repair: MerkleRepair) {
    this.#o = options;
    this.#repair = repair;
  }

  /** Returns false if the copy came too late (the log reaches far enough by now), or is no longer whole. Rejects with Unavailable if
   *  there is no room: `resume` goes on with what has begun. */
  async begin(partition: number, fetched: FetchedSnapshot): Promise<boolean> {
    const { pipeline } = this.#o;
    const p = pipeline.partition(partition);
    const plan = this.#planOf(p, fetched.vector);
    const there = new Set([...(await this.#o.store.staging.sums(partition)).keys(), ...fetched.unsent]);
    if ([...plan.left].some((leaf) => !there.has(leaf))) return false;
    const isBegun = await pipeline.alone(async () => {
      if (!wantsCopy(p.state, fetched.floor) || fetched.unsent.some((leaf) => p.damaged.has(leaf))) return false;
      // First what was not sent: what comes from now on must not be taken for what had come before.
      const chosen = await this.#unsent(p, fetched);
      await this.#adopt(p, plan, await this.#withStaged(p, plan, chosen));
      return true;
    });
    if (isBegun) await this.resume(partition);
    return isBegun;
  }

  /** Goes on with what was begun, in this run or in an earlier one. */
  async resume(partition: number): Promise<void> {
    const { pipeline, store } = this.#o;
    const p = pipeline.partition(partition);
    const [vector] = p.state.ahead?.values() ?? [];
    if (vector) {
      const plan = this.#planOf(p, vector);
      while (plan.left.size > 0)
        await pipeline.alone(async () => this.#adopt(p, plan, await this.#withStaged(p, plan, new Map())));
    }
    await store.staging.drop(partition);
    // What waited for an entry that came with the copy: nobody may ever send it again. Elsewhere that are halves of atomic batches.
    const waiting = this.#o.partitions.flatMap(({ id, state }) =>
      state.early.filter(
        ({ group }) => id === partition || group?.elsewhere.some((run) => run.partition === partition),
      ),
    );
    if (waiting.length > 0) await pipeline.receive(waiting);
  }

  #planOf({ id, state }: Partition, vector: VersionVector): Plan {
    const leaves = [...Array(2 ** this.#o.layout.leafBits).keys()];
    const left = new Set(leaves.filter((leaf) => !state.ahead?.has(leaf)));
    return { vector, removals: new Removals(this.#o.store, id, vector), left, beside: [] };
  }

  /** The leaves that the peer did not send. Nearly all are as they were. */
  async #unsent(p: Partition, { unsent, askedAt, sums }: FetchedSnapshot): Promise<Map<number, Copied>> {
    const chosen = new Map<number, Copied>(unsent.map((leaf) => [leaf, "alike"]));
    const changed = unsent.filter((leaf) => !equalBytes(p.sums.inventoryOf(leaf), sums(leaf)));
    for (const leaf of changed) {
      const mine = await this.#repair.readLeaves(p, [leaf]);
      chosen.set(leaf, new Map([...mine].map(([id, { key, row }]) => [id, { key, row: unsentRow(row, askedAt) }])));
    }
    return chosen;
  }

  /** Adds staged leaves from the disk, as many as one transaction takes, and at least one. */
  async #withStaged(p: Partition, { left, beside }: Plan, chosen: Map<number, Copied>): Promise<Map<number, Copied>> {
    let bytes = 0;
    for (const leaf of left) {
      if (chosen.has(leaf)) continue;
      if (bytes >= this.#o.sizes.stepBytes) break;
      const body = await this.#o.store.staging.read(p.id, leaf);
      chosen.set(leaf, body && body.length > 0 ? this.#repair.decodeRows(decodeRows(body), p.id, beside) : "lost");
      bytes += body?.length ?? 0;
    }
    return chosen;
  }

  /** Adopts these leaves in one transaction. The last such transaction raises the partition's vector. */
  async #adopt(
    p: Partition,
    { vector, removals, left, beside }: Plan,
    chosen: ReadonlyMap<number, Copied>,
  ): Promise<void> {
    const { pipeline } = this.#o;
    pipeline.admitEntries();
    const touched = [...chosen].filter(([, copied]) => typeof copied !== "string").map(([leaf]) => leaf);
    // A garbled row counts as none below: its leaf must be known as damaged, or its sums would keep that row.
    await this.#repair.scrubNow(p, touched);
    const garbled: GarbledRow[] = [];
    const mine = await this.#repair.readLeaves(p, touched, garbled);
    const removedAbove = await removals.read(p.state);
    const batch = pipeline.newBatch();
    const undo = p.sums.snapshot();
    const state = batch.state(p.id);
    const heals = touched.filter((leaf) => {
      const damage = p.damaged.get(leaf);
      return damage && copyHeals(state, damage.vector, vector);
    });
    const opened = [...rowsOf(mine, chosen)].map(([id, { key, row: theirs }]) => {
      const held = mine.get(id);
      const working = batch.addRow(id, pipeline.place(key), held?.row ?? EMPTY_ROW, held?.bytes ?? 0);
      const row = openRow(working.row);
      adoptRow(state, row, { row: theirs, vector }, removedAbove);
      return { working, row };
    });
    if (chosen.size === left.size) adoptVector(state, vector);
    else adoptLeaves(state, [...chosen.keys()], vector);
    for (const { working, row } of opened) {
      const { place, before } = working;
      foldStubs(stateOfLeaf(state, place.leaf), row);
      const { digestChange, inventoryChange } = batch.changeRow(working, row);
      p.sums.add(place.leaf, digestChange, inventoryChange, Number(row.cells.size > 0) - Number(before.cells.size > 0));
    }
    for (const leaf of heals) resum(p, leaf, batch.rows.values());
    await syncAuxRows(this.#o, batch, beside, garbled);
    const lost = [...chosen].filter(([, copied]) => copied === "lost").map(([leaf]) => leaf);
    const floors = state.floor
      .missingFrom(p.state.floor)
      .map(({ actor, to: seq }) => ({ partition: p.id, actor, seq }));
    const damaged = [...heals, ...lost].map((leaf) => ({
      partition: p.id,
      leaf,
      vector: lost.includes(leaf) ? stateOfLeaf(state, leaf).vector.encode() : null,
    }));
    const settings = [snapshotCheckpoint(p.id, state)];
    await pipeline.adopt(batch, { floors, sums: pipeline.sumsToSave([p]), damaged, settings }, undo);
    beside.length = 0;
    for (const leaf of chosen.keys()) left.delete(leaf);
    this.#repair.noteHealed(p, heals);
    // Its rows are not what the vector says: it heals from any owner.
    for (const leaf of lost) this.#repair.quarantine(p.id, leaf);
  }
}

/** Every row that this node or the copy has, as the copy has it. */
function rowsOf(
  mine: ReadonlyMap<string, StoredState>,
  chosen: ReadonlyMap<number, Copied>,
): Map<string, { readonly key: RowKey; readonly row: Row }> {
  const rows = new Map([...mine].map(([id, { key }]) => [id, { key, row: EMPTY_ROW }]));
  for (const copied of chosen.values())
    if (typeof copied !== "string") for (const [id, travelling] of copied) rows.set(id, travelling);
  return rows;
}
