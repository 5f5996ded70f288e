import type { VersionVector } from "../../../crdt/index.ts";
import {
  adoptLeaves,
  adoptRow,
  adoptVector,
  EMPTY_ROW,
  encodeRow,
  foldStubs,
  isPresent,
  openRow,
  snapshotHeals,
  stateOfLeaf,
  unsentRow,
  wantsSnapshot,
} from "../../../crdt/index.ts";
import { equalBytes } from "../../kernel/bytes.ts";
import { type Commit, DiskFullError } from "../../storage/store.ts";
import { diskFull } from "../limits/disk-space.ts";
import { type GarbledRow, syncAuxRows } from "../repair/aux-row-sync.ts";
import type { MerkleRepair, MerkleRepairOptions, PeerRow, StoredState } from "../repair/merkle-repair.ts";
import { resum, storedWeight } from "../repair/merkle-repair.ts";
import type { Partition } from "../rows/partitions.ts";
import { type Hashing, locate } from "../rows/row-ids.ts";
import { stepWeight, whileHolding } from "../rows/row-steps.ts";
import { snapshotCheckpoint } from "../rows/snapshot-checkpoint.ts";
import type { WireRow } from "../sync/messages.ts";
import { Removals } from "../write/removals.ts";
import type { FetchedSnapshot } from "./fetch.ts";
import { UNKNOWN_SUM } from "./server.ts";
import { decodeRows, encodeRows } from "./staged-rows.ts";
import type { SnapshotTarget } from "./target.ts";

// Installs a staged snapshot of a partition by merging it, without stopping the replica.

/** A leaf of the snapshot: its rows by id, "alike" if it equals the local leaf, or "lost" if its staged data is
 *  gone. */
type SnapshotLeaf = ReadonlyMap<string, PeerRow> | "alike" | "lost";

export interface SnapshotInstallerOptions extends MerkleRepairOptions {
  readonly target: Pick<SnapshotTarget, "addWith">;
}

interface Plan {
  readonly vector: VersionVector;
  readonly removals: Removals;
  /** The leaves that remain to be installed. */
  readonly left: Set<number>;
  /** Auxiliary rows of the leaves that were read from disk. */
  readonly beside: WireRow[];
}

/** Merges a staged snapshot into its partition, leaf by leaf, while reads and writes continue. Once begun, an
 *  installation doesn't depend on the peer any more, and resumes after a restart. */
export class SnapshotInstaller {
  readonly #options: SnapshotInstallerOptions;
  readonly #repair: MerkleRepair;
  /** The vectors that are on disk beside their checkpoints. */
  readonly #savedBeside = new WeakSet<VersionVector>();

  constructor(options: SnapshotInstallerOptions, repair: MerkleRepair) {
    this.#options = options;
    this.#repair = repair;
  }

