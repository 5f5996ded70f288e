import type { DocumentContent } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Sha256 } from "../../kernel/hashing.ts";

// The interface to libraries of document CRDTs (Yjs, Automerge), so that the rest of the node treats them alike.

export type EngineName = DocumentContent["engine"];

/** A library that merges documents by itself. It is loaded when the first document needs it. */
export interface Engine {
  readonly name: EngineName;
  /** Makes a document from updates; each comes after all those on which it builds.
   *  @param key the record for which the document stays open */
  open(updates: readonly Uint8Array[], key?: string): Promise<OpenDocument>;
  /** Merges updates into one that holds everything on which later updates may build. */
  merge(updates: readonly Uint8Array[]): Promise<Uint8Array>;
  /** Merges updates without what was deleted. It is for history that nobody will read again. */
  compact(updates: readonly Uint8Array[]): Promise<Uint8Array>;
  /** The edit that undoes some of a document's edits, and leaves what others wrote. Null if nothing of them is left. */
  undo(edits: readonly PastEdit[], sha256: Sha256): Promise<Uint8Array | null>;
}

/** One edit of a document. In lists each edit comes after all those on which it builds. */
export interface PastEdit {
  readonly update: Uint8Array;
  readonly isUndone: boolean;
}

/** How a text replaces a field's present one. */
export interface Rewriting {
  /** The field's name. If absent, it is the document's only field; in a new document it is called "text". */
  readonly field?: string | undefined;
  readonly sha256: Sha256;
}

/** A document in memory. Calls complete in the order in which they were made. */
export interface OpenDocument {
  /** Applies an update. Returns what was new in it, as an update; null if nothing was. Rejects with an InputError and
   *  changes nothing if the update is damaged (`bad-update`), or builds on edits that are missing here (`no-base`). */
  apply(update: Uint8Array): Promise<Uint8Array | null>;
  /** True if the update brings nothing new. Changes nothing. Rejects with `bad-update`. */
  has(update: Uint8Array): Promise<boolean>;
  /** What a client with this `summary` is missing, or null if nothing. Without a summary, everything. Rejects with
   *  `bad-summary`. */
  encode(summary?: Uint8Array): Promise<Uint8Array | null>;
  /** Which edits the document has, in the library's own short format. */
  summary(): Promise<Uint8Array>;
  /** The document's value as JSON, with bytes and bigints. Rejects with `too-deep`. */
  json(): Promise<unknown>;
  /** The text of a field; if none is named, of the only field. Rejects with `no-such-field`. */
  text(field?: string): Promise<string>;
  /** The edit that gives a field this text by changing only the parts that differ. The document itself doesn't change.
   *  Null if the field has that text. Rejects with `no-such-field`, or with `wrong-type` if the field holds no text. */
  rewrite(text: string, options: Rewriting): Promise<Uint8Array | null>;
  /** About how much memory the document takes, in whichever thread it is, as of the last call that has completed. */
  heapBytes(): number;
  close(): void;
  /** Calls `call` if the document in memory is lost: it must then be opened again from disk. */
  onLost?(call: (reason: string) => void): void;

  // For libraries whose clients use the library's own sync protocol, with a state for each peer (Automerge):

  /** Handles a peer's message. Returns what was new in it, as `apply` does. Rejects with `bad-message`. */
  receive?(peer: string, message: Uint8Array): Promise<Uint8Array | null>;
  /** Handles a message of a peer that may not edit: its edits are ignored, and not requested. Returns whether the peer
   *  has edits. Rejects with `bad-message`. */
  follow?(peer: string, message: Uint8Array): Promise<boolean>;
  /** The next message for a peer; null if the peer has everything. */
  next?(peer: string): Promise<Uint8Array | null>;
  forget?(peer: string): Promise<void>;
}

export function updatesOf(edits: readonly { readonly update: Uint8Array }[]): readonly Uint8Array[] {
  return edits.map(({ update }) => update);
}

export function isNoBase(error: unknown): boolean {
  return error instanceof InputError && error.slug === "no-base";
}

/** True if each edit comes after all those on which it builds. */
export async function isComplete(engine: Engine, edits: readonly { readonly update: Uint8Array }[]): Promise<boolean> {
  const doc = await engine.open([]);
  try {
    for (const { update } of edits) await doc.apply(update);
    return true;
  } catch (error) {
    if (!isNoBase(error)) throw error;
    return false;
  } finally {
    doc.close();
  }
}

// Libraries identify each edit by its author's number and a counter. If two different edits have the same id, replicas
// of the document diverge forever. For an edit that a node makes by itself (a rewrite, an undo) the author's number is
// therefore a hash of all inputs of the edit: if two nodes make the same edit from the same state, it is one edit.
