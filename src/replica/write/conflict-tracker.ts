import type { Entry, Row } from "../../../crdt/index.ts";
import {
  coexistingValuesOf,
  deletesOver,
  dotKey,
  findCells,
  lifeOf,
  mayHide,
  onceOf,
  takenBy,
  withoutHidden,
} from "../../../crdt/index.ts";
import { conflictId, conflictsOf } from "../../core/conflicts/conflict.ts";
import { noteConflictFree, staysConflictFree } from "../../core/conflicts/conflict-free-cache.ts";
import { isDelete, withDeletes } from "../../core/conflicts/deleted-records.ts";
import { conflictIndexEntryOf } from "../../core/conflicts/index-entry.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { type NodeId, nodeOfActor } from "../../kernel/ids.ts";
import type { Commit, RowKey } from "../../storage/store.ts";
import { type ConflictState, conflictState, displacedRecord, journalRecord, takenRecord } from "./conflict-journal.ts";

// Tracks conflicts inside a transaction, so that their index and journal commit together with the rows (I7).

/** What a transaction did to the conflict of one record. */
export interface ConflictChange extends RowKey {
  /** The conflict's id before and after the transaction; null if there was, or is, none. */
  readonly before: string | null;
  readonly id: string | null;
  /** The writer that made the change. Absent for a snapshot or a repair. */
  readonly by?: { readonly author: string; readonly node: NodeId; readonly request: string | undefined };
  /** Set if a local write made the change in order to resolve the conflict. */
  readonly isAsked?: true;
}

type Writer = Pick<Entry, "actor" | "stamp" | "requestId">;

interface TrackedRow {
  readonly key: RowKey;
  readonly was: ConflictState;
  is: ConflictState;
  writer: Writer | null;
  isAsked: boolean;
}

/** Tracks how one transaction changes conflicts. Each entry is evaluated separately, so that the journal is the same on
 *  all nodes, however the entries were grouped into transactions. */
export class ConflictTracker {
  readonly #sha256: Sha256;
  readonly #regionOf: (node: NodeId) => string | undefined;
  readonly #wallMs: number;
  /** Includes the allowed drift. Otherwise nodes whose clocks differ by a millisecond would report different times for
   *  one conflict. */
  readonly #openedByMs: number;
  readonly #tracked = new Map<string, TrackedRow>();
  readonly #records: { readonly key: RowKey; readonly body: Uint8Array }[] = [];

  /** @param maxDriftMs by how much the clocks of writers may be ahead of this node's */
  constructor(sha256: Sha256, regionOf: (node: NodeId) => string | undefined, wallMs: number, maxDriftMs = 0) {
    this.#openedByMs = wallMs + maxDriftMs;
    this.#sha256 = sha256;
    this.#regionOf = regionOf;
    this.#wallMs = wallMs;
  }

  /** Records a change of a row. The record's expiry is not treated as one of its values.
   *  @param entry what changed the row; null for a snapshot or a repair */
  note(
    { id, place, row: old }: { readonly id: string; readonly place: RowKey & { keyHash: Uint8Array }; row: Row },
    becomes: Row,
    entry: Entry | null,
  ): void {
    const { bucket, key, keyHash } = place;
    for (const taken of takenBy(old, becomes, entry))
      this.#records.push({ key: { bucket, key }, body: takenRecord(this.#sha256, keyHash, taken) });
    if (old.cells.size < 2 && becomes.cells.size < 2) return; // most rows
    const displaced = displacedRecord(this.#sha256, keyHash, old, becomes);
    if (displaced) this.#records.push({ key: { bucket, key }, body: displaced });
    const known = this.#tracked.get(id);
    if (entry && !known?.is.id && staysConflictFree(old, becomes, entry.adds)) return;
    if (!known?.is.id && mayHide(becomes) && !mayConflict(old) && !mayConflict(becomes)) return;
    const before = withDeletes(coexistingValuesOf(onceOf(old)), deletesOver(old));
    const row = withDeletes(coexistingValuesOf(onceOf(becomes)), deletesOver(becomes));
    const was = known?.is ?? conflictState(this.#sha256, keyHash, before);
    const is = conflictState(this.#sha256, keyHash, row);
    if (is.id === null && row.cells.size + findCells(becomes, "expiry").length === becomes.cells.size)
      noteConflictFree(becomes);
    // A writer that changes another field, or an undisputed value, didn't open or resolve the conflict.
    if (known) Object.assign(known, was.id === is.id ? { is } : { is, writer: entry, isAsked: false });
    else this.#tracked.set(id, { key: { bucket, key }, was, is, writer: entry, isAsked: false });
    const deletes = [...row.cells.values()].filter((cell) => isDelete(cell) && !old.cells.has(dotKey(cell.dot)));
    const deleteId = deletes[0] && conflictId(this.#sha256, keyHash, [{ cells: deletes.slice(0, 1) }]);
    const body =
      was.id === is.id
        ? null
        : journalRecord({ before, row, was, is, entry, life: lifeOf(old), duplicates: old.copies, deleteId });
    if (body) this.#records.push({ key: { bucket, key }, body });
  }

  /** Records that the last write of this row was made to resolve its conflict. */
  markAsResolution(id: string): void {
    const tracked = this.#tracked.get(id);
    if (tracked) tracked.isAsked = true;
  }

  /** True if the row had no conflict before the transaction, and has none now. */
  isConflictFree(id: string): boolean {
    const tracked = this.#tracked.get(id);
    return !tracked?.was.id && !tracked?.is.id;
  }

  /** Is the row in conflict now? */
  isOpen(id: string): boolean {
    return (this.#tracked.get(id)?.is.id ?? null) !== null;
  }

  changes(): ConflictChange[] {
    return [...this.#tracked.values()]
      .filter(({ was, is }) => was.id !== is.id)
      .map(({ key, was, is, writer, isAsked }) => ({
        ...key,
        before: was.id,
        id: is.id,
        ...(writer && { by: byOf(writer) }),
        ...(isAsked && { isAsked }),
      }));
  }

  commit(nextSeq: () => number): Pick<Commit, "journal" | "openings"> {
    const openings = [...this.#tracked.values()]
      .filter(({ was, is }) => was.id !== is.id)
      .map(({ key, is: { conflicts, id } }) => ({
        ...key,
        opening: id === null ? null : conflictIndexEntryOf(conflicts, this.#regionOf, this.#openedByMs),
      }));
    const journal = this.#records.map(({ key, body }) => ({ ...key, seq: nextSeq(), atMs: this.#wallMs, body }));
    return { journal, openings };
  }
}

/** Readers see a part of the cells that writers see. This check spares finding out which counts are live, which is slow
 *  for a counter that many runs have incremented. */
function mayConflict(row: Row): boolean {
  return deletesOver(row).length > 0 || conflictsOf(coexistingValuesOf(withoutHidden(row))).length > 0;
}

function byOf({ actor, stamp, requestId }: Writer): NonNullable<ConflictChange["by"]> {
  return { author: stamp.author, node: nodeOfActor(actor), request: requestId };
}
