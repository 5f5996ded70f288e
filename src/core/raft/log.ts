import { assert, present } from "../../kernel/assert.ts";
import type { GroupChange } from "./configuration.ts";
import type { Id } from "./quorum.ts";

// The Raft log, with compaction by snapshots.

export type Payload =
  | { readonly kind: "command"; readonly data: Uint8Array }
  | { readonly kind: "change"; readonly change: GroupChange; readonly data: Uint8Array }
  /** First entry of a new leader. It commits the entries of earlier terms. */
  | { readonly kind: "nothing" };

export interface Entry {
  readonly term: number;
  readonly index: number;
  readonly payload: Payload;
}

/** The group as it was after `index`. A joint group has both halves. */
export interface SavedGroup {
  readonly incoming: readonly Id[];
  readonly outgoing: readonly Id[];
  readonly learners: readonly Id[];
  readonly learnersNext: readonly Id[];
  readonly autoLeave: boolean;
}

/** The state after `index`, which replaces all entries up to there. */
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  readonly group: SavedGroup;
  readonly data: Uint8Array;
}

/** Size of an entry without its data, about the same on disk and on the network. */
const ENTRY_BYTES = 32;

export function sizeOf({ payload }: Entry): number {
  if (payload.kind === "nothing") return ENTRY_BYTES;
  const changes = payload.kind === "change" ? payload.change.changes.length * ENTRY_BYTES : 0;
  return ENTRY_BYTES + changes + payload.data.length;
}

/** The first entries of `entries` that fit in `maxBytes`; at least one if there is any. */
export function fitting(entries: readonly Entry[], maxBytes: number): readonly Entry[] {
  let bytes = 0;
  const end = entries.findIndex((entry, i) => {
    bytes += sizeOf(entry);
    return i > 0 && bytes > maxBytes;
  });
  return end < 0 ? entries : entries.slice(0, end);
}

/** This node's log ends before an entry that it had acknowledged, because an older copy of the data was restored. The log must not be
 *  used any more: it may have forgotten votes and entries that other nodes counted. This error does not indicate a bug. */
export class LostLogError extends Error {
  override name = "LostLogError";
}

/** A group's log in memory, from its snapshot on. It is small, because it holds only configuration and is compacted. `stable`:
 *  the last index on disk. `committed`: the last one that a quorum has. `applied`: the last one that the state machine has
 *  seen. */
export class Log {
  #snapshot: Snapshot | null;
  #entries: Entry[];
  #stable: number;
  #isSnapshotStable = true;
  committed: number;
  applied: number;

  constructor(snapshot: Snapshot | null, entries: readonly Entry[], committed: number, applied: number) {
    // A snapshot at index 0 would never be sent, so later members would never learn the first configuration.
    assert(snapshot === null || snapshot.index > 0, "a snapshot's index is at least 1");
    this.#snapshot = snapshot;
    this.#entries = [...entries];
    this.#stable = this.lastIndex;
    this.committed = Math.max(committed, snapshot?.index ?? 0);
    this.applied = Math.max(applied, snapshot?.index ?? 0);
    for (const [i, { index }] of entries.entries())
      assert(index === this.snapshotIndex + 1 + i, "a log on disk has no gaps");
    // A node whose log lost its end must not vote or lead as if the log were complete.
    assert(this.committed <= this.lastIndex, "the log ends before what was committed: its end was lost");
    assert(this.applied <= this.committed, "nothing is applied before it is committed");
  }

  get snapshot(): Snapshot | null {
    return this.#snapshot;
  }

  get snapshotIndex(): number {
    return this.#snapshot?.index ?? 0;
  }

  get firstIndex(): number {
    return this.snapshotIndex + 1;
  }

  get lastIndex(): number {
    return this.snapshotIndex + this.#entries.length;
  }

  get lastTerm(): number {
    return present(this.termAt(this.lastIndex), "a log knows its last entry's term");
  }

  get stable(): number {
    return this.#stable;
  }

  /** Undefined if the log doesn't reach that index (any more). */
  termAt(index: number): number | undefined {
    if (index === this.snapshotIndex) return this.#snapshot?.term ?? 0;
    return this.#entries[index - this.firstIndex]?.term;
  }

  matches(index: number, term: number): boolean {
    return this.termAt(index) === term;
  }