  /** Returns false if the snapshot is no longer needed (the log reaches far enough) or no longer complete. Rejects with
   *  Unavailable if the disk is full; `resume` then continues the installation. */
  async begin(partition: number, fetched: FetchedSnapshot): Promise<boolean> {
    const { pipeline } = this.#options;
    const p = pipeline.partition(partition);
    const plan = this.#planOf(p, fetched.vector);
    const available = new Set([...(await this.#options.store.staging.sums(partition)).keys(), ...fetched.unsent]);
    if ([...plan.left].some((leaf) => !available.has(leaf))) return false;
    const isBegun = await pipeline.alone(async () => {
      if (!wantsSnapshot(p.state, fetched.floor) || fetched.unsent.some((leaf) => p.damaged.has(leaf))) return false;
      // The unsent leaves go first: writes that arrive from now on must not be mistaken for earlier ones.
      const unsent = await this.#unsent(p, fetched);
      const unsentRead = withRows(unsent).length;
      const chosen = await this.#withStaged(p, plan, unsent);
      await this.#options.target.addWith(fetched.target, (settings) =>
        this.#step(p, plan, chosen, unsentRead, settings),
      );
      return true;
    });
    if (isBegun) await this.resume(partition);
    return isBegun;
  }

  /** Continues an installation that this run or an earlier one began. */
  async resume(partition: number): Promise<void> {
    const { pipeline, store } = this.#options;
    const p = pipeline.partition(partition);
    const [vector] = p.state.ahead?.values() ?? [];
    if (vector) {
      const plan = this.#planOf(p, vector);
      while (plan.left.size > 0)
        await pipeline.alone(async () => this.#step(p, plan, await this.#withStaged(p, plan, new Map()), 1));
    }
    await store.staging.drop(partition);
    // Retry entries that waited for one in the snapshot, as it may never be resent. In other partitions these are parts
    // of atomic batches.
    const waiting = this.#options.partitions.flatMap(({ id, state }) =>
      state.early.filter(
        ({ group }) => id === partition || group?.elsewhere.some((run) => run.partition === partition),
      ),
    );
    if (waiting.length > 0) await pipeline.receive(waiting);
  }

  #planOf({ id, state }: Partition, vector: VersionVector): Plan {
    const leaves = [...Array(2 ** this.#options.layout.leafBits).keys()];
    const left = new Set(leaves.filter((leaf) => !state.ahead?.has(leaf)));
    return { vector, removals: new Removals(this.#options.store, id, vector), left, beside: [] };
  }

  /** The leaves that the peer did not send. Nearly all are unchanged since the request. Changed leaves that don't
   *  fit into the first transaction are staged, as the peer would have sent them. */
  async #unsent(p: Partition, { unsent, askedAt, sums }: FetchedSnapshot): Promise<Map<number, SnapshotLeaf>> {
    const chosen = new Map<number, SnapshotLeaf>(unsent.map((leaf) => [leaf, "alike"]));
    const changed = unsent.filter((leaf) => !equalBytes(p.sums.inventoryOf(leaf), sums(leaf)));
    let room = stepWeight(this.#options.env.account, "replication");
    for (const leaf of changed) {
      const localRows = await this.#repair.readLeaves(p, [leaf]);
      const rows = new Map<string, PeerRow>();
      for (const [id, local] of localRows) {
        rows.set(id, { key: locate(this.#options, local.key), row: unsentRow(local.row, askedAt) });
        room -= 2 * storedWeight(local); // the transaction reads it again
      }
      if (room >= 0) chosen.set(leaf, rows);
      else {
        await this.#stage(p, leaf, rows.values());
        chosen.delete(leaf);
      }
    }
    return chosen;
  }

  /** The leaf gets no inventory, because it lacks what was removed here since the request. */
  async #stage(p: Partition, leaf: number, rows: Iterable<PeerRow>): Promise<void> {
    const body = encodeRows(
      Array.from(rows, ({ key: { bucket, key }, row }) => ({ bucket, key, body: encodeRow(row) })),
    );
    await this.#options.store.staging.put(p.id, [{ leaf, sum: UNKNOWN_SUM, body }]).catch((error: unknown) => {
      throw error instanceof DiskFullError ? diskFull("full") : error;
    });
  }

  /** Adds as many staged leaves from disk as fit in one transaction, and at least one. */
  async #withStaged(
    p: Partition,
    { left, beside }: Plan,
    chosen: Map<number, SnapshotLeaf>,
  ): Promise<Map<number, SnapshotLeaf>> {
    let bytes = 0;
    for (const leaf of left) {
      if (chosen.has(leaf)) continue;
      if (bytes >= this.#options.sizes.stepBytes) break;
      const body = await this.#options.store.staging.read(p.id, leaf);
      chosen.set(leaf, body && body.length > 0 ? this.#repair.decodeRows(decodeRows(body), p.id, beside) : "lost");
      bytes += body?.length ?? 0;
    }
    return chosen;
  }

  /** Installs as many of these leaves as one transaction can load of this node's own rows.
   *  @param leavesMin how many of the first leaves with rows it installs in any case
   *  @param more settings to commit with the leaves */
  async #step(
    p: Partition,
    plan: Plan,
    chosen: Map<number, SnapshotLeaf>,
    leavesMin: number,
    more: Commit["settings"] = [],
  ): Promise<void> {
    const { pipeline, env } = this.#options;
    pipeline.admitEntries();
    const wanted = withRows(chosen);
    // `#adopt` treats a garbled row as absent. Its leaf must be marked as damaged first, or the sums would still
    // include the row.
    const { leaves, weight } = await this.#repair.scrubStep(p, wanted, leavesMin);
    const later = wanted.slice(leaves.length);
    for (const leaf of later) chosen.delete(leaf);
    const beside = this.#repair.takeBeside(plan.beside, later);
    // The next step reads the later leaves from disk again.
    plan.beside.length = 0;
    await whileHolding(env.account, "replication", weight, () => this.#adopt(p, { ...plan, beside }, chosen, more));
  }

  /** Installs these leaves in one transaction. The last such transaction raises the partition's vector. */
  async #adopt(
    p: Partition,
    { vector, removals, left, beside }: Plan,
    chosen: ReadonlyMap<number, SnapshotLeaf>,
    more: Commit["settings"],
  ): Promise<void> {
    const { pipeline } = this.#options;
    const touched = withRows(chosen);
    const garbled: GarbledRow[] = [];
    const localRows = await this.#repair.readLeaves(p, touched, garbled);
    const removedAbove = await removals.read(p.state);
    const batch = pipeline.newBatch();
    const undo = p.sums.snapshot();
    const state = batch.state(p.id);
    const heals = touched.filter((leaf) => {
      const damage = p.damaged.get(leaf);
      return damage && snapshotHeals(state, damage.vector, vector);
    });
    const opened = [...rowsOf(this.#options, localRows, chosen)].map(([id, { key, row: snapshotRow }]) => {
      const localRow = localRows.get(id);
      const working = batch.addRow(id, key, localRow?.row ?? EMPTY_ROW, localRow?.bytes ?? 0);
      const row = openRow(working.row);
      adoptRow(state, row, { row: snapshotRow, vector }, removedAbove);
      return { working, row };
    });
    if (chosen.size === left.size) adoptVector(state, vector);
    else adoptLeaves(state, [...chosen.keys()], vector);
    for (const { working, row } of opened) {
      const { place, before } = working;
      foldStubs(stateOfLeaf(state, place.leaf), row);
      const { digestChange, inventoryChange } = batch.changeRow(working, row);
      p.sums.add(place.leaf, digestChange, inventoryChange, Number(isPresent(row)) - Number(isPresent(before)));
    }
    for (const leaf of heals) resum(p, leaf, batch.rows.values());
    await syncAuxRows(this.#options, batch, beside, garbled);
    const lost = [...chosen].filter(([, content]) => content === "lost").map(([leaf]) => leaf);
    const floors = state.floor
      .missingFrom(p.state.floor)
      .map(({ actor, to: seq }) => ({ partition: p.id, actor, seq }));
    const damaged = [...heals, ...lost].map((leaf) => ({
      partition: p.id,
      leaf,
      vector: lost.includes(leaf) ? stateOfLeaf(state, leaf).vector.encode() : null,
    }));
    const place = this.#savedBeside.has(vector) ? "saved" : "beside";
    const settings = [...snapshotCheckpoint(p.id, state, place), ...more];
    await pipeline.adopt(batch, { floors, sums: pipeline.sumsToSave([p]), damaged, settings }, undo);
    if (place === "beside") this.#savedBeside.add(vector);
    for (const leaf of chosen.keys()) left.delete(leaf);
    this.#repair.noteHealed(p, heals);
    // The rows of a lost leaf don't match the vector. Any owner can repair the leaf.
    for (const leaf of lost) this.#repair.quarantine(p.id, leaf);
  }
}

/** The leaves whose rows must be merged. */
function withRows(chosen: ReadonlyMap<number, SnapshotLeaf>): number[] {
  return [...chosen].filter(([, content]) => typeof content !== "string").map(([leaf]) => leaf);
}

/** The snapshot's version of every row that this node or the snapshot has. */
function rowsOf(
  hashing: Hashing,
  localRows: ReadonlyMap<string, StoredState>,
  chosen: ReadonlyMap<number, SnapshotLeaf>,
): Map<string, PeerRow> {
  const rows = new Map([...localRows].map(([id, { key }]) => [id, { key: locate(hashing, key), row: EMPTY_ROW }]));
  for (const content of chosen.values())
    if (typeof content !== "string") for (const [id, incoming] of content) rows.set(id, incoming);
  return rows;
}
