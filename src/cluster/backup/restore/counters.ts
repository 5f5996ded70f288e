import { bounded, boundedIn, isDeleted, samePath, withoutHidden } from "../../../../crdt/index.ts";
import type { ReadResult } from "../../../replica/api.ts";
import type { Replica } from "../../../replica/replica.ts";
import type { RowKey } from "../../../storage/store.ts";

// Reopens counters with bounds after a restore, because their escrow shares belong to the nodes of the old cluster.

/** A counter with bounds, and its current value. */
export interface BoundedCounter extends RowKey {
  /** The path of fields to the counter; empty if the counter is the record itself. */
  readonly path: readonly string[];
  readonly value: bigint;
  readonly min: bigint | null;
  readonly max: bigint | null;
}

const PAGE = { prefix: "", limit: 500, maxBytes: 2 ** 20 };

/** Finds all counters with bounds. They are unusable after a restore, because each node may have used up its share after the backup. */
export async function countersWithBounds(replica: Pick<Replica, "buckets" | "scan">): Promise<BoundedCounter[]> {
  const counters: BoundedCounter[] = [];
  for (const { bucket } of await replica.buckets()) {
    if (bucket.startsWith("$")) continue;
    for (let after: string | undefined, isEnd = false; !isEnd;) {
      const { rows, next } = await replica.scan({ bucket, ...PAGE, ...(after !== undefined && { after }) });
      for (const row of rows) counters.push(...countersIn(row));
      after = next?.key;
      isEnd = next === null;
    }
  }
  return counters;
}

function countersIn({ bucket, key, row }: RowKey & Pick<ReadResult, "row">): BoundedCounter[] {
  const counters = boundedIn(row);
  if (counters.length === 0) return [];
  const cells = [...withoutHidden(row).cells.values()];
  return counters.flatMap(({ path }) => {
    const own = cells.filter((cell) => samePath(cell.path, path));
    const shares = own.flatMap(({ content }) => (content.kind === "share" ? [content] : []));
    return isDeleted(shares) ? [] : [{ bucket, key, path, ...bounded.show(own) }];
  });
}

/** Recreates these counters with their current values, so that they can be used again. */
export async function reopen(replica: Pick<Replica, "write">, counters: readonly BoundedCounter[]): Promise<void> {
  for (const { bucket, key, path, value, min, max } of counters)
    await replica.write({
      bucket,
      key,
      seen: "blind",
      author: "restore",
      reason: "begun anew after a restore",
      life: "kept",
      stockOpening: "at once",
      ops: [
        { path, removeAll: true },
        { path, slot: { op: "bound", value, min, max } },
      ],
    });
}