  /** Whether a log that ends like this has everything that may be committed, compared with this log (Ongaro 2014, §3.6.1). */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex);
  }

  /** Entries from `from` (which the log must still have) up to `to`, without `to`. */
  slice(from: number, to: number = this.lastIndex + 1): readonly Entry[] {
    assert(from >= this.firstIndex, "what was compacted can't be read");
    return this.#entries.slice(from - this.firstIndex, to - this.firstIndex);
  }

  /** Appends a leader's own entries. */
  append(entries: readonly Entry[]): void {
    for (const entry of entries) {
      assert(entry.index === this.lastIndex + 1, "a log grows without gaps");
      this.#entries.push(entry);
    }
  }

  /** Adds a leader's entries to a follower's log. Entries that contradict them are removed, with all that follow. Returns false,
   *  and has changed nothing, if the entry before them is missing. */
  accept(prevIndex: number, prevTerm: number, entries: readonly Entry[]): boolean {
    if (!this.matches(prevIndex, prevTerm)) return false;
    const at = entries.findIndex(({ index, term }) => !this.matches(index, term));
    if (at >= 0) this.#replaceFrom(entries.slice(at));
    return true;
  }

  #replaceFrom(entries: readonly Entry[]): void {
    const first = present(entries[0], "there is a first one that differs").index;
    assert(first > this.committed, "what is committed never changes");
    this.#entries.length = first - this.firstIndex;
    this.#stable = Math.min(this.#stable, first - 1);
    this.#entries.push(...entries);
  }

  /** The last index at which another log can agree with this one, if that log has `term` at `index`: the last entry up to there
   *  whose term isn't higher (Ongaro 2014, §5.3: a leader goes back one term at a time instead of one entry). */
  conflictHint(index: number, term: number): { readonly index: number; readonly term: number } {
    for (let at = index; ; at--) {
      const localTerm = this.termAt(at);
      if (localTerm === undefined) return { index: at, term: 0 };
      if (localTerm <= term) return { index: at, term: localTerm };
    }
  }

  get committedAt(): { readonly index: number; readonly term: number } {
    const { committed: index } = this;
    return { index, term: present(this.termAt(index), "a log reaches what is committed") };
  }

  /** Learns another member's commit index. This log may be missing that entry. */
  learnCommitted({ index, term }: { readonly index: number; readonly term: number }): void {
    if (index > this.committed && this.matches(index, term)) this.commitTo(index);
  }

  commitTo(index: number): void {
    if (index <= this.committed) return;
    assert(index <= this.lastIndex, "only what is there is committed");
    this.committed = index;
  }

  // ---- persistence

  unstableEntries(): readonly Entry[] {
    return this.#entries.slice(this.#stable + 1 - this.firstIndex);
  }

  unstableSnapshot(): Snapshot | null {
    return this.#isSnapshotStable ? null : this.#snapshot;
  }

  /** Notes that the disk has the entries up to `index`. If another leader has replaced them meanwhile, the new ones are still
   *  unsaved. */
  stabilised(index: number, term: number): void {
    if (this.matches(index, term) && index > this.#stable) this.#stable = index;
  }

  snapshotStabilised(index: number): void {
    if (this.snapshotIndex === index) this.#isSnapshotStable = true;
  }

  // ---- applying entries

  /** Entries that are committed and on this node's own disk, but not applied yet. */
  applicable(maxBytes: number): readonly Entry[] {
    if (!this.#isSnapshotStable) return [];
    const end = Math.min(this.committed, this.#stable);
    return end <= this.applied ? [] : fitting(this.slice(this.applied + 1, end + 1), maxBytes);
  }

  /** Replaces the entries up to `index` (which are applied) by the state after them. */
  compact(index: number, group: SavedGroup, data: Uint8Array): Snapshot {
    assert(index <= this.applied, "only what is applied can be compacted");
    assert(index >= this.snapshotIndex, "a snapshot isn't older than the one before");
    const term = present(this.termAt(index), "the log reaches what is applied");
    this.#entries = this.#entries.slice(index - this.snapshotIndex);
    this.#snapshot = { index, term, group, data };
    return this.#snapshot;
  }

  /** Replaces everything by a snapshot from the leader. */
  restore(snapshot: Snapshot): void {
    this.#snapshot = snapshot;
    this.#entries = [];
    this.#stable = snapshot.index;
    this.#isSnapshotStable = false;
    this.committed = snapshot.index;
    this.applied = snapshot.index;
  }
}
