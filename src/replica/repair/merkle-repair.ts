import type { Digest, Layout, Row } from "../../../crdt/index.ts";
import {
  addDigest,
  adoptRow,
  decodeRow,
  digestDelta,
  EMPTY_ROW,
  foldStubs,
  isPresent,
  leafOf,
  mayHeal,
  NO_DIGEST,
  openRow,
  readSum,
  repairRow,
  rowInventory,
  stateOfLeaf,
  type VersionVector,
} from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { equalBytes } from "../../kernel/bytes.ts";
import type { Env } from "../../runtime/env/env.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import { sumOfBodies } from "../../storage/byte-limit.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import { isDue, repairedDueRow } from "../expiry/expiry-index.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import { rowWeight } from "../rows/cell-weight.ts";
import type { Partition } from "../rows/partitions.ts";
import { type KeyLocation, locate, rowId } from "../rows/row-ids.ts";
import { rowPages, slotRanges } from "../rows/row-pages.ts";
import { stepWeight, whileHolding } from "../rows/row-steps.ts";
import type { BulkSource } from "../sync/host.ts";
import { ROWS, type RowsRequest, type RowsResponse, type WireRow } from "../sync/messages.ts";
import type { SnapshotSizes } from "../sync/snapshot-reader.ts";
import { SnapshotReader } from "../sync/snapshot-reader.ts";
import type { VectorExchange } from "../sync/vector-exchange.ts";
import type { Pipeline } from "../write/pipeline.ts";
import { Removals } from "../write/removals.ts";
import type { TransactionContext, WorkingRow } from "../write/transaction.ts";
import { type GarbledRow, syncAuxRows } from "./aux-row-sync.ts";
import { answerRows } from "./leaf-server.ts";

// Scrubbing and Merkle repair. They find what version vectors can't: rows that a disk has lost or garbled.

const BULK_TIMEOUT_MS = 30_000;
/** Leaves asked for in one request: a few rows each. */
const LEAVES_PER_REQUEST = 64;
/** Leaves that are checked together: a sixteenth of a partition. */
const LEAVES_AT_ONCE = 64;
/** How many bytes of rows this node requests at a time. A larger leaf is fetched as a snapshot. */
const ROWS_BYTES = 2 ** 20;
/** The most stubs (dots removed before they arrived) in a peer's reply: a few bytes could encode millions and block the
 *  event loop. A reply with more is refused, and requested again; stubs disappear as their entries arrive. */
const STUBS_AT_ONCE = 262_144;

export interface MerkleRepairOptions extends TransactionContext {
  readonly env: Env;
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly sizes: SnapshotSizes;
  readonly vectors: VectorExchange;
  readonly onDamage: (partition: number, leaf: number, healed: boolean) => void;
  /** Resolves true once this node's vector reaches `vector`. */
  readonly reached: (partition: number, vector: VersionVector, timeoutMs: number) => Promise<boolean>;
}

/** Leaves whose rows fit into memory together. */
export interface LeafStep {
  readonly leaves: readonly number[];
  /** What their rows will weigh in a transaction. */
  readonly weight: number;
}

/** Says whether a step ends after this number of leaves, whose rows have this weight. */
type IsStepFull = (leaves: number, weight: number) => boolean;

interface CountedRows extends LeafStep {
  /** What the rows of a leaf add up to. */
  readonly sumOf: (leaf: number) => Digest;
  /** The leaves in which a row has a bad checksum, apart from rows of the indexes by time. */
  readonly bad: ReadonlySet<number>;
  /** By leaf: the rows of those indexes that have a bad checksum. */
  readonly badIndexRows: ReadonlyMap<number, readonly GarbledRow[]>;
}

/** Finds damage and heals it: checks leaves, and compares rows with those of peers. Catch-up by snapshots uses this,
 *  too. Each change runs inside `pipeline.alone`, so that rows and vectors are consistent (I5). */
export class MerkleRepair {
  readonly #options: MerkleRepairOptions;
  repairedRows = 0;
  /** Changes when a leaf is found damaged or has healed. A read during which this changed may have returned damaged
   *  data. */
  damageChanges = 0;

  constructor(options: MerkleRepairOptions) {
    this.#options = options;
  }

