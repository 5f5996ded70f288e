import type { Entry, Row } from "../../../crdt/index.ts";
import { lifeOf, onceOf, valuesOf } from "../../../crdt/index.ts";
import { staysConflictFree } from "../../core/conflicts/conflict-free-cache.ts";
import { openingOf } from "../../core/conflicts/index-entry.ts";
import type { Sha256 } from "../../core/kernel/hashing.ts";
import { type NodeId, nodeOfActor } from "../../core/kernel/ids.ts";
import type { Commit, RowKey } from "../../storage/store.ts";
import { type ConflictState, conflictState, journalRecord } from "./conflict-journal.ts";

// Tracks conflicts inside a transaction, so that their index and journal commit together with the rows (I7).

/** What a transaction did to the conflict of one record. */
export interface ConflictChange extends RowKey {
  /** The conflict's id before and after the transaction; null if there was, or is, none. */
  readonly before: string | null;
  readonly id: string | null;
  /** Whose write did it. Absent for a copy or a repair. */
  readonly by?: { readonly author: string; readonly node: NodeId; readonly request: string | undefined };
  /** Set if a write of this node did it in order to settle the conflict. */
  readonly isAsked?: true;
}

type Writer = Pick<Entry, "actor" | "stamp" | "requestId">;

interface Noted {
  readonly key: RowKey;
  readonly was: ConflictState;
  is: ConflictState;
  writer: Writer | null;
  isAsked: boolean;
}

/** What the changes of one transaction do to conflicts. Each entry is judged by itself, so that the journal says the same on all nodes,
 *  however entries were put together in transactions. */
export class ConflictTracker {
  readonly #sha256: Sha256;
  readonly #regionOf: (node: NodeId) => string | undefined;
  readonly #wallMs: number;
  /** With this node's own time instead, nodes whose clocks differ by a millisecond would tell different times of one opening. */
  readonly #openedByMs: number;
  readonly #noted = new Map<string, Noted>();
  readonly #records: { readonly key: RowKey; readonly body: Uint8Array }[] = [];

  /** @param maxDriftMs by how much the clocks of writers may be ahead of this node's */
  constructor(sha256: Sha256, regionOf: (node: NodeId) => string | undefined, wallMs: number, maxDriftMs = 0) {
    this.#openedByMs = wallMs + maxDriftMs;
    this.#sha256 = sha256;
    this.#regionOf = regionOf;
    this.#wallMs = wallMs;
  }

  /** Notes that a row becomes another one. The record's end is not one of its values here.
   *  @param entry what changed the row; null for a copy or a repair */
  note(
    { id, place, row: old }: { readonly id: string; readonly place: RowKey & { keyHash: Uint8Array }; row: Row },
    becomes: Row,
    entry: (Writer & Pick<Entry, "adds">) | null,
  ): void {
    if (old.cells.size < 2 && becomes.cells.size < 2) return; // most rows
    const known = this.#noted.get(id);
    if (entry && !known?.is.id && staysConflictFree(old, becomes, entry.adds)) return;
    const [before, row] = [valuesOf(onceOf(old)), valuesOf(onceOf(becomes))];
    const { bucket, key, keyHash } = place;
    const was = known?.is ?? conflictState(this.#sha256, keyHash, before);
    const is = conflictState(this.#sha256, keyHash, row);
    // Who changes another field, or a value that all agree on, is not who made or settled the conflict.
    if (known) Object.assign(known, was.id === is.id ? { is } : { is, writer: entry, isAsked: false });
    else this.#noted.set(id, { key: { bucket, key }, was, is, writer: entry, isAsked: false });
    const body =
      was.id === is.id ? null : journalRecord({ before, row, was, is, entry, life: lifeOf(old), copies: old.copies });
    if (body) this.#records.push({ key: { bucket, key }, body });
  }

  /** Notes that the last write of this row was made to settle its conflict. */
  asked(id: string): void {
    const noted = this.#noted.get(id);
    if (noted) noted.isAsked = true;
  }

  /** Was the row without conflict before the transaction, and is it now? */
  isCalm(id: string): boolean {
    const noted = this.#noted.get(id);
    return !noted?.was.id && !noted?.is.id;
  }

  /** Is the row in conflict now? */
  isOpen(id: string): boolean {
    return (this.#noted.get(id)?.is.id ?? null) !== null;
  }

  changes(): ConflictChange[] {
    return [...this.#noted.values()]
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
    const openings = [...this.#noted.values()]
      .filter(({ was, is }) => was.id !== is.id)
      .map(({ key, is: { conflicts, id } }) => ({
        ...key,
        opening: id === null ? null : openingOf(conflicts, this.#regionOf, this.#openedByMs),
      }));
    const journal = this.#records.map(({ key, body }) => ({ ...key, seq: nextSeq(), atMs: this.#wallMs, body }));
    return { journal, openings };
  }
}

function byOf({ actor, stamp, requestId }: Writer): NonNullable<ConflictChange["by"]> {
  return { author: stamp.author, node: nodeOfActor(actor), request: requestId };
}
