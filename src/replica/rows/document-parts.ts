import type { Dot, Part } from "../../../crdt/index.ts";
import { decodePart, dotKey, encodePart, parseDotKey } from "../../../crdt/index.ts";
import type { RowKey, RowRead, StoredRow } from "../../storage/store.ts";
import { auxPrefix, recordOfAuxRow } from "./aux-rows.ts";

// The keys and rows under which the edits of documents are stored. A document's bytes are kept outside its row, because
// otherwise each edit would rewrite all of them.

export const partsBucket = "$documents";

export function isPart({ bucket }: Pick<RowKey, "bucket">): boolean {
  return bucket === partsBucket;
}

export function partsOfDocument(document: RowKey): { readonly bucket: string; readonly prefix: string } {
  return { bucket: partsBucket, prefix: auxPrefix(document) };
}

function partKey(document: RowKey, dot: Dot): RowKey {
  return { bucket: partsBucket, key: auxPrefix(document) + dotKey(dot) };
}

/** The document that a part belongs to, and the part's dot. Throws InputError if the key is not that of a part. */
export function documentOf(part: Pick<RowKey, "key">): { readonly document: RowKey; readonly dot: Dot } {
  const { record, name } = recordOfAuxRow(part);
  return { document: record, dot: parseDotKey(name) };
}

export function partRow(document: RowKey & { readonly slot: number }, part: Part): StoredRow {
  const { slot } = document;
  return { ...partKey(document, part.dot), slot, body: encodePart(part), conflict: false };
}

export function noPartRow(
  document: RowKey & { readonly slot: number },
  dot: Dot,
): Omit<StoredRow, "body"> & { readonly body: null } {
  return { ...partKey(document, dot), slot: document.slot, body: null, conflict: false };
}

/** Null if the part's checksum is bad. */
export function readPart(read: RowRead): Part | null {
  return read.body && decodePart(documentOf(read).dot, read.body);
}
