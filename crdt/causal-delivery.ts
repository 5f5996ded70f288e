import type { ActorId } from "../src/core/kernel/ids.ts";
import type { Run } from "./atomic-group.ts";
import { hasBase } from "./document.ts";
import type { Entry } from "./entry.ts";
import { lastSeq } from "./entry.ts";
import type { PartitionState } from "./partition.ts";
import { admitEntry, firstMissing, holdEarly, includes, takeReady } from "./partition.ts";

// Causal delivery: an entry that a peer sends is applied, or buffered until its dependencies are here. Entries of a group (atomic-group.ts) are
// applied in one transaction, or wait.
//
// Groups can't wait for each other in a circle, because an entry waits only for entries that its writer's node had committed before it.
// These are earlier entries of the same actor (whose commits have one order in all partitions), edits that a document's edit extends,
// counts that a counter sums up, and the copy of a request in whose favour a duplicate is taken back. So among all waiting entries, the one
// that was committed first waits only for members of its own group.

/** All partitions of a replica, while a transaction forms. */
export interface Partitions {
  /** Returns the state for reading. The caller must not change it. */
  stateNow(partition: number): PartitionState;
  state(partition: number): PartitionState;
  /** Applies the entry to the partition and to the row at its key. */
  apply(partition: number, entry: Entry): void;
}

/** Applies an entry, and then all entries that waited for it. If something that the entry needs is missing, the entry is held, or dropped
 *  if there is no room. */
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

/** The seq from which a peer is asked for an actor's entries. If the next entries form a group, the members that are here are not asked
 *  for again. Null if all members in this partition are here: the group then waits for other partitions. */
export function firstToAsk(p: PartitionState, actor: ActorId): number | null {
  const next = p.vector.seq(actor) + 1;
  const group = p.early.find((entry) => entry.actor === actor && entry.first === next)?.group;
  if (!group) return next;
  const missing = firstMissing(p, actor);
  return missing <= group.last ? missing : null;
}

/** Applies what waits no longer, now that something has come to this partition. */
function release(partitions: Partitions, from: number): void {
  const { early, closed } = partitions.stateNow(from);
  if (early.length === 0 && closed.size === 0) return; // most entries arrive in order
  const left = [from];
  for (let at = left.pop(); at !== undefined; at = left.pop()) {
    const state = partitions.state(at);
    for (let next = takeReady(state); next; next = takeReady(state)) partitions.apply(at, next);
    const members = wholeGroup(partitions, at);
    for (const { partition, entry } of members) partitions.apply(partition, entry);
    left.push(...new Set(members.map(({ partition }) => partition)));
  }
}

interface Member {
  readonly partition: number;
  readonly entry: Entry;
}

/** Members of a group that waits here, when none of them is missing any more. */
function wholeGroup(partitions: Partitions, at: number): readonly Member[] {
  const { early, vector } = partitions.stateNow(at);
  for (const { actor, first, group } of early) {
    if (!group || first !== vector.seq(actor) + 1) continue;
    const members: Member[] = [];
    const runs = [{ partition: at, first: group.first, last: group.last }, ...group.elsewhere];
    const isWhole = runs.every((run) => {
      const held = heldOf(partitions.stateNow(run.partition), actor, run);
      members.push(...(held ?? []).map((entry) => ({ partition: run.partition, entry })));
      return held !== null;
    });
    if (isWhole) return members;
  }
  return [];
}

/** What is still to be applied of a run; null when some of it isn't here, or not yet its turn. A copy of the partition may have
 *  brought all of it. */
function heldOf({ vector, early }: PartitionState, actor: ActorId, { first, last }: Run): Entry[] | null {
  if (vector.seq(actor) < first - 1) return null;
  const held = new Map(early.filter((entry) => entry.actor === actor).map((entry) => [entry.first, entry]));
  const reached = vector.copy();
  const run: Entry[] = [];
  while (reached.seq(actor) < last) {
    const next = held.get(reached.seq(actor) + 1);
    if (!next || !hasBase(reached, next)) return null;
    run.push(next);
    reached.rise(actor, lastSeq(next));
  }
  return run;
}
