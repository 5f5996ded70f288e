import { isMarkKey, PAST_MARKS } from "../../core/kernel/device-mark-keys.ts";
import type { KeyRange, RowRead, Store } from "../../storage/store.ts";

/** Scans as if the bucket had no marks of devices. It steps over all of them at once, so none ends a page or becomes a cursor. */
export function scanWithoutMarks(store: Pick<Store, "scanKeys">, range: KeyRange): Promise<RowRead[]> {
  return store.scanKeys(range).then((reads) => {
    const first = reads.findIndex(({ key }) => isMarkKey(key));
    if (first !== 0) return first < 0 ? reads : reads.slice(0, first);
    return store.scanKeys({ ...range, after: PAST_MARKS });
  });
}
