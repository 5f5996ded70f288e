import type { ActorId } from "../src/kernel/ids.ts";
import type { SeqRange } from "./atomic-group.ts";
import { hasBase } from "./document.ts";
import type { Entry } from "./entry.ts";
import { lastSeq } from "./entry.ts";
import type { PartitionState } from "./partition.ts";
import { admitEntry, firstMissing, holdEarly, includes, takeReady } from "./partition.ts";

// Causal delivery: an entry that a peer sends is applied, or buffered until its dependencies are here. Entries of a
// group (atomic-group.ts) are applied in one transaction, or wait.
//
// Groups can't wait for each other in a cycle, because an entry waits only for entries that its writer's node had
// committed before it. These are earlier entries of the same actor (whose commits have one order in all partitions),
// edits that a document's edit extends, increments that a counter sums up, and the duplicate of a request that is kept
// when another is reverted. So among all waiting entries, the entry that was committed first waits only for members of
// its own group.

/** All partitions of a replica, as seen by the transaction that is being built. */
export interface Partitions {
  /** Returns the state for reading. The caller must not change it. */
  stateNow(partition: number): PartitionState;
  state(partition: number): PartitionState;
  /** Applies the entry to the partition and to the row at its key. */
  apply(partition: number, entry: Entry): void;
}

/** Applies an entry, and then all entries that waited for it. If a dependency is missing, the entry is buffered
 *  ("held"), or dropped if the buffer is full. */
export function receiveEntry(
  partitions: Partitions,
  at: number,
  entry: Entry,
): "applied" | "known" | "held" | "dropped" {
  const verdict = admitEntry(partitions.stateNow(at), entry);
  if (verdict === "known") return "known";
  if (verdict === "next") partitions.apply(at, entry);
  else if (!holdEarly(partitions.state(at), entry)) return "dropped";
  if (verdict === "next" || entry.group) release(partitions, at);
  return includes(partitions.stateNow(at).vector, entry) ? "applied" : "held";
}

/** The seq from which to request an actor's entries from a peer. If the next entries form a group, the buffered members
 *  are not requested again. Null if all members in this partition are buffered: the group then waits for other
 *  partitions. */
export function firstToAsk(p: PartitionState, actor: ActorId): number | null {
  const next = p.vector.seq(actor) + 1;
  const group = p.early.find((entry) => entry.actor === actor && entry.first === next)?.group;
  if (!group) return next;
  const missing = firstMissing(p, actor);
  return missing <= group.last ? missing : null;
}

/** Applies the buffered entries that became ready when an entry arrived in partition `from`. */
function release(partitions: Partitions, from: number): void {
  if (partitions.stateNow(from).early.length === 0) return; // most entries arrive in order
  const pending = [from];
  for (let at = pending.pop(); at !== undefined; at = pending.pop()) {
    const state = partitions.state(at);
    for (let next = takeReady(state); next; next = takeReady(state)) partitions.apply(at, next);
    const members = completeGroup(partitions, at);
    for (const { partition, entry } of members) partitions.apply(partition, entry);
    pending.push(...new Set(members.map(({ partition }) => partition)));
  }
}

interface Member {
  readonly partition: number;
  readonly entry: Entry;
}

/** The members of a buffered group that is now complete, or an empty list if there is no such group. */
function completeGroup(partitions: Partitions, at: number): readonly Member[] {
  const { early, vector } = partitions.stateNow(at);
  for (const { actor, first, group } of early) {
    if (!group || first !== vector.seq(actor) + 1) continue;
    const members: Member[] = [];
    const ranges = [{ partition: at, first: group.first, last: group.last }, ...group.elsewhere];
    const isComplete = ranges.every((range) => {
      const buffered = bufferedEntriesOf(partitions.stateNow(range.partition), actor, range);
      members.push(...(buffered ?? []).map((entry) => ({ partition: range.partition, entry })));
      return buffered !== null;
    });
    if (isComplete) return members;
  }
  return [];
}

/** The entries of a seq range that are not applied yet. Null if some are missing, or if earlier entries must come
 *  first. The list is empty if a snapshot of the partition has already brought the whole range. */
function bufferedEntriesOf(
  { vector, early }: PartitionState,
  actor: ActorId,
  { first, last }: SeqRange,
): Entry[] | null {
  if (vector.seq(actor) < first - 1) return null;
  const buffered = new Map(early.filter((entry) => entry.actor === actor).map((entry) => [entry.first, entry]));
  const reached = vector.copy();
  const entries: Entry[] = [];
  while (reached.seq(actor) < last) {
    const next = buffered.get(reached.seq(actor) + 1);
    if (!next || !hasBase(reached, next)) return null;
    entries.push(next);
    reached.rise(actor, lastSeq(next));
  }
  return entries;
}
