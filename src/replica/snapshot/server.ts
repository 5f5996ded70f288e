import { slotsOf, type VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, equalBytes } from "../../kernel/bytes.ts";
import type { Timer } from "../../runtime/env/env.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import { sumOfBodies } from "../../storage/byte-limit.ts";
import { DamagedError, type StoredRow, type StoreSnapshot } from "../../storage/store.ts";
import type { MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import { stepWeight } from "../rows/row-steps.ts";
import type { DifferingLeaves, SnapshotOpen, SnapshotOpened, SnapshotRead, SnapshotRows } from "../sync/messages.ts";
import { Unavailable } from "../types/unavailable.ts";
import { IdempotentLeaves } from "./idempotent-leaves.ts";
import type { SnapshotTarget } from "./target.ts";

// The serving side of snapshot transfer, for peers that the log can't bring up to date.

/** The size of a leaf's inventory. Inventories are sent one after the other. */
export const SUM_BYTES = 16;

export function sumAt(sums: Uint8Array, index: number): Uint8Array {
  return sums.subarray(index * SUM_BYTES, (index + 1) * SUM_BYTES);
}

/** No leaf has this inventory, so a leaf for which a peer reports it is always sent. */
export const UNKNOWN_SUM: Uint8Array = new Uint8Array(SUM_BYTES).fill(0xff);

const MAX_SNAPSHOTS = 4;
const IDLE_MS = 60_000;

export interface SnapshotServerOptions extends MerkleRepairOptions {
  readonly target: Pick<SnapshotTarget, "forSnapshot">;
}

interface OpenSnapshot {
  readonly snapshot: StoreSnapshot;
  timer: Timer;
  /** The rows of the last response. They may wait on the link until the peer asks for more. */
  readonly claim: MemoryClaim;
  /** A row that is being sent in pieces, cached so that it is read only once. */
  large: { readonly offset: number; readonly row: StoredRow } | null;
}

/** Serves snapshots of partitions to peers, each at one vector (docs/internals/data.md, Rows). Leaves that are equal on
 *  both nodes are omitted, and rows that are too large for a response are sent in pieces. Writes continue meanwhile. */
export class SnapshotServer {
  readonly #options: SnapshotServerOptions;
  readonly #repair: MerkleRepair;
  readonly #receiptLeaves: IdempotentLeaves;
  readonly #snapshots = new Map<number, OpenSnapshot>();
  #opening = 0;
  #nextId = 1;
  /** How often a peer was told to use another owner or to retry later. */
  refused = 0;

  constructor(options: SnapshotServerOptions, repair: MerkleRepair) {
    this.#options = options;
    this.#repair = repair;
    this.#receiptLeaves = new IdempotentLeaves(options);
  }

  /** The number of snapshots that peers are fetching now. */
  get served(): number {
    return this.#snapshots.size + this.#opening;
  }

  async open(request: SnapshotOpen): Promise<SnapshotOpened> {
    if (this.served >= MAX_SNAPSHOTS) {
      this.refused += 1;
      throw new Unavailable("busy", "this node is serving its maximum number of snapshots; use another owner");
    }
    this.#opening += 1;
    try {
      if ("known" in request) await this.#receiptLeaves.refresh();
      // The snapshot is of the last commit, and no other commit may come between it and the vector. The slow copying is
      // awaited outside.
      const begun = await this.#options.pipeline.alone(() => this.#begin(request));
      const snapshot = await begun.opening;
      const id = this.#nextId++;
      const claim = this.#options.env.account.claim("replication");
      this.#snapshots.set(id, { snapshot, timer: this.#idleTimer(id), claim, large: null });
      const { staged } = begun;
      const vector = this.#options.vectors.encode(begun.vector);
      const floor = this.#options.vectors.encode(begun.floor, begun.vector);
      const leaves = begun.leaves.slice(0, snapshot.ranges);
      const more = begun.leaves.length - leaves.length;
      const sums = concatBytes(leaves.map((leaf) => sumAt(begun.sums, leaf)));
      const target = more === 0 && begun.target;
      return { id, rows: snapshot.rows, vector, floor, leaves, sums, staged, more, ...(target && { target }) };
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      await this.#repair.scrub(request.partition);
      throw damaged();
    } finally {
      this.#opening -= 1;
    }
  }

  async #begin(request: SnapshotOpen): Promise<{
    readonly opening: Promise<StoreSnapshot>;
    readonly leaves: readonly number[];
    readonly staged: number[];
    readonly sums: Uint8Array;
    readonly vector: VersionVector;
    readonly floor: VersionVector;
    readonly target: Uint8Array[] | undefined;
  }> {
    const { pipeline, store, layout } = this.#options;
    const p = pipeline.partition(request.partition);
    // During an installation, the leaves are at different vectors.
    if (p.state.ahead)
      throw new Unavailable("busy", "this node is installing a snapshot of this partition; retry later");
    const sums = p.sums.allInventories();
    const isNamed = "leaves" in request;
    const { leaves, staged } = isNamed ? { leaves: request.leaves, staged: [] } : await this.#compare(sums, request);
    // A damaged leaf is never served: a node that is behind the log would mistake lost rows for deletions. A peer that
    // sends its sums verifies what it receives. If it names the leaves, this node verifies them.
    if (isNamed) await this.#repair.scrubNow(p, leaves);
    if (isNamed ? leaves.some((leaf) => p.damaged.has(leaf)) : p.damaged.size > 0) throw damaged();
    const maxBytes = isNamed || request.whole ? undefined : this.#options.sizes.partBytes;
    const opening = store.openSnapshot(
      leaves.map((leaf) => slotsOf(layout, p.id, leaf)),
      maxBytes,
    );
    opening.catch(() => {}); // reported where it is awaited
    const target = isNamed ? undefined : this.#options.target.forSnapshot();
    return { opening, leaves, staged, sums, vector: p.state.vector.copy(), floor: p.state.floor.copy(), target };
  }

  async #compare(sums: Uint8Array, { partition, known, vector, stagedAt }: DifferingLeaves): Promise<ComparedLeaves> {
    return compareLeaves(sums, known, {
      own: await this.#findUnseenRequests(partition, vector),
      staged: await this.#findUnseenRequests(partition, stagedAt),
    });
  }

  /** Returns a predicate: does a leaf have applied idempotent requests above this vector of the peer? */
  async #findUnseenRequests(partition: number, vector: Uint8Array | undefined): Promise<(leaf: number) => boolean> {
    if (!vector) return () => false;
    // If the peer has more than this, it only gets more leaves than it needs.
    const above = this.#options.vectors.decodeAtLeast(partition, vector);
    const receiptLeaves = await this.#receiptLeaves.refresh();
    const first = partition * 2 ** this.#options.layout.leafBits;
    return (leaf) => receiptLeaves.hasAbove(first + leaf, above);
  }

  async read({ id, offset, maxBytes, skip }: SnapshotRead): Promise<SnapshotRows> {
    const open = this.#snapshots.get(id);
    if (!open) throw new InputError("unknown-copy", "this snapshot is closed; open a new one");
    open.timer.cancel();
    open.timer = this.#idleTimer(id);
    const { env, sizes } = this.#options;
    const bytes = stepWeight(env.account, "replication", Math.min(maxBytes, sizes.answerBytes));
    const rows = open.large?.offset === offset ? [open.large.row] : await open.snapshot.read(offset, bytes);
    open.large = null;
    if (this.#snapshots.has(id)) open.claim.resize(sumOfBodies(rows));
    const [first] = rows;
    if (!first || (skip === 0 && first.body.length <= bytes)) return { rows: rows.map(toWireRow) };
    open.large = { offset, row: first };
    const piece = first.body.subarray(skip, skip + bytes);
    return { rows: [{ ...toWireRow(first), body: piece }], left: first.body.length - skip - piece.length };
  }

  async close(id: number): Promise<void> {
    const open = this.#snapshots.get(id);
    this.#snapshots.delete(id);
    open?.timer.cancel();
    open?.claim.release();
    await open?.snapshot.close();
  }

  #idleTimer(id: number): Timer {
    return this.#options.env.timers.after(IDLE_MS, () => void this.close(id));
  }

  async stop(): Promise<void> {
    for (const id of [...this.#snapshots.keys()]) await this.close(id);
  }
}

function damaged(): Unavailable {
  return new Unavailable("damaged", "this partition is damaged here; use another owner");
}

interface ComparedLeaves {
  /** The leaves that the peer is missing. */
  readonly leaves: number[];
  /** The leaves that it has only staged from earlier snapshots. */
  readonly staged: number[];
}

function compareLeaves(
  sums: Uint8Array,
  known: Uint8Array,
  lacksRequests: Readonly<Record<"own" | "staged", (leaf: number) => boolean>>,
): ComparedLeaves {
  if (known.length !== sums.length && known.length !== 2 * sums.length)
    throw new InputError("bad-frame", "the requesting node has a different number of leaves");
  const differing: number[] = [];
  const staged: number[] = [];
  for (let leaf = 0; leaf < sums.length / SUM_BYTES; leaf++) {
    const localSum = sumAt(sums, leaf);
    if (equalBytes(localSum, sumAt(known, leaf)) && !lacksRequests.own(leaf)) continue;
    const isStaged = equalBytes(localSum, sumAt(known, sums.length / SUM_BYTES + leaf));
    (isStaged && !lacksRequests.staged(leaf) ? staged : differing).push(leaf);
  }
  return { leaves: differing, staged };
}

const toWireRow = ({ bucket, key, body }: StoredRow): SnapshotRows["rows"][number] => ({ bucket, key, body });
