import type { Digest, Dot, Layout, PartitionState } from "../../../crdt/index.ts";
import { decodeEntry, dotKey, emptyPartition, leafOf, VersionVector } from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import type { ActorId, NodeId } from "../../kernel/ids.ts";
import type { LogRecord, Store, StoreState } from "../../storage/store.ts";
import type { BadEntry } from "../types/status.ts";
import { MerkleDigests } from "./merkle-digests.ts";
import { readSnapshotCheckpoint } from "./snapshot-checkpoint.ts";
import { decodeAck, loadVectors, type StoredPartition } from "./stored-vectors.ts";

// The in-memory state of each partition (vectors, digests, damage), and its recovery from a checkpoint and the log.

/** A partition on this node, as of the last durable commit (I1: nothing later is visible to anyone). */
export interface Partition extends StoredPartition {
  state: PartitionState;
  readonly sums: MerkleDigests;
  /** The damaged leaves, by their number. */
  readonly damaged: Map<number, Damage>;
  /** The number of consecutive repairs after which leaves stayed damaged, although all other owners were reachable. */
  failedHeals: number;
  /** What each other owner has acknowledged. */
  readonly acks: Map<NodeId, VersionVector>;
  /** For each other owner: the last vector that it reported in this run and that this node had already reached. */
  readonly caughtUpWith: Map<NodeId, VersionVector>;
  /** For each other owner: its vector at the last request in this run, and the time of that request (monotonic ms). */
  readonly shown: Map<NodeId, { readonly vector: VersionVector; readonly askedMs: number }>;
  /** The owners whose `acks` may cover entries that this node is missing. */
  readonly leading: Set<NodeId>;
  /** What the watermarks of all owners prove together (replica/watermarks/stable-vectors.ts). Null while they prove
   *  nothing. */
  stable: Stable | null;
  /** By actor: from which seq on its entries are dropped, because one of them can't be applied
   *  (replica/write/quarantine.ts). */
  readonly quarantined: Map<ActorId, { readonly from: number; droppedUpTo: number; readonly cause: BadEntry }>;
}

export interface Stable {
  /** Every owner has reached this vector, and this node has everything that each owner had written when it reached
   *  it. */
  readonly vector: VersionVector;
  /** This node has all that was written before this time and that any owner still has (monotonic ms). */
  readonly completeMs: number;
}

/** After this many attempts, the entries that were in flight have arrived, and no peer will repair the leaves. */
const HEALS_MAX = 3;

/** Do this partition's damaged leaves wait for `starling repair --accept`? */
export function isBeyondHealing({ damaged, failedHeals }: Partition): boolean {
  return damaged.size > 0 && failedHeals >= HEALS_MAX;
}

/** What is known of a damaged leaf (docs/internals/storage.md, Damaged leaves). */
export interface Damage {
  /** This node's vector at the last damage, or a later one. */
  readonly vector: VersionVector;
  /** The difference between the leaf's inventory and its rows at that time. Entries change both equally, so a different
   *  value means new damage. Null until the rows have been counted in this run. */
  readonly lack: Digest | null;
}

/** Builds the partitions from the saved sums and the newest part of the log, which those sums don't include. */
export async function loadPartitions(store: Store, saved: StoreState, layout: Layout): Promise<Partition[]> {
  const leaves = 2 ** layout.leafBits;
  const { actors, loaded } = loadVectors(saved, 2 ** layout.partitionBits);
  const partitions: Partition[] = loaded.map(({ vector, floor, packed }, id) => ({
    id,
    state: { ...emptyPartition(), vector, floor },
    actors,
    packed,
    sums: new MerkleDigests(leaves),
    damaged: new Map(),
    failedHeals: 0,
    acks: new Map(),
    caughtUpWith: new Map(),
    shown: new Map(),
    leading: new Set(),
    stable: null,
    quarantined: new Map(),
  }));
  const at = (id: number): Partition => present(partitions[id], "a stored partition is one of the layout");
  for (const { partition, peer, vector } of saved.acks) {
    const acknowledged = decodeAck(at(partition), vector);
    if (!acknowledged) continue;
    at(partition).acks.set(peer, acknowledged);
    at(partition).leading.add(peer);
  }
  for (const { partition, leaf, vector } of saved.damaged)
    at(partition).damaged.set(leaf, { vector: VersionVector.decode(vector, actors), lack: null });
  for (const { id, state } of partitions) Object.assign(state, readSnapshotCheckpoint(saved.settings, id, actors));
  for (const record of saved.awaiting) noteAwaited(at(record.partition).state, record);
  // Sums that will be recomputed later need no replay of the log's tail.
  for (const id of partitionsWithoutSums(saved, partitions)) {
    const { sums } = at(id);
    sums.savedPos = saved.lastPos;
    sums.fullPos = saved.lastPos;
  }
  for (const { partition, pos, body } of saved.sums) {
    const sums = MerkleDigests.decode(body, leaves);
    sums.noteSaved(pos);
    partitions[partition] = { ...at(partition), sums };
  }
  for (const { partition, pos, body } of saved.changedLeaves) at(partition).sums.loadChanged(pos, body);
  await replaySums(store, partitions, layout);
  return partitions;
}

/** Partitions whose sums the disk lost. Either their record is damaged, or it is gone and the log that could replace it
 *  was truncated (truncation saves the sums with the floor). See replica/repair/digest-recovery.ts. */
export function partitionsWithoutSums({ sums, lostSums }: StoreState, partitions: readonly Partition[]): Set<number> {
  const lost = new Set([...lostSums, ...partitions.filter(({ state }) => state.floor.size > 0).map(({ id }) => id)]);
  for (const { partition } of sums) lost.delete(partition);
  return lost;
}

function noteAwaited(state: PartitionState, record: LogRecord): void {
  const waits = (dot: Dot): boolean => !state.vector.covers(dot);
  for (const dot of decodeEntry(record.body).removes.filter(waits)) state.awaited.set(dotKey(dot), dot);
}

const REPLAY_RECORDS = 2_000;
const REPLAY_BYTES = 4 * 2 ** 20;

async function replaySums(store: Store, partitions: readonly Partition[], layout: Layout): Promise<void> {
  let pos = Math.min(...partitions.map(({ sums }) => sums.savedPos));
  for (;;) {
    const records = await store.readLog(pos, REPLAY_RECORDS, REPLAY_BYTES);
    for (const record of records) {
      const { sums } = present(partitions[record.partition], "a log record's partition is one of the layout");
      if (record.pos > sums.savedPos)
        sums.add(leafOf(record.slot, layout), record.digestDelta, record.inventoryDelta, record.recordDelta);
    }
    const last = records.at(-1);
    if (!last) return;
    pos = last.pos;
  }
}
