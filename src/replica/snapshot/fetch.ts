import { addDigest, readSum, rowInventory, type VersionVector, wantsSnapshot } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, EMPTY_BYTES, equalBytes } from "../../kernel/bytes.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import type { StagedLeaf } from "../../storage/store.ts";
import type { LocatedRow, MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import type { Partition } from "../rows/partitions.ts";
import { locate } from "../rows/row-ids.ts";
import type { BulkSource } from "../sync/host.ts";
import { ROWS } from "../sync/messages.ts";
import { SnapshotReader } from "../sync/snapshot-reader.ts";
import { Unavailable } from "../types/unavailable.ts";
import { SUM_BYTES, sumAt, UNKNOWN_SUM } from "./server.ts";
import { encodeRows } from "./staged-rows.ts";
import { decodeTarget, type Target } from "./target.ts";

// The resumable download of a partition's snapshot into a staging area.

const ROWS_TIMEOUT_MS = 30_000;

/** A peer's partition at one vector. This node already has the leaves that are not staged. */
export interface FetchedSnapshot {
  readonly vector: VersionVector;
  readonly floor: VersionVector;
  readonly target: Target;
  /** This node's vector at the time of the request. `unsent` lists the leaves that were equal on both nodes then. */
  readonly askedAt: VersionVector;
  readonly unsent: readonly number[];
  /** The inventories of the leaves at that time. */
  readonly sums: (leaf: number) => Uint8Array;
}

/** The staged leaves that are known to have all receipts up to a vector. An inventory doesn't cover receipts: a leaf
 *  has the same one after a request has added a value and another has removed it. */
export interface StagedLeaves {
  readonly vector: VersionVector;
  readonly leaves: Set<number>;
}

/** The progress of a partition's transfer, which outlasts a failed attempt. */
export interface FetchProgress {
  /** Null until this run has opened a snapshot. */
  readonly kept: { staged: StagedLeaves | null };
  /** The number of leaves that now match the peer's. */
  leaves(done: number): void;
  received(bytes: number): void;
}

/** Downloads to disk the leaves of a partition that this node is missing. Leaves that an earlier attempt staged aren't
 *  fetched again, whichever peer sent them, because leaves are identified by their inventories. */
export class SnapshotFetcher {
  readonly #options: MerkleRepairOptions;
  readonly #repair: MerkleRepair;
  readonly #peer: BulkSource;
  readonly #partition: Partition;
  readonly #progress: FetchProgress;
  readonly #leaves: readonly number[];

  constructor(
    options: MerkleRepairOptions,
    repair: MerkleRepair,
    peer: BulkSource,
    partition: number,
    progress: FetchProgress,
  ) {
    this.#options = options;
    this.#repair = repair;
    this.#peer = peer;
    this.#partition = options.pipeline.partition(partition);
    this.#progress = progress;
    this.#leaves = [...Array(2 ** options.layout.leafBits).keys()];
  }

  /** Returns null if a peer's log got here first. Rejects with LinkError, InputError, Unavailable, DamagedError or
   *  DiskFullError. */
  async run(): Promise<FetchedSnapshot | null> {
    for (let sent = 0; ;) {
      const link = await this.#peer.bulk();
      const { askedAt, mine } = await this.#options.pipeline.alone(async () => this.#localState());
      // Leaves that change faster than they arrive would be resent for ever. In that case, request all at one vector,
      // whatever the size.
      const whole = sent > 2 * this.#leaves.length;
      const { vectors } = this.#options;
      const { kept } = this.#progress;
      const known = await this.#withStaged(mine, kept.staged?.leaves);
      // Of the leaves that an earlier run has staged, nothing more is known than of this node's own.
      const stagedAt = known !== mine && { stagedAt: vectors.encode(kept.staged?.vector ?? askedAt) };
      const request = { known, vector: vectors.encode(askedAt), whole, ...stagedAt };
      const snapshot = await SnapshotReader.open(link, this.#options, { partition: this.#partition.id, ...request });
      const { leaves, staged, more } = snapshot.opened;
      const { vector, floor, target } = await this.#vectorsOf(snapshot);
      if (!wantsSnapshot(this.#partition.state, floor)) {
        snapshot.close();
        return null;
      }
      kept.staged = { vector, leaves: new Set(staged) };
      await this.#stage(snapshot, leaves, more);
      sent += leaves.length;
      if (more > 0) continue;
      const other = new Set([...leaves, ...staged]);
      const unsent = this.#leaves.filter((leaf) => !other.has(leaf));
      return {
        vector,
        floor,
        target,
        askedAt,
        unsent,
        sums: (leaf) => sumAt(mine, leaf),
      };
    }
  }

  /** Closes the snapshot if its vectors can't be read. */
  async #vectorsOf(snapshot: SnapshotReader): Promise<Pick<FetchedSnapshot, "vector" | "floor" | "target">> {
    const { vectors } = this.#options;
    try {
      const vector = await vectors.decode(this.#peer, this.#partition.id, snapshot.opened.vector);
      const floor = vectors.decodeFloors(snapshot.opened.floor, [vector])[0] as VersionVector;
      return { vector, floor, target: decodeTarget(snapshot.opened.target, this.#options.partitions.length) };
    } catch (error) {
      snapshot.close();
      throw error;
    }
  }

  #localState(): { readonly askedAt: VersionVector; readonly mine: Uint8Array } {
    const { sums, damaged, state } = this.#partition;
    const mine = sums.allInventories();
    for (const leaf of damaged.keys()) mine.set(UNKNOWN_SUM, leaf * SUM_BYTES);
    return { askedAt: state.vector.copy(), mine };
  }

  /** Appends the inventories of the staged leaves, if there are any. @param usable all if it is absent */
  async #withStaged(localSums: Uint8Array, usable?: ReadonlySet<number>): Promise<Uint8Array> {
    const staged = await this.#options.store.staging.sums(this.#partition.id);
    if (staged.size === 0) return localSums;
    const sumOf = (leaf: number): Uint8Array =>
      (usable?.has(leaf) === false ? undefined : staged.get(leaf)) ?? UNKNOWN_SUM;
    return concatBytes([localSums, ...this.#leaves.map(sumOf)]);
  }

  /** Rows come in the order of leaves. */
  async #stage(snapshot: SnapshotReader, leaves: readonly number[], more: number): Promise<void> {
    const expected = new Map(leaves.map((leaf, i) => [leaf, sumAt(snapshot.opened.sums, i)]));
    const remaining = [...leaves];
    let rows: LocatedRow[] = [];
    let waiting: StagedLeaf[] = [];
    let bytes = 0;
    const endLeaf = async (leaf: number): Promise<void> => {
      const sum = expected.get(leaf) ?? UNKNOWN_SUM;
      const staged = this.#encodeLeaf(leaf, rows, sum);
      if (staged.body.length > 0 && !equalBytes(staged.sum, sum)) await this.#refuse(leaf);
      waiting.push(staged);
      rows = [];
      bytes += staged.body.length;
      if (bytes < this.#options.sizes.stepBytes && remaining.length > 0) return;
      await this.#options.store.staging.put(this.#partition.id, waiting);
      for (const one of waiting) this.#progress.kept.staged?.leaves.add(one.leaf);
      this.#progress.leaves(this.#leaves.length - remaining.length - more);
      waiting = [];
      bytes = 0;
    };
    for await (const page of snapshot.rows()) {
      this.#progress.received(page.reduce((sum, { body }) => sum + body.length, 0));
      for (const row of page) {
        const place = locate(this.#options, row);
        const { partition, leaf } = place;
        if (partition !== this.#partition.id || !expected.has(leaf) || leaf < (remaining[0] ?? 0))
          throw new InputError("bad-copy", `record ${row.bucket}/${row.key} does not belong in this snapshot`);
        while (remaining[0] !== leaf) await endLeaf(remaining.shift() as number);
        rows.push({ place, body: row.body });
      }
    }
    for (let leaf = remaining.shift(); leaf !== undefined; leaf = remaining.shift()) await endLeaf(leaf);
  }

  /** Encodes a leaf for staging. An unreadable record must not block the others, so its leaf is staged without a
   *  body. */
  #encodeLeaf(leaf: number, rows: readonly LocatedRow[], expected: Uint8Array): StagedLeaf {
    const { id: partition } = this.#partition;
    const { sha256, salt } = this.#options;
    try {
      const sum = new Uint32Array(4);
      for (const { key, row } of this.#repair.decodeLocated(rows, partition).values())
        addDigest(sum, 0, rowInventory(sha256, salt, key.keyHash, row));
      const named = rows.map(({ place: { bucket, key }, body }) => ({ bucket, key, body }));
      return { leaf, sum: readSum(sum, 0), body: encodeRows(named) };
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      this.#options.env.log.error("copy.leaf-skipped", {
        partition,
        leaf,
        peer: this.#peer.node,
        reason: error.message,
      });
      return { leaf, sum: expected, body: EMPTY_BYTES };
    }
  }

  /** What the peer sent doesn't match its own inventory: the peer has lost some of the leaf. */
  async #refuse(leaf: number): Promise<never> {
    const link = await this.#peer.bulk();
    // A peer checks rows before it serves them, so this request makes it discover the damage.
    await callRpc(link, ROWS, { partition: this.#partition.id, leaves: [leaf], maxBytes: 1 }, ROWS_TIMEOUT_MS);
    throw new Unavailable("damaged", `leaf ${leaf} doesn't match its digest at ${this.#peer.node}`);
  }
}
