import { type Layout, slotsOf } from "../../../crdt/index.ts";
import type { RowRead, SlotPlace, SlotRange, Store } from "../../storage/store.ts";

// Paged iteration over the rows of slots, so that reading a partition takes bounded memory.

/** How many bytes of rows are in memory at a time, and are read without a pause for other work. */
const PAGE_BYTES = 2 ** 19;

/** The rows of these slots, in pages that memory can hold. Each page shows the state of one commit. */
export async function* rowPages(store: Store, slots: SlotRange): AsyncGenerator<readonly RowRead[]> {
  for (let after: SlotPlace | null = null; ; ) {
    const { rows, last } = await store.pageSlots(slots, after, PAGE_BYTES);
    if (!last) return;
    yield rows;
    after = last;
  }
}

/** The slots in which the rows of these leaves lie. Neighbouring leaves share one range. */
export function slotRanges(layout: Layout, partition: number, leaves: readonly number[]): SlotRange[] {
  const ranges: { from: number; to: number }[] = [];
  for (const leaf of leaves) {
    const range = slotsOf(layout, partition, leaf);
    const before = ranges.at(-1);
    if (before?.to === range.from) before.to = range.to;
    else ranges.push(range);
  }
  return ranges;
}
