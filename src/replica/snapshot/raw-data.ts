import { addDigest, decodeRow, leafOf, partitionOf, slotsOf, type VersionVector } from "../../../crdt/index.ts";
import { present } from "../../core/kernel/assert.ts";
import { equalBytes, toHex } from "../../core/kernel/bytes.ts";
import { DamagedError, type Store, type StoreCopy, type StoredRow } from "../../storage/store.ts";
import type { MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import { MerkleDigests } from "../rows/merkle-digests.ts";
import type { Partition } from "../rows/partitions.ts";
import { Unavailable } from "../types/unavailable.ts";

// Consistent snapshots of the raw rows and the raw log, below decryption, as the source of backups.

const MIB = 2 ** 20;
/** The most bytes that one copy takes on this node's disk. A partition that is larger is copied alone. */
const COPY_BYTES = 256 * MIB;
/** What stays free beside a copy: a share of the disk, or an amount if that is less. Imports are refused below the same marks. */
const FREE_SHARE = 0.15;
const FREE_BYTES = 1024 * MIB;

/** A partition as of one commit. */
export interface RawSnapshot {
  readonly vector: VersionVector;
  /** The log has all entries between this vector and the other one. */
  readonly floor: VersionVector;
  readonly records: number;
  /** Null while a part of the partition is newer than its vector. */
  readonly digest: string | null;
}

export interface StoredOptions extends Pick<MerkleRepairOptions, "pipeline" | "partitions" | "layout"> {
  readonly repair: Pick<MerkleRepair, "scrub" | "inventoryOf">;
  /** The store below the one that opens encrypted buckets. */
  readonly store: Store;
  /** Returns what can be read of a row's body without a key. */
  readonly readable: (body: Uint8Array) => Uint8Array;
}

/** The data of this node as it lies on disk, so that encrypted buckets stay encrypted. For backups. */
export class RawData {
  readonly #o: StoredOptions;

  constructor(options: StoredOptions) {
    this.#o = options;
  }

  get readLogOf(): Store["readLogOf"] {
    return this.#o.store.readLogOf.bind(this.#o.store);
  }

  /** All partitions as of one commit. */
  moment(): Promise<readonly RawSnapshot[]> {
    return this.#o.pipeline.alone(async () =>
      this.#o.partitions.map(({ state, sums }) => ({
        vector: state.vector.copy(),
        floor: state.floor.copy(),
        records: sums.records,
        digest: state.ahead ? null : toHex(sums.total()),
      })),
    );
  }

  /** Copies the rows of these partitions, or of the first ones if that is enough for one copy. Rejects with Unavailable while a partition
   *  is damaged or incomplete, and if the disk has no room for a copy. */
  async copy(partitions: readonly number[]): Promise<RawRows> {
    const { pipeline, layout, store } = this.#o;
    const chosen = partitions.slice(0, await this.#fitting()).map((id) => pipeline.partition(id));
    // The copy is of the last commit, and no other may come between it and the vectors.
    const { opening, begun } = await pipeline.alone(async () => {
      if (chosen.some(({ state }) => state.ahead))
        throw new Unavailable("busy", "this node still copies data from others: ask another one, or ask again");
      const damaged = chosen.find((p) => p.damaged.size > 0);
      if (damaged) throw damagedPartition(damaged.id);
      const opening = store.openCopy(chosen.map(({ id }) => slotsOf(layout, id)));
      opening.catch(() => {}); // told by who waits for it
      return { opening, begun: chosen.map(momentOf) };
    });
    try {
      return new RawRows(this.#o, await opening, begun);
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      for (const { id } of chosen) await this.#o.repair.scrub(id);
      throw new Unavailable("damaged", `${error.message}: ask another node for a backup`);
    }
  }

  /** The number of partitions whose copy fits on the disk, by their average size. */
  async #fitting(): Promise<number> {
    const { dataBytes, freeBytes, totalBytes } = await this.#o.store.usage();
    const each = Math.max(1, dataBytes / this.#o.partitions.length);
    const room = freeBytes - Math.min(FREE_SHARE * totalBytes, FREE_BYTES);
    if (room < each)
      throw new Unavailable(
        "disk-full",
        `a backup needs a copy of a part of the data on this node's disk (${Math.ceil(each / MIB)} MiB), and there is no room for it`,
      );
    return Math.max(1, Math.floor(Math.min(room, COPY_BYTES) / each));
  }
}

interface CopiedPartition {
  readonly id: number;
  readonly vector: VersionVector;
  /** What its rows must add up to. */
  readonly inventories: Uint8Array;
  readonly found: MerkleDigests;
}

function momentOf({ id, state, sums }: Partition): CopiedPartition {
  const found = new MerkleDigests(sums.recordCounts.length);
  return { id, vector: state.vector.copy(), inventories: sums.allInventories(), found };
}

/** Rows as they are stored, of several partitions as of one commit. */
export class RawRows {
  readonly #o: StoredOptions;
  readonly #copy: StoreCopy;
  readonly #partitions: ReadonlyMap<number, CopiedPartition>;
  #read = 0;

  constructor(options: StoredOptions, copy: StoreCopy, partitions: readonly CopiedPartition[]) {
    this.#o = options;
    this.#copy = copy;
    this.#partitions = new Map(partitions.map((one) => [one.id, one]));
  }

  /** By partition. */
  get vectors(): ReadonlyMap<number, VersionVector> {
    return new Map([...this.#partitions].map(([id, { vector }]) => [id, vector]));
  }

  /** Returns the next rows in the order of their slots; none at the end. Rejects with Unavailable at the end if rows are lost on this disk:
   *  in a backup, they would pass for deleted ones. */
  async next(maxBytes: number): Promise<readonly StoredRow[]> {
    if (this.#read >= this.#copy.rows) {
      await this.#check();
      return [];
    }
    const rows = await this.#copy.read(this.#read, maxBytes);
    this.#read += rows.length;
    for (const row of rows) if (!isAuxRow(row)) this.#count(row);
    return rows;
  }

  close(): Promise<void> {
    return this.#copy.close();
  }

  #count(row: StoredRow): void {
    const { layout, repair, readable } = this.#o;
    const { found } = present(this.#partitions.get(partitionOf(row.slot, layout)), "a copy has what was asked for");
    const inventory = repair.inventoryOf(row, decodeRow(readable(row.body)));
    addDigest(found.inventories, 4 * leafOf(row.slot, layout), inventory);
  }

  async #check(): Promise<void> {
    for (const { id, inventories, found } of this.#partitions.values()) {
      if (equalBytes(found.allInventories(), inventories)) continue;
      // It marks the damage, and peers heal it.
      await this.#o.repair.scrub(id);
      throw damagedPartition(id);
    }
  }
}

function damagedPartition(id: number): Unavailable {
  return new Unavailable("damaged", `partition ${id} is damaged at this node: ask another one for a backup`);
}
