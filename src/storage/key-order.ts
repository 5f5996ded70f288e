import type { KeyRange, RowKey } from "./store.ts";

// The collation of keys: by UTF-8 bytes, as in SQLite, so that all stores and merges sort alike.

/** Compares texts by their UTF-8 bytes, which is the order of code points. JavaScript's own order compares UTF-16 units and puts
 *  U+E000–U+FFFF after the surrogates of U+10000 and above. */
export function compareUtf8(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const left = a.charCodeAt(i);
    const right = b.charCodeAt(i);
    if (left === right) continue;
    const leftIsSurrogate = left >= 0xd800 && left <= 0xdfff;
    const rightIsSurrogate = right >= 0xd800 && right <= 0xdfff;
    if (leftIsSurrogate !== rightIsSurrogate) {
      // A surrogate stands for a code point above every single unit.
      return leftIsSurrogate ? 1 : -1;
    }
    return left - right;
  }
  return a.length - b.length;
}

/** The order in which a scan meets keys. */
export function scanOrder(isReverse: boolean | undefined): (a: string, b: string) => number {
  return isReverse ? (a, b) => compareUtf8(b, a) : compareUtf8;
}

/** Splits sorted keys where a scan begins, for a binary search. The result holds for the keys above the split. A forward scan reads
 *  those, and a reverse scan reads the others. */
export function isAboveStart({ prefix, after, isReverse }: KeyRange): (key: string) => boolean {
  if (!isReverse) return (key) => compareUtf8(key, prefix) >= 0 && (after === undefined || compareUtf8(key, after) > 0);
  return (key) =>
    (compareUtf8(key, prefix) > 0 && !key.startsWith(prefix)) || (after !== undefined && compareUtf8(key, after) >= 0);
}

export function compareRowKeys(a: RowKey, b: RowKey): number {
  return compareUtf8(a.bucket, b.bucket) || compareUtf8(a.key, b.key);
}

export function compareSlots(a: RowKey & { readonly slot: number }, b: RowKey & { readonly slot: number }): number {
  return a.slot - b.slot || compareRowKeys(a, b);
}
