import { type Layout, slotsOf } from "../../../crdt/index.ts";
import type { RowRead, SlotPlace, SlotRange, Store } from "../../storage/store.ts";

// Paged iteration over the rows of slots, so that reading a partition takes bounded memory.

/** How many bytes of rows are in memory at a time, and are read without a pause for other work. */
const PAGE_BYTES = 2 ** 19;

/** Yields the rows of these slots in pages of bounded size. Each page reflects a single commit. */
export async function* rowPages(store: Store, slots: SlotRange): AsyncGenerator<readonly RowRead[]> {
  for (let after: SlotPlace | null = null; ;) {
    const { rows, last } = await store.pageSlots(slots, after, PAGE_BYTES);
    if (!last) return;
    yield rows;
    after = last;
  }
}

/** The slot ranges that contain the rows of these leaves. Adjacent leaves share one range. */
export function slotRanges(layout: Layout, partition: number, leaves: readonly number[]): SlotRange[] {
  const ranges: { from: number; to: number }[] = [];
  for (const leaf of leaves) {
    const range = slotsOf(layout, partition, leaf);
    const previous = ranges.at(-1);
    if (previous?.to === range.from) previous.to = range.to;
    else ranges.push(range);
  }
  return ranges;
}
