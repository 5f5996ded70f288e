import { type Dot, decodeEntry, type Entry } from "../../../crdt/index.ts";
import type { Store } from "../../storage/store.ts";

// Finds the log entries that wrote given dots. An entry may have megabytes, so they are read one at a time.

export interface LoggedWrite {
  readonly dot: Dot;
  /** Null if the log doesn't reach back so far. */
  readonly entry: Entry | null;
  /** The entry's size in the log. 0 if it is the same entry as for the previous dot. */
  readonly bytes: number;
}

export async function* readWrites(
  store: Pick<Store, "readLogOf">,
  partition: number,
  dots: readonly Dot[],
): AsyncGenerator<LoggedWrite, void> {
  let previous: { readonly entry: Entry; readonly last: number } | undefined;
  for (const dot of dots) {
    const { actor, seq } = dot;
    if (previous?.entry.actor === actor && previous.entry.first <= seq && seq <= previous.last) {
      yield { dot, entry: previous.entry, bytes: 0 };
      continue;
    }
    const [record] = await store.readLogOf(partition, actor, seq, 1, 1);
    previous = record && record.first <= seq ? { entry: decodeEntry(record.body), last: record.last } : undefined;
    yield { dot, entry: previous?.entry ?? null, bytes: previous ? (record?.body.length ?? 0) : 0 };
  }
}
