import type { RowKey, RowRead } from "../store.ts";
import type { MemoryRow } from "./image.ts";

// Range scans over the indexes of the in-memory store.

/** A row's place in the indexes. It stays the same when the row changes. */
export interface IndexedRow extends RowKey {
  readonly slot: number;
  /** A number that counts up with each new place. */
  readonly id: number;
  row: MemoryRow;
}

/** Reads rows from index `start` on, while `isIn` holds and the limits allow. Returns at least one row if there is any. */
export function readFrom(
  places: readonly IndexedRow[],
  start: number,
  isIn: (place: IndexedRow) => boolean,
  { limit, maxBytes }: { readonly limit: number; readonly maxBytes: number },
): RowRead[] {
  const rows: RowRead[] = [];
  let bytes = 0;
  for (let at = start; at < places.length && rows.length < limit; at++) {
    const place = places[at] as IndexedRow;
    if (!isIn(place)) break;
    bytes += sizeOf(place.row);
    if (rows.length > 0 && bytes > maxBytes) break;
    rows.push(readOf(place));
  }
  return rows;
}

export function readOf({ row: { bucket, key, slot, conflict, body, isSound } }: IndexedRow): RowRead {
  return { bucket, key, slot, conflict, body: isSound ? body : null };
}

/** The size that counts towards a read's `maxBytes`: the key's UTF-8 bytes and the body. */
export function sizeOf({ key, body }: { readonly key: string; readonly body: Uint8Array }): number {
  return utf8Length(key) + body.length;
}

function utf8Length(text: string): number {
  let length = 0;
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    // A surrogate is half of a pair, which is four bytes.
    length += unit < 0x80 ? 1 : unit < 0x800 || (unit >= 0xd800 && unit <= 0xdfff) ? 2 : 3;
  }
  return length;
}
