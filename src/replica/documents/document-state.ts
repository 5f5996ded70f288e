import { type DotKey, dotKey, type Part } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import type { RowKey } from "../../storage/store.ts";
import type { DocumentRead } from "../read/documents.ts";
import { type Engine, isNoBase, type OpenDocument, updatesOf } from "./engine.ts";

// A room's document in memory, and what it keeps of a deleted document, so that a concurrent edit can revive all of it.

/** The documents of one library on this node's disk. `read` rejects with `wrong-engine` if the record is a document of another
 *  library only. */
export interface DocumentDisk {
  read(key: RowKey): Promise<DocumentRead>;
  /** All parts that are still stored at a key, including deleted ones. */
  remains(key: RowKey): Promise<readonly Part[]>;
}

/** A room's document in memory. All of it is on disk, or on its way there. */
export interface DocumentState {
  doc: OpenDocument;
  /** The deleted document. Clients that still have it open send its edits again, which must not count as new edits. */
  ghost: OpenDocument | null;
  isNew: boolean;
  /** The edits of the document while there is a ghost: edits from other nodes may build on deleted ones. */
  readonly edits: Set<DotKey>;
  bytes: number;
  /** Why this memory can't be used any more: it differs from the disk, or the library has ended. Null while it can be used. */
  lost: string | null;
}

export async function remember(disk: DocumentDisk, engine: Engine, key: RowKey): Promise<DocumentState> {
  const { parts } = await disk.read(key);
  const name = `${key.bucket}/${key.key}`;
  const open = (some: readonly Part[]) => engine.open(updatesOf(some), name);
  const edits = new Set(parts.map(({ dot }) => dotKey(dot)));
  const gone = (await disk.remains(key)).filter(({ dot }) => !edits.has(dotKey(dot)));
  const ghost = gone.length > 0 ? await open(gone) : null;
  const bytes = parts.reduce((sum, { update }) => sum + update.length, 0);
  return { doc: await open(parts), ghost, isNew: edits.size === 0, edits, bytes, lost: null };
}

export function forget({ doc, ghost }: DocumentState): void {
  doc.close();
  ghost?.close();
}

/** The document that talks to clients of the library's own protocol: the ghost, until a new document exists. */
export function spokenOf({ doc, ghost, isNew }: DocumentState): OpenDocument {
  return (isNew ? ghost : null) ?? doc;
}

/** Restores a document that was deleted while an edit was on its way: all of it is kept. */
export async function revive(memory: DocumentState): Promise<Uint8Array | null> {
  if (memory.isNew && memory.ghost) {
    memory.doc.close();
    memory.doc = memory.ghost;
    memory.ghost = null;
  }
  memory.isNew = false;
  return memory.doc.encode();
}

/** Adds an edit's size. Throws `document-too-large`. */
export async function checkSize(memory: DocumentState, { length }: Uint8Array, documentBytes: number): Promise<void> {
  if (memory.bytes + length > documentBytes) memory.bytes = (await memory.doc.encode())?.length ?? 0;
  memory.bytes += length;
  if (memory.bytes <= documentBytes) return;
  memory.bytes -= length;
  throw new InputError(
    "document-too-large",
    `with this edit the document has ${memory.bytes + length} bytes; the limit is ${documentBytes} (limits.document_bytes)`,
  );
}

/** True if an update brings more than the deleted document had. The update then becomes part of the ghost, so the same update
 *  doesn't count again. */
export async function isBeyond(ghost: OpenDocument, update: Uint8Array): Promise<boolean> {
  try {
    return (await ghost.apply(update)) !== null;
  } catch (error) {
    if (isNoBase(error)) return true;
    throw error;
  }
}
