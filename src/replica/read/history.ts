import type { Dot, Entry } from "../../../crdt/index.ts";
import { decodeEntry } from "../../../crdt/index.ts";
import type { Store } from "../../storage/store.ts";

// Looks up log entries by their dots, for the history of a record and the ancestors of a conflict.

/** The entries that wrote these dots of a partition, in their order; null where the log doesn't reach back so far. */
export function readWrites(
  store: Pick<Store, "readLogOf">,
  partition: number,
  dots: readonly Dot[],
): Promise<(Entry | null)[]> {
  return Promise.all(
    dots.map(async ({ actor, seq }) => {
      const [record] = await store.readLogOf(partition, actor, seq, 1, 1);
      return record && record.first <= seq ? decodeEntry(record.body) : null;
    }),
  );
}
