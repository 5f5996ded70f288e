import { type DotKey, dotKey, type Part } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { RowKey } from "../../storage/store.ts";
import type { DocumentRead } from "../read/documents.ts";
import { type Engine, isNoBase, type OpenDocument, updatesOf } from "./engine.ts";

// A room's document in memory, and what it keeps of a deleted document, so that a concurrent edit can revive all of it.

/** The documents of one library on this node's disk. `read` rejects with `wrong-engine` if the record is a document of
 *  another library only. */
export interface DocumentDisk {
  read(key: RowKey): Promise<DocumentRead>;
  /** All parts that are still stored at a key, including deleted ones. */
  remains(key: RowKey): Promise<readonly Part[]>;
}

/** A room's document in memory. All of it is on disk, or is being written. */
export interface DocumentState {
  doc: OpenDocument;
  /** The deleted document. Clients that still have it open send its edits again, which must not count as new edits. */
  deletedDoc: OpenDocument | null;
  isNew: boolean;
  /** The document's edits, tracked while there is a `deletedDoc`: edits from other nodes may build on deleted ones. */
  readonly edits: Set<DotKey>;
  bytes: number;
  /** Why this state can't be used any more: it differs from the disk, or the library's thread has ended. Null while it
   *  can be used. */
  lost: string | null;
}

/** The parts of a document on the disk. */
export interface StoredParts {
  readonly live: readonly Part[];
  /** Those that are still stored, although no live edit builds on them. */
  readonly deleted: readonly Part[];
}

export async function readParts(disk: DocumentDisk, key: RowKey): Promise<StoredParts> {
  const { parts: live } = await disk.read(key);
  return { live, deleted: await readDeleted(disk, key, editsIn(live)) };
}

export async function readDeleted(
  disk: DocumentDisk,
  key: RowKey,
  live: ReadonlySet<DotKey>,
): Promise<readonly Part[]> {
  return (await disk.remains(key)).filter(({ dot }) => !live.has(dotKey(dot)));
}

function editsIn(parts: readonly Part[]): Set<DotKey> {
  return new Set(parts.map(({ dot }) => dotKey(dot)));
}

export async function openState(engine: Engine, key: RowKey, { live, deleted }: StoredParts): Promise<DocumentState> {
  const deletedDoc = await openDeleted(engine, key, deleted);
  const bytes = live.reduce((sum, { update }) => sum + update.length, 0);
  const doc = await engine.open(updatesOf(live), `${key.bucket}/${key.key}`);
  return { doc, deletedDoc, isNew: live.length === 0, edits: editsIn(live), bytes, lost: null };
}

/** Null if there are no parts. */
export async function openDeleted(engine: Engine, key: RowKey, parts: readonly Part[]): Promise<OpenDocument | null> {
  return parts.length > 0 ? engine.open(updatesOf(parts), `${key.bucket}/${key.key}`) : null;
}

/** An entry of `edits`. */
const EDIT_BYTES = 100;

export function heapBytesOf({ doc, deletedDoc, edits }: DocumentState): number {
  return doc.heapBytes() + (deletedDoc?.heapBytes() ?? 0) + EDIT_BYTES * edits.size;
}

export function closeState({ doc, deletedDoc }: DocumentState): void {
  doc.close();
  deletedDoc?.close();
}

/** The document that syncs with clients of the library's own protocol: the deleted document, until a new document
 *  exists. */
export function syncTarget({ doc, deletedDoc, isNew }: DocumentState): OpenDocument {
  return (isNew ? deletedDoc : null) ?? doc;
}

/** Restores a document that was deleted while an edit was in flight. The entire document is kept. */
export async function revive(state: DocumentState): Promise<Uint8Array | null> {
  if (state.isNew && state.deletedDoc) {
    state.doc.close();
    state.doc = state.deletedDoc;
    state.deletedDoc = null;
  }
  state.isNew = false;
  return state.doc.encode();
}

/** Adds an edit's size. Throws `document-too-large`. */
export async function checkSize(state: DocumentState, { length }: Uint8Array, documentBytes: number): Promise<void> {
  if (state.bytes + length > documentBytes) state.bytes = (await state.doc.encode())?.length ?? 0;
  state.bytes += length;
  if (state.bytes <= documentBytes) return;
  state.bytes -= length;
  throw new InputError(
    "document-too-large",
    `with this edit the document has ${state.bytes + length} bytes; the limit is ${documentBytes} (limits.document_bytes)`,
  );
}

/** True if an update has content that the deleted document didn't. The update is then applied to the deleted document,
 *  so the same update is not treated as new again. */
export async function isBeyond(deletedDoc: OpenDocument, update: Uint8Array): Promise<boolean> {
  try {
    return (await deletedDoc.apply(update)) !== null;
  } catch (error) {
    if (isNoBase(error)) return true;
    throw error;
  }
}
