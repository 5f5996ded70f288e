import { type Entry, lastSeq, type PartitionState } from "../../../crdt/index.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { Partition } from "../rows/partitions.ts";
import type { BadEntry } from "../types/status.ts";

// A quarantine for entries that this node fails to apply. Entries reach every node, so if such an entry stopped the
// process, one bug would stop all nodes, again after each restart. The quarantine is in memory only: each start tries
// again, and so does an upgrade.

/** Applying a peer's entry threw. Its transaction is in an undefined state, and must be planned again. */
export class EntryFailed extends Error {
  override name = "EntryFailed";
}

/** Stops the entry's actor in its partition: a vector can't pass an entry that wasn't applied (I8). */
export function quarantine(partitions: readonly Partition[], at: number, entry: Entry, reason: string): BadEntry {
  const { actor, first, bucket, key } = entry;
  const cause = { partition: at, actor, seq: first, bucket, key, reason };
  stop(partitions[at], actor, first, cause);
  stopGroup(partitions, at, entry, cause);
  return cause;
}

function stop(partition: Partition | undefined, actor: ActorId, from: number, cause: BadEntry): void {
  const known = partition?.quarantined.get(actor);
  const isEarlier = !known || from < known.from || (partition?.state.vector.seq(actor) ?? 0) >= known.from;
  if (isEarlier) partition?.quarantined.set(actor, { from, droppedUpTo: known?.droppedUpTo ?? 0, cause });
}

/** What was written together is applied together, so the rest of an atomic batch waits, too. */
function stopGroup(partitions: readonly Partition[], at: number, { actor, group }: Entry, cause: BadEntry): void {
  if (!group) return;
  stop(partitions[at], actor, group.first, cause);
  for (const { partition, first } of group.elsewhere) stop(partitions[partition], actor, first, cause);
}

/** Drops an entry that follows a quarantined one. Returns the seq from which the sender may resume, so that it neither
 *  counts the entry as received nor resends it at once. Returns null if the entry may pass. */
export function dropIfStopped(partitions: readonly Partition[], at: number, entry: Entry): number | null {
  const partition = partitions[at];
  const stopped = partition?.quarantined.get(entry.actor);
  if (!partition || !stopped || !isBlocked(partition, entry.actor) || entry.first < stopped.from) return null;
  stopped.droppedUpTo = Math.max(stopped.droppedUpTo, lastSeq(entry));
  stopGroup(partitions, at, entry, stopped.cause);
  return stopped.droppedUpTo + 1;
}

/** The same for the entries that wait in a partition's buffer. */
export function dropStoppedEarly(partitions: readonly Partition[], at: number, { early }: PartitionState): void {
  early.splice(0, early.length, ...early.filter((entry) => dropIfStopped(partitions, at, entry) === null));
}

/** True while the quarantine blocks this actor. A peer's snapshot can move the vector past the quarantined entry. */
function isBlocked({ quarantined, state }: Pick<Partition, "quarantined" | "state">, actor: ActorId): boolean {
  return state.vector.seq(actor) < (quarantined.get(actor)?.from ?? 0);
}

/** True if this partition can't catch up. Nothing that concerns the whole node may wait for it. */
export function isStopped(partition: Pick<Partition, "quarantined" | "state">): boolean {
  return (
    partition.quarantined.size > 0 && [...partition.quarantined.keys()].some((actor) => isBlocked(partition, actor))
  );
}

export function badEntriesOf(partitions: readonly Partition[]): BadEntry[] {
  const causes = partitions.flatMap((partition) =>
    [...partition.quarantined].flatMap(([actor, { cause }]) => (isBlocked(partition, actor) ? cause : [])),
  );
  return [...new Set(causes)];
}
