import { VersionVector } from "../../../crdt/index.ts";
import { type NodeId, nodeOfActor } from "../../kernel/ids.ts";
import type { Partition } from "../rows/partitions.ts";
import { expanded } from "../types/abbreviated-actors.ts";
import type { PartitionSeen } from "../types/records.ts";

// Replication lag in log entries, from the differences between version vectors.

/** How many entries a peer has reported that this node is missing. Null if the peer has reported nothing. */
export function missingHere(peer: NodeId, partitions: readonly Partition[]): number | null {
  return sumOf(partitions, (partition) => (partition.acks.has(peer) ? leadOf(peer, partition) : undefined));
}

/** Vectors are searched only while a peer leads, or a status would cost the square of the number of owners. */
function leadOf(peer: NodeId, { state, acks, leading }: Partition): number {
  const lead = leading.has(peer) ? (acks.get(peer)?.dotsMissingFrom(state.vector) ?? 0) : 0;
  if (lead === 0) leading.delete(peer);
  return lead;
}

/** How many of this node's entries a peer is missing, by its last report. Null if the peer has reported nothing.
 *  @param by counts only entries of this writer; null: all. A connected peer gets other nodes' entries directly from
 *  them, and reports what it has only once per round */
export function missingAtPeer(peer: NodeId, partitions: readonly Partition[], by: NodeId | null): number | null {
  const isKnown = partitions.some(({ acks }) => acks.has(peer));
  if (!isKnown) return null;
  return partitions.reduce((sum, partition) => sum + missingOf(by, partition, knownAt(peer, partition)), 0);
}

function missingOf(by: NodeId | null, { state: { vector }, actors }: Partition, known: VersionVector): number {
  if (by === null) return vector.dotsMissingFrom(known);
  // Visit the writer's runs or the difference, whichever is shorter. The difference from a new peer has every run of
  // every writer.
  const runs = actors.runsOf(by);
  if (runs.length <= vector.size - known.size)
    return runs.reduce((sum, run) => sum + Math.max(0, vector.seqAt(actors, run) - known.seqAt(actors, run)), 0);
  const missing = vector.missingFrom(known).filter(({ actor }) => nodeOfActor(actor) === by);
  return missing.reduce((sum, { from, to }) => sum + to - from, 0);
}

/** What a peer is known to have of a partition. */
function knownAt(peer: NodeId, { acks, stable }: Partition): VersionVector {
  const known = new VersionVector(acks.get(peer));
  if (stable) known.join(stable.vector);
  return known;
}

/** The entries of `seen` that this node or one of the other owners may be missing. */
export function notEverywhere(
  seen: readonly PartitionSeen[],
  partitions: readonly Partition[],
  others: readonly { readonly id: NodeId }[],
): PartitionSeen[] {
  const left: PartitionSeen[] = [];
  for (const { partition, vector } of seen) {
    const held = partitions[partition];
    // Nothing is known here about the partitions of other replicas.
    const missing = held ? missingAnywhere(expanded(vector, held.state.vector), held, others) : vector.copy();
    if (missing.size > 0) left.push({ partition, vector: missing });
  }
  return left;
}

function missingAnywhere(
  vector: VersionVector,
  { state, acks, stable }: Partition,
  others: readonly { readonly id: NodeId }[],
): VersionVector {
  const unstable = stable ? atLeastBeyond(vector, stable.vector) : vector;
  const missing = unstable.beyond(state.vector);
  for (const { id } of others) missing.join(atLeastBeyond(unstable, acks.get(id) ?? new VersionVector()));
  return missing;
}

/** The entries beyond `other`. If they are too many for a token anyway, the whole vector, which takes no time to
 *  find. */
function atLeastBeyond(vector: VersionVector, other: VersionVector): VersionVector {
  return vector.isFarAheadOf(other) ? vector : vector.beyond(other);
}

/** How many entries that any other node has reported are missing here. Null if no node has reported anything. */
export function missingInAll(partitions: readonly Partition[]): number | null {
  return sumOf(partitions, ({ state, acks, leading }) => {
    if (acks.size === 0) return undefined;
    const all = new VersionVector();
    for (const peer of leading) all.join(acks.get(peer) ?? all);
    return all.dotsMissingFrom(state.vector);
  });
}

function sumOf(partitions: readonly Partition[], countOf: (partition: Partition) => number | undefined): number | null {
  let entries: number | null = null;
  for (const partition of partitions) {
    const count = countOf(partition);
    if (count !== undefined) entries = (entries ?? 0) + count;
  }
  return entries;
}
