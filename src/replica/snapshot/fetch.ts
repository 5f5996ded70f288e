import { addDigest, readSum, VersionVector, wantsCopy } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { concatBytes, EMPTY_BYTES, equalBytes } from "../../core/kernel/bytes.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import type { StagedLeaf } from "../../storage/store.ts";
import type { MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import type { Partition } from "../rows/partitions.ts";
import type { BulkSource } from "../sync/host.ts";
import { ROWS, type WireRow } from "../sync/messages.ts";
import { SnapshotReader } from "../sync/snapshot-reader.ts";
import { Unavailable } from "../types/unavailable.ts";
import { SUM_BYTES, sumAt, UNKNOWN_SUM } from "./server.ts";
import { encodeRows } from "./staged-rows.ts";

// The resumable download of a partition's snapshot into a staging area.

const ROWS_TIMEOUT_MS = 30_000;

/** A partition as a peer has it at one vector. Leaves that are not staged are here already. */
export interface FetchedSnapshot {
  readonly vector: VersionVector;
  readonly floor: VersionVector;
  /** This node's vector when the peer was asked. `unsent` has the leaves that were alike then. */
  readonly askedAt: VersionVector;
  readonly unsent: readonly number[];
  /** The inventories of the leaves at that time. */
  readonly sums: (leaf: number) => Uint8Array;
}

/** Called while a fetch goes on. */
export interface FetchProgress {
  /** This many leaves are here as the peer has them. */
  leaves(done: number): void;
  received(bytes: number): void;
}

/** Brings to the disk what a peer has of a partition and this node lacks. What an earlier try left there needn't come again, whoever
 *  sent it: leaves are told apart by their inventories. */
export class SnapshotFetcher {
  readonly #o: MerkleRepairOptions;
  readonly #repair: MerkleRepair;
  readonly #peer: BulkSource;
  readonly #p: Partition;
  readonly #progress: FetchProgress;
  readonly #leaves: readonly number[];

  constructor(
    options: MerkleRepairOptions,
    repair: MerkleRepair,
    peer: BulkSource,
    partition: number,
    progress: FetchProgress,
  ) {
    this.#o = options;
    this.#repair = repair;
    this.#peer = peer;
    this.#p = options.pipeline.partition(partition);
    this.#progress = progress;
    this.#leaves = [...Array(2 ** options.layout.leafBits).keys()];
  }

  /** Returns null if the log of some peer was faster. Rejects with LinkError, InputError, Unavailable, DamagedError or DiskFullError. */
  async run(): Promise<FetchedSnapshot | null> {
    for (let sent = 0; ; ) {
      const link = await this.#peer.bulk();
      const { askedAt, mine } = await this.#o.pipeline.alone(async () => this.#mine());
      // Leaves that change faster than they come would be sent for ever: then all at one vector, however much it is.
      const whole = sent > 2 * this.#leaves.length;
      const asked = { known: await this.#withStaged(mine), vector: askedAt.encode(), whole };
      const copy = await SnapshotReader.open(link, this.#o, { partition: this.#p.id, ...asked });
      const { leaves = this.#leaves, staged = [], more = 0 } = copy.opened;
      const floor = VersionVector.decode(copy.opened.floor);
      if (!wantsCopy(this.#p.state, floor)) {
        copy.close();
        return null;
      }
      await this.#stage(copy, leaves, more);
      sent += leaves.length;
      if (more > 0) continue;
      const other = new Set([...leaves, ...staged]);
      const unsent = this.#leaves.filter((leaf) => !other.has(leaf));
      return {
        vector: VersionVector.decode(copy.opened.vector),
        floor,
        askedAt,
        unsent,
        sums: (leaf) => sumAt(mine, leaf),
      };
    }
  }

  #mine(): { readonly askedAt: VersionVector; readonly mine: Uint8Array } {
    const { sums, damaged, state } = this.#p;
    const mine = sums.allInventories();
    for (const leaf of damaged.keys()) mine.set(UNKNOWN_SUM, leaf * SUM_BYTES);
    return { askedAt: state.vector.copy(), mine };
  }

  /** Adds the inventories of the leaves that wait on the disk, if there are any. */
  async #withStaged(mine: Uint8Array): Promise<Uint8Array> {
    const staged = await this.#o.store.staging.sums(this.#p.id);
    if (staged.size === 0) return mine;
    return concatBytes([mine, ...this.#leaves.map((leaf) => staged.get(leaf) ?? UNKNOWN_SUM)]);
  }

  /** Rows come in the order of leaves. */
  async #stage(copy: SnapshotReader, leaves: readonly number[], more: number): Promise<void> {
    const expected = new Map(leaves.map((leaf, i) => [leaf, copy.opened.sums && sumAt(copy.opened.sums, i)]));
    const toCome = [...leaves];
    let rows: WireRow[] = [];
    let waiting: StagedLeaf[] = [];
    let bytes = 0;
    const endLeaf = async (leaf: number): Promise<void> => {
      const sum = expected.get(leaf);
      const staged = this.#staged(leaf, rows, sum);
      if (sum && staged.body.length > 0 && !equalBytes(staged.sum, sum)) await this.#refuse(leaf);
      waiting.push(staged);
      rows = [];
      bytes += staged.body.length;
      if (bytes < this.#o.sizes.stepBytes && toCome.length > 0) return;
      await this.#o.store.staging.put(this.#p.id, waiting);
      this.#progress.leaves(this.#leaves.length - toCome.length - more);
      waiting = [];
      bytes = 0;
    };
    for await (const some of copy.rows()) {
      this.#progress.received(some.reduce((sum, { body }) => sum + body.length, 0));
      for (const row of some) {
        const { partition, leaf } = this.#o.pipeline.place(row);
        if (partition !== this.#p.id || !expected.has(leaf) || leaf < (toCome[0] ?? 0))
          throw new InputError("bad-copy", `record ${row.bucket}/${row.key} has no place in this copy`);
        while (toCome[0] !== leaf) await endLeaf(toCome.shift() as number);
        rows.push(row);
      }
    }
    for (let leaf = toCome.shift(); leaf !== undefined; leaf = toCome.shift()) await endLeaf(leaf);
  }

  /** Makes a leaf ready for the disk. A record that nobody can read must not hold back the others: its leaf gets no body. */
  #staged(leaf: number, rows: readonly WireRow[], expected = UNKNOWN_SUM): StagedLeaf {
    const { id: partition } = this.#p;
    try {
      const sum = new Uint32Array(4);
      for (const { key, row } of this.#repair.decodeRows(rows, partition).values())
        addDigest(sum, 0, this.#repair.inventoryOf(key, row));
      return { leaf, sum: readSum(sum, 0), body: encodeRows(rows) };
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      this.#o.env.log.error("copy.leaf-skipped", { partition, leaf, peer: this.#peer.node, reason: error.message });
      return { leaf, sum: expected, body: EMPTY_BYTES };
    }
  }

  /** What the peer sent doesn't match its own inventory: the peer has lost some of the leaf. */
  async #refuse(leaf: number): Promise<never> {
    const link = await this.#peer.bulk();
    // Who is asked for rows looks at them first, and finds the damage.
    await callRpc(link, ROWS, { partition: this.#p.id, leaves: [leaf], maxBytes: 1 }, ROWS_TIMEOUT_MS);
    throw new Unavailable("damaged", `leaf ${leaf} doesn't add up at ${this.#peer.node}`);
  }
}
