import { utf8Length } from "../../../kernel/bytes.ts";
import { nameOfKey } from "../../check-commit.ts";
import { compareSlots, isAboveStart, scanOrder } from "../../key-order.ts";
import type { KeyRange, RowKey, RowRead, SlotPage, SlotPlace, SlotRange } from "../../store.ts";
import type { KeyHash } from "../key-hash.ts";
import { PAGE_ROWS_MAX } from "../reads.ts";
import type { EncodedRow } from "./commit-codec.ts";
import { type Memtable, memtablesFrom, newestRow } from "./memtable.ts";
import type { KeyCursor } from "./sorted-keys.ts";

// Merge on read: the rows of the file with those of the memtables on top, so that a read needs no flush.
//
// `oldest` is the oldest memtable that was not flushed when the read began. The merge comes after the last read of the file, and in one
// turn of the event loop. Whichever flushes that read has seen, the result is then exactly the state of the last commit.

/** If a scan needs more pages than this to get past deleted rows, it is cheaper to flush first. */
const PAGES_MAX = 4;

/** Overlays the memtables on a row of the file. @param stored the file's row at this key */
export function overlaid(
  oldest: Memtable,
  key: RowKey,
  stored: RowRead | undefined,
  hash?: KeyHash,
): RowRead | undefined {
  const newer = newestRow(oldest, key, hash);
  return newer ? readOf(key, newer) : stored;
}

function readOf({ bucket, key }: RowKey, { slot, conflict, body }: EncodedRow): RowRead | undefined {
  return body ? { bucket, key, slot, conflict, body: body.slice() } : undefined;
}

function bytesOf({ key, body }: RowRead): number {
  return utf8Length(key) + (body?.length ?? 0);
}

/** Implements `Store.scanKeys`. Returns null if the memtables must be flushed first. */
export async function scanMerged(
  oldest: Memtable,
  range: KeyRange,
  scanFile: (range: KeyRange) => Promise<RowRead[]>,
): Promise<RowRead[] | null> {
  let stored: RowRead[] = [];
  for (let pages = 0, rest = range; pages < PAGES_MAX; pages++) {
    const page = await scanFile(rest);
    const cursors = cursorsIn(oldest, range);
    if (pages === 0 && cursors.length === 0) return page;
    // A damaged row's key may be out of order.
    if (page.some(({ body }) => body === null)) return null;
    stored = stored.concat(page);
    const upTo = page.at(-1)?.key;
    const { rows, isFull } = mergeRows(oldest, range, { stored, upTo }, cursors);
    if (isFull || upTo === undefined) return rows;
    rest = { ...range, after: upTo };
  }
  return null;
}

/** The cursors that have a key in this range. */
function cursorsIn(oldest: Memtable, range: KeyRange): KeyCursor[] {
  const isAbove = isAboveStart(range);
  const cursors = memtablesFrom(oldest).flatMap((memtable) => memtable.cursors(range.bucket, isAbove));
  if (range.isReverse) for (const cursor of cursors) cursor.at -= 1;
  return cursors.filter(({ keys, at }) => keys[at]?.startsWith(range.prefix));
}

/** @param file the file's rows of the range up to the key `upTo`; all of them if that is undefined */
function mergeRows(
  oldest: Memtable,
  { bucket, prefix, limit, maxBytes, isReverse }: KeyRange,
  file: { readonly stored: readonly RowRead[]; readonly upTo: string | undefined },
  cursors: readonly KeyCursor[],
): { rows: RowRead[]; isFull: boolean } {
  const compare = scanOrder(isReverse);
  const step = isReverse ? -1 : 1;
  const rows: RowRead[] = [];
  let bytes = 0;
  for (let next = 0; rows.length < limit;) {
    const stored = file.stored[next];
    let key = stored?.key;
    let isNewer = false;
    for (const { keys, at } of cursors) {
      const other = keys[at];
      if (other === undefined || (key !== undefined && compare(other, key) > 0)) continue;
      key = other;
      isNewer = true;
    }
    if (key === undefined || !key.startsWith(prefix) || (!stored && file.upTo !== undefined))
      return { rows, isFull: false };
    if (stored?.key === key) next += 1;
    for (const cursor of cursors) if (cursor.keys[cursor.at] === key) cursor.at += step;
    const row = isNewer ? overlaid(oldest, { bucket, key }, undefined) : stored;
    if (!row) continue;
    bytes += bytesOf(row);
    if (bytes > maxBytes && rows.length > 0) break;
    rows.push(row);
  }
  return { rows, isFull: true };
}

/** Implements `Store.pageSlots`. Returns null if the memtables must be flushed first: their rows have no position within a slot yet, so
 *  they can only be merged into a page that contains complete slots. */
export async function pageMerged(
  oldest: Memtable,
  { slots, after, maxBytes }: { slots: SlotRange; after: SlotPlace | null; maxBytes: number },
  pageFile: (after: SlotPlace | null, maxBytes: number) => Promise<SlotPage>,
): Promise<SlotPage | null> {
  const remaining = { from: after?.slot ?? slots.from, to: slots.to };
  if (remaining.from >= remaining.to) return { rows: [], last: null };
  const page = await pageFile(after, maxBytes);
  if (isUntouched(oldest, remaining, page.rows)) return page;
  if (after || (page.last && (await pageFile(page.last, 1)).last)) return null;
  const rows = page.rows.filter((row) => !newestRow(oldest, row));
  let bytes = rows.reduce((sum, row) => sum + bytesOf(row), 0);
  const seen = new Set<string>();
  for (const memtable of memtablesFrom(oldest))
    for (const key of memtable.keysInSlots(remaining)) {
      const row = seen.has(nameOfKey(key)) ? undefined : overlaid(oldest, key, undefined);
      seen.add(nameOfKey(key));
      if (!row || row.slot < remaining.from || row.slot >= remaining.to) continue;
      bytes += bytesOf(row);
      if (rows.push(row) > PAGE_ROWS_MAX || bytes > maxBytes) return null;
    }
  return { rows: rows.sort(compareSlots), last: rows.length > 0 ? { slot: slots.to, id: 0 } : null };
}

function isUntouched(oldest: Memtable, slots: SlotRange, stored: readonly RowKey[]): boolean {
  // A row whose slot is damaged is replaced by one in another slot.
  if (stored.some((row) => newestRow(oldest, row))) return false;
  return memtablesFrom(oldest).every((memtable) => memtable.keysInSlots(slots).next().done);
}
