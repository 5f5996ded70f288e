import {
  type ActorIndex,
  addDigest,
  decodeRow,
  leafOf,
  partitionOf,
  slotsOf,
  type VersionVector,
} from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import { equalBytes, toHex } from "../../kernel/bytes.ts";
import { DamagedError, type Store, type StoredRow, type StoreSnapshot } from "../../storage/store.ts";
import type { MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import { MerkleDigests } from "../rows/merkle-digests.ts";
import type { Partition } from "../rows/partitions.ts";
import { Unavailable } from "../types/unavailable.ts";

// Consistent snapshots of the raw rows and the raw log, below decryption, as the source of backups.

const MIB = 2 ** 20;
/** The most disk space that one snapshot takes on this node. A larger partition gets a snapshot of its own. */
export const SNAPSHOT_BYTES: number = 256 * MIB;
/** The space that a snapshot leaves free: a share of the disk, or a fixed amount if that is less. Imports have the same
 *  thresholds. */
const FREE_SHARE = 0.15;
const FREE_BYTES = 1024 * MIB;

/** A partition as of one commit. */
export interface RawSnapshot {
  readonly vector: VersionVector;
  /** The log has all entries between `floor` and `vector`. */
  readonly floor: VersionVector;
  readonly records: number;
  /** Null while a part of the partition is newer than its vector. */
  readonly digest: string | null;
}

export interface StoredOptions extends Pick<MerkleRepairOptions, "pipeline" | "partitions" | "layout"> {
  readonly repair: Pick<MerkleRepair, "scrub" | "inventoryOf">;
  /** The store below the decryption layer. */
  readonly store: Store;
  /** Returns what can be read of a row's body without a key. */
  readonly readable: (body: Uint8Array) => Uint8Array;
}

/** This node's data as it is stored on disk, so that encrypted buckets stay encrypted. For backups. */
export class RawData {
  readonly #options: StoredOptions;

  constructor(options: StoredOptions) {
    this.#options = options;
  }

  /** The index that the vectors share. */
  get actors(): ActorIndex {
    return present(this.#options.partitions[0], "a replica has partitions").actors;
  }

  get readLogOf(): Store["readLogOf"] {
    return this.#options.store.readLogOf.bind(this.#options.store);
  }

  /** All partitions as of one commit. */
  moment(): Promise<readonly RawSnapshot[]> {
    return this.#options.pipeline.alone(async () =>
      this.#options.partitions.map(({ state, sums }) => ({
        vector: state.vector.copy(),
        floor: state.floor.copy(),
        records: sums.records,
        digest: state.ahead ? null : toHex(sums.total()),
      })),
    );
  }

  /** Takes a snapshot of these partitions, or of as many as fit in one snapshot. Rejects with Unavailable while a
   *  partition is damaged or incomplete, and if there isn't enough disk space. */
  async snapshot(partitions: readonly number[]): Promise<RawRows> {
    const { pipeline, layout, store } = this.#options;
    const chosen = partitions.slice(0, await this.#countFitting()).map((id) => pipeline.partition(id));
    // The snapshot is of the last commit. No other commit may come between it and the vectors.
    const { opening, begun } = await pipeline.alone(async () => {
      if (chosen.some(({ state }) => state.ahead))
        throw new Unavailable(
          "busy",
          "this node is still catching up with its peers: use another node, or retry later",
        );
      const damaged = chosen.find((p) => p.damaged.size > 0);
      if (damaged) throw damagedPartition(damaged.id);
      const opening = store.openSnapshot(chosen.map(({ id }) => slotsOf(layout, id)));
      opening.catch(() => {}); // reported where it is awaited
      return { opening, begun: chosen.map(capture) };
    });
    try {
      return new RawRows(this.#options, await opening, begun);
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      for (const { id } of chosen) await this.#options.repair.scrub(id);
      throw new Unavailable("damaged", `${error.message}: take the backup from another node`);
    }
  }

  /** The number of partitions whose snapshot fits on the disk, by their average size. */
  async #countFitting(): Promise<number> {
    const { dataBytes, freeBytes, totalBytes } = await this.#options.store.usage();
    const partitionBytes = Math.max(1, dataBytes / this.#options.partitions.length);
    const availableBytes = freeBytes - Math.min(FREE_SHARE * totalBytes, FREE_BYTES);
    if (availableBytes < partitionBytes)
      throw new Unavailable(
        "disk-full",
        `a backup needs ${Math.ceil(partitionBytes / MIB)} MiB on this node for a snapshot of part of the data, and there is not enough disk space`,
      );
    return Math.max(1, Math.floor(Math.min(availableBytes, SNAPSHOT_BYTES) / partitionBytes));
  }
}

interface CapturedPartition {
  readonly id: number;
  readonly vector: VersionVector;
  /** What its rows must add up to. */
  readonly inventories: Uint8Array;
  readonly found: MerkleDigests;
}

function capture({ id, state, sums }: Partition): CapturedPartition {
  const found = new MerkleDigests(sums.recordCounts.length);
  return { id, vector: state.vector.copy(), inventories: sums.allInventories(), found };
}

/** Rows as they are stored, of several partitions as of one commit. */
export class RawRows {
  readonly #options: StoredOptions;
  readonly #snapshot: StoreSnapshot;
  readonly #partitions: ReadonlyMap<number, CapturedPartition>;
  #read = 0;

  constructor(options: StoredOptions, snapshot: StoreSnapshot, partitions: readonly CapturedPartition[]) {
    this.#options = options;
    this.#snapshot = snapshot;
    this.#partitions = new Map(partitions.map((partition) => [partition.id, partition]));
  }

  /** By partition. */
  get vectors(): ReadonlyMap<number, VersionVector> {
    return new Map([...this.#partitions].map(([id, { vector }]) => [id, vector]));
  }

  /** Returns the next rows in slot order, and none at the end. Rejects with Unavailable at the end if this disk has
   *  lost rows, because in a backup they would look deleted. */
  async next(maxBytes: number): Promise<readonly StoredRow[]> {
    if (this.#read >= this.#snapshot.rows) {
      await this.#check();
      return [];
    }
    const rows = await this.#snapshot.read(this.#read, maxBytes);
    this.#read += rows.length;
    for (const row of rows) if (!isAuxRow(row)) this.#count(row);
    return rows;
  }

  close(): Promise<void> {
    return this.#snapshot.close();
  }

  #count(row: StoredRow): void {
    const { layout, repair, readable } = this.#options;
    const { found } = present(this.#partitions.get(partitionOf(row.slot, layout)), "a copy has what was asked for");
    const inventory = repair.inventoryOf(row, decodeRow(readable(row.body)));
    addDigest(found.inventories, 4 * leafOf(row.slot, layout), inventory);
  }

  async #check(): Promise<void> {
    for (const { id, inventories, found } of this.#partitions.values()) {
      if (equalBytes(found.allInventories(), inventories)) continue;
      // The scrub marks the damage, and peers repair it.
      await this.#options.repair.scrub(id);
      throw damagedPartition(id);
    }
  }
}

function damagedPartition(id: number): Unavailable {
  return new Unavailable("damaged", `partition ${id} is damaged at this node: take the backup from another node`);
}
