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

export async function loadState(disk: DocumentDisk, engine: Engine, key: RowKey): Promise<DocumentState> {
  const { parts } = await disk.read(key);
  const edits = new Set(parts.map(({ dot }) => dotKey(dot)));
  const deletedDoc = await openDeleted(disk, engine, key, edits);
  const bytes = parts.reduce((sum, { update }) => sum + update.length, 0);
  const doc = await engine.open(updatesOf(parts), `${key.bucket}/${key.key}`);
  return { doc, deletedDoc, isNew: edits.size === 0, edits, bytes, lost: null };
}

/** Opens the stored parts that are not among the `live` ones. Returns null if there are none. */
export async function openDeleted(
  disk: DocumentDisk,
  engine: Engine,
  key: RowKey,
  live: ReadonlySet<DotKey>,
): Promise<OpenDocument | null> {
  const parts = (await disk.remains(key)).filter(({ dot }) => !live.has(dotKey(dot)));
  return parts.length > 0 ? engine.open(updatesOf(parts), `${key.bucket}/${key.key}`) : null;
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