  // ---- the leaf check

  /** Compares rows with the inventories of their leaves, and marks leaves that don't add up. Returns the damaged
   *  leaves. Writes continue, and wait only while suspect leaves are checked again. */
  async scrub(partition: number): Promise<number[]> {
    const { layout, pipeline } = this.#options;
    const p = pipeline.partition(partition);
    const leaves = leavesOf(layout);
    for (let at = 0; at < leaves.length; at += LEAVES_AT_ONCE) {
      const group = leaves.slice(at, at + LEAVES_AT_ONCE);
      const counted = await this.#countRows(p, group);
      await pipeline.alone(async () => {
        const isSound = (leaf: number): boolean =>
          !p.damaged.has(leaf) && !counted.bad.has(leaf) && equalBytes(p.sums.inventoryOf(leaf), counted.sumOf(leaf));
        const doubtful = group.filter((leaf) => !isSound(leaf) || counted.badIndexRows.has(leaf));
        if (doubtful.length > 0) await this.scrubNow(p, doubtful);
      });
    }
    return [...p.damaged.keys()];
  }

  /** Like `scrub`, for callers inside `pipeline.alone`. */
  async scrubNow(p: Partition, leaves: readonly number[] = leavesOf(this.#options.layout)): Promise<number[]> {
    await this.#checkLeaves(p, await this.#countRows(p, leaves));
    return [...p.damaged.keys()];
  }

  /** Like `scrubNow`, for as many of the first leaves as a transaction can load. A peer's rows don't tell how many
   *  these are: it may have deleted what takes gigabytes here.
   *  @param leavesMin how many leaves the step has in any case */
  async scrubStep(p: Partition, leaves: readonly number[], leavesMin = 1): Promise<LeafStep> {
    const counted = await this.#countStep(p, leaves, leavesMin);
    await this.#checkLeaves(p, counted);
    return counted;
  }

  /** The leaves that `scrubStep` would take. This marks none of them. */
  measureStep(p: Partition, leaves: readonly number[]): Promise<LeafStep> {
    return this.#countStep(p, leaves, 1);
  }

  #countStep(p: Partition, leaves: readonly number[], leavesMin: number): Promise<CountedRows> {
    const weightMax = stepWeight(this.#options.env.account, "replication");
    return this.#countRows(p, leaves, (count, weight) => count >= leavesMin && weight >= weightMax);
  }

  async #checkLeaves(p: Partition, { leaves, sumOf, bad, badIndexRows }: CountedRows): Promise<void> {
    const changesBefore = this.damageChanges;
    for (const leaf of leaves)
      this.#checkLeaf(p, leaf, digestDelta(p.sums.inventoryOf(leaf), sumOf(leaf)), bad.has(leaf));
    // No peer has this node's index rows, and one with a bad checksum would fail each snapshot of its leaf.
    const slotOf = (record: RowKey): number => locate(this.#options, record).slot;
    const repaired = [...badIndexRows.values()].flat().map((row) => repairedDueRow(row, slotOf));
    if (this.damageChanges !== changesBefore || repaired.length > 0) await this.#options.pipeline.saveDamage(repaired);
  }

  async #countRows(p: Partition, leaves: readonly number[], isFull?: IsStepFull): Promise<CountedRows> {
    const { store, layout } = this.#options;
    const sums = new Uint32Array(p.sums.inventories.length);
    const bad = new Set<number>();
    const badIndexRows = new Map<number, GarbledRow[]>();
    let [weight, lastLeaf] = [0, -1];
    const counted = (count: number): CountedRows => {
      return { leaves: leaves.slice(0, count), weight, sumOf: (leaf) => readSum(sums, 4 * leaf), bad, badIndexRows };
    };
    for (const range of slotRanges(layout, p.id, leaves))
      for await (const rows of rowPages(store, range))
        for (const read of rows) {
          const leaf = leafOf(read.slot, layout);
          // The slot of a damaged row may be wrong.
          if (isFull && read.body && leaf !== lastLeaf) {
            const before = leaves.indexOf(leaf);
            if (before > 0 && isFull(before, weight)) return counted(before);
            lastLeaf = leaf;
          }
          if (read.body === null && isDue(read)) badIndexRows.set(leaf, [...(badIndexRows.get(leaf) ?? []), read]);
          else if (read.body === null) bad.add(leaf);
          else if (!isAuxRow(read)) {
            const row = decodeRow(read.body);
            addDigest(sums, 4 * leaf, this.inventoryOf(read, row));
            weight += storedWeight({ row, bytes: read.body.length });
          }
        }
    return counted(leaves.length);
  }

