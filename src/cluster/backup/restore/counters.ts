import { bounded, boundedIn, isDeleted, samePath, withoutCopies } from "../../../../crdt/index.ts";
import type { ReadResult } from "../../../replica/api.ts";
import type { Replica } from "../../../replica/replica.ts";
import type { RowKey } from "../../../storage/store.ts";

// Reopens counters with bounds after a restore, because their escrow shares belong to the nodes of the old cluster.

/** A counter with bounds, as it shows. */
export interface BoundedCounter extends RowKey {
  /** The fields that lead to it; empty: the record itself. */
  readonly path: readonly string[];
  readonly value: bigint;
  readonly min: bigint | null;
  readonly max: bigint | null;
}

const PAGE = { prefix: "", limit: 500, maxBytes: 2 ** 20 };

/** Finds all counters with bounds. After a restore nobody can count in them: what each node held may have been used up after the backup. */
export async function countersWithBounds(replica: Pick<Replica, "buckets" | "scan">): Promise<BoundedCounter[]> {
  const found: BoundedCounter[] = [];
  for (const { bucket } of await replica.buckets()) {
    if (bucket.startsWith("$")) continue;
    for (let after: string | undefined, isEnd = false; !isEnd; ) {
      const { rows, next } = await replica.scan({ bucket, ...PAGE, ...(after !== undefined && { after }) });
      for (const row of rows) found.push(...countersIn(row));
      after = next?.key;
      isEnd = next === null;
    }
  }
  return found;
}

function countersIn({ bucket, key, row }: RowKey & Pick<ReadResult, "row">): BoundedCounter[] {
  const counters = boundedIn(row);
  if (counters.length === 0) return [];
  const cells = [...withoutCopies(row).cells.values()];
  return counters.flatMap(({ path }) => {
    const own = cells.filter((cell) => cell.content.kind === "share" && samePath(cell.path, path));
    const shares = own.flatMap(({ content }) => (content.kind === "share" ? [content] : []));
    return isDeleted(shares) ? [] : [{ bucket, key, path, ...bounded.show(own) }];
  });
}

/** Begins these counters anew at the values that they show, so that they can be used again. */
export async function reopen(replica: Pick<Replica, "write">, counters: readonly BoundedCounter[]): Promise<void> {
  for (const { bucket, key, path, value, min, max } of counters)
    await replica.write({
      bucket,
      key,
      seen: "blind",
      author: "restore",
      reason: "begun anew after a restore",
      life: "kept",
      ops: [
        { path, removeAll: true },
        { path, slot: { op: "bound", value, min, max } },
      ],
    });
}