  /** A marked leaf may be damaged again, and lose writes since it was marked. Then only a peer that has those writes,
   *  too, may heal it. */
  #checkLeaf(p: Partition, leaf: number, lack: Digest, hasBadRow: boolean): void {
    const known = p.damaged.get(leaf);
    if (known?.lack === null) this.#mark(p, leaf, lack);
    else if (known ? !equalBytes(known.lack, lack) : hasBadRow || !equalBytes(lack, NO_DIGEST))
      this.quarantine(p.id, leaf, lack);
  }

  inventoryOf(key: RowKey, row: Row): Digest {
    const { sha256, salt } = this.#options;
    return rowInventory(sha256, salt, locate(this.#options, key).keyHash, row);
  }

  /** Marks a leaf as damaged. It serves no snapshot from now on, and heals as a whole (docs/internals/storage.md,
   *  Damaged leaves). The next commit writes the damage record to disk. */
  quarantine(partition: number, leaf: number, lack: Digest | null = null): void {
    this.#mark(this.#options.pipeline.partition(partition), leaf, lack);
    this.#options.pipeline.rows.cache.clear(); // rows here may no longer be what the cache remembers of them
    this.#options.env.log.error("storage.damage", { partition, leaf });
    this.#options.onDamage(partition, leaf, false);
  }

  #mark(p: Partition, leaf: number, lack: Digest | null): void {
    const vector = stateOfLeaf(p.state, leaf).vector.copy();
    p.damaged.set(leaf, { vector, lack });
    this.damageChanges += 1;
    this.#options.pipeline.noteDamage(p.id, leaf, vector);
  }

  readonly answerRows = (request: RowsRequest): Promise<RowsResponse> =>
    this.#options.pipeline.alone(() => answerRows(this.#options, request, (p, leaf) => this.scrubNow(p, [leaf])));

  // ---- rows from a peer

  /** Compares a peer's rows of these leaves with those here. Damaged leaves heal if its vector allows that. Returns how
   *  many healed. */
  async compareLeaves(peer: BulkSource, partition: number, leaves: readonly number[]): Promise<number> {
    let healed = 0;
    for (let at = 0; at < leaves.length; at += LEAVES_PER_REQUEST)
      healed += await this.#compareSome(peer, partition, leaves.slice(at, at + LEAVES_PER_REQUEST));
    return healed;
  }

  /** A response may end early, and omits leaves that are damaged at the peer. So the rest is requested until nothing
   *  more arrives. */
  async #compareSome(peer: BulkSource, partition: number, leaves: readonly number[]): Promise<number> {
    let healed = 0;
    for (let left = leaves; left.length > 0;) {
      await this.#count(partition, left);
      const link = await peer.bulk();
      const request = { partition, leaves: left, maxBytes: ROWS_BYTES };
      const reply = await callRpc(link, ROWS, request, BULK_TIMEOUT_MS);
      const received = left.filter((leaf) => reply.sound.includes(leaf));
      const large = left.filter((leaf) => reply.large?.includes(leaf));
      if (received.length + large.length === 0) break;
      healed += await this.#compare(peer, partition, received, reply.rows, reply.vector);
      for (const leaf of large) {
        const snapshot = await SnapshotReader.open(link, this.#options, { partition, leaves: [leaf] });
        healed += await this.#compare(peer, partition, [leaf], await snapshot.all(), snapshot.opened.vector);
      }
      left = left.filter((leaf) => !received.includes(leaf) && !large.includes(leaf));
    }
    return healed;
  }

  async #compare(
    peer: BulkSource,
    partition: number,
    leaves: readonly number[],
    rows: readonly WireRow[],
    encoded: Uint8Array,
  ): Promise<number> {
    if (leaves.length === 0) return 0;
    const vector = await this.#options.vectors.decode(peer, partition, encoded);
    const beside: WireRow[] = [];
    const remote = { rows: this.decodeRows(rows, partition, beside), vector, beside };
    // Healing needs a local vector that covers the peer's, so first wait for entries that are in flight.
    await this.#options.reached(partition, remote.vector, 5_000);
    const { pipeline, env } = this.#options;
    let healed = 0;
    for (let left = leaves; left.length > 0;)
      await pipeline.alone(async () => {
        pipeline.admitEntries();
        const step = await this.scrubStep(pipeline.partition(partition), left);
        left = left.slice(step.leaves.length);
        const now = { ...remote, beside: this.takeBeside(beside, left) };
        const weight = step.weight + 2 * sumOfBodies(rows);
        healed += await whileHolding(env.account, "replication", weight, () =>
          this.#reconcile(partition, step.leaves, now),
        );
      });
    return healed;
  }

  /** Takes the auxiliary rows out of this list, except for those of the leaves that a later step handles. */
  takeBeside(beside: WireRow[], later: readonly number[]): WireRow[] {
    const taken: WireRow[] = [];
    for (const row of beside.splice(0))
      (later.length > 0 && later.includes(locate(this.#options, row).leaf) ? beside : taken).push(row);
    return taken;
  }

  /** Counts the rows of marked leaves that were not counted in this run. That is done before a peer is asked: its
   *  vector must reach the vector that this node has then. */
  async #count(partition: number, leaves: readonly number[]): Promise<void> {
    const { pipeline } = this.#options;
    const p = pipeline.partition(partition);
    const uncounted = leaves.filter((leaf) => p.damaged.get(leaf)?.lack === null);
    if (uncounted.length > 0) await pipeline.alone(() => this.scrubNow(p, uncounted));
  }

  /** @param beside receives the auxiliary rows */
  decodeRows(rows: readonly WireRow[], partition: number, beside: WireRow[] = []): Map<string, PeerRow> {
    const located = rows.map((row) => ({ place: locate(this.#options, row), body: row.body }));
    return this.decodeLocated(located, partition, beside);
  }

  decodeLocated(rows: readonly LocatedRow[], partition: number, beside: WireRow[] = []): Map<string, PeerRow> {
    const decoded = new Map<string, PeerRow>();
    let stubsLeft = STUBS_AT_ONCE;
    for (const { place, body } of rows) {
      const { bucket, key } = place;
      if (place.partition !== partition) throw new InputError("bad-frame", "a row of another partition");
      if (isAuxRow({ bucket })) {
        beside.push({ bucket, key, body });
        continue;
      }
      const row = decodeNamed({ bucket, key, body }, stubsLeft);
      stubsLeft -= row.stubs.size;
      decoded.set(rowId(place), { key: place, row });
    }
    return decoded;
  }

  /** @param leaves leaves that were just scrubbed, and that the peer reports as sound. Rows of other leaves prove nothing */
  async #reconcile(
    partition: number,
    leaves: readonly number[],
    remote: {
      rows: ReadonlyMap<string, { key: RowKey; row: Row }>;
      vector: VersionVector;
      beside: readonly WireRow[];
    },
  ): Promise<number> {
    const { pipeline } = this.#options;
    const p = pipeline.partition(partition);
    const batch = pipeline.newBatch();
    const undo = p.sums.snapshot();
    const garbled: GarbledRow[] = [];
    const local = await this.readLeaves(p, leaves, garbled);
    const heals = leaves.filter((leaf) => {
      const damagedAt = p.damaged.get(leaf);
      return damagedAt && mayHeal(stateOfLeaf(p.state, leaf), damagedAt.vector, remote.vector);
    });
    const removedAbove = await new Removals(this.#options.store, partition, remote.vector).read(p.state);
    const keys = new Map([...local].map(([id, { key }]) => [id, key]));
    for (const [id, { key }] of remote.rows) keys.set(id, key);
    for (const [id, key] of keys) {
      const place = pipeline.place(key);
      const held = local.get(id);
      // A row whose key is garbled lies in another slot than its key says. It would damage its leaf for ever.
      if (held && held.slot !== place.slot && heals.includes(leafOf(held.slot, this.#options.layout)))
        batch.forget({ ...held.key, slot: held.slot });
      if (!leaves.includes(place.leaf)) continue;
      const working = batch.addRow(id, place, held?.row ?? EMPTY_ROW, held?.bytes ?? 0);
      const incoming = { row: remote.rows.get(id)?.row ?? EMPTY_ROW, vector: remote.vector };
      const row = openRow(working.row);
      const state = stateOfLeaf(p.state, place.leaf);
      if (heals.includes(place.leaf)) {
        adoptRow(state, row, incoming, removedAbove);
        foldStubs(state, row);
        batch.changeRow(working, row);
      } else if (!p.damaged.has(place.leaf) && repairRow(state, row, incoming, removedAbove) > 0) {
        this.repairedRows += 1;
        const { digestChange, inventoryChange } = batch.changeRow(working, row);
        p.sums.add(
          place.leaf,
          digestChange,
          inventoryChange,
          Number(isPresent(working.row)) - Number(isPresent(working.before)),
        );
      }
    }
    for (const leaf of heals) resum(p, leaf, batch.rows.values());
    await syncAuxRows(this.#options, batch, remote.beside, garbled);
    const damaged = heals.map((leaf) => ({ partition, leaf, vector: null }));
    await pipeline.adopt(batch, { sums: pipeline.sumsToSave([p]), damaged }, undo);
    this.noteHealed(p, heals);
    return heals.length;
  }

  /** Call only once the healed rows are durable: until then, a reader would mistake the remains of the leaf for the
   *  complete leaf. */
  noteHealed(p: Partition, leaves: readonly number[]): void {
    for (const leaf of leaves) {
      p.damaged.delete(leaf);
      p.failedHeals = 0;
      this.damageChanges += 1;
      this.#options.onDamage(p.id, leaf, true);
    }
  }

  /** This node's rows of some leaves, as stored. A row with a bad checksum counts as empty.
   *  @param garbled receives the keys of auxiliary rows that have a bad checksum */
  async readLeaves(
    p: Partition,
    leaves: readonly number[],
    garbled: GarbledRow[] = [],
  ): Promise<Map<string, StoredState>> {
    const stored = new Map<string, StoredState>();
    for (const range of slotRanges(this.#options.layout, p.id, leaves))
      for await (const rows of rowPages(this.#options.store, range))
        for (const { bucket, key, slot, body } of rows) {
          if (isAuxRow({ bucket })) {
            if (!body) garbled.push({ bucket, key, slot });
            continue;
          }
          const row = body ? decodeRow(body) : EMPTY_ROW;
          stored.set(rowId({ bucket, key }), { key: { bucket, key }, slot, row, bytes: body?.length ?? 0 });
        }
    return stored;
  }
}

function leavesOf({ leafBits }: Layout): number[] {
  return [...Array(2 ** leafBits).keys()];
}

function decodeNamed({ bucket, key, body }: WireRow, maxStubs: number): Row {
  try {
    return decodeRow(body, maxStubs);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw new InputError(error.slug, `record ${bucket}/${key} can't be read: ${error.message}`);
  }
}

/** A peer's encoded row, with the location of its key. */
export interface LocatedRow {
  readonly place: KeyLocation;
  readonly body: Uint8Array;
}

/** A peer's row. It keeps its location, because each lookup costs a hash. */
export interface PeerRow {
  readonly key: KeyLocation;
  readonly row: Row;
}

/** A row as it is stored here. */
export interface StoredState {
  readonly key: RowKey;
  readonly slot: number;
  /** Empty, and of 0 bytes, if its checksum is bad. */
  readonly row: Row;
  readonly bytes: number;
}

/** A stored row in a transaction, which also encodes it again. */
export function storedWeight({ row, bytes }: Pick<StoredState, "row" | "bytes">): number {
  return rowWeight(row, bytes) + bytes;
}

/** Sets the sums of a healed leaf to those of its present rows, all of which were compared with a sound peer's. To be
 *  called before anything is written in this batch: the commit adds what that changes. */
export function resum(p: Partition, leaf: number, rows: Iterable<WorkingRow>): void {
  p.sums.clearLeaf(leaf);
  for (const { place, digests, row } of rows)
    if (place.leaf === leaf) p.sums.add(leaf, digests.digest, digests.inventory, Number(isPresent(row)));
}
