import { coexistingValuesOf, decodeRow, onceOf } from "../../../crdt/index.ts";
import { conflictsOf } from "../../core/conflicts/conflict.ts";
import { conflictIndexEntryOf } from "../../core/conflicts/index-entry.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import { commitOf, DiskFullError } from "../../storage/store.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// A data migration at startup that builds the conflict index where it is missing.

const PAGE = { limit: 1_000, maxBytes: 4 * 2 ** 20 };

export interface RestoreOptions {
  readonly store: Store;
  readonly owners: ReplicaSet;
  readonly env: Env;
}

/** Indexes the conflicts of a store that an older version wrote: that version marked their rows, but had no index by
 *  age. At other starts there is nothing to do, and no row is read. If the disk is full, the next start continues. */
export async function rebuildConflictIndex({ store, owners, env }: RestoreOptions): Promise<void> {
  const listed = (await store.countOpenings()).reduce((sum, { open }) => sum + open, 0);
  if (listed === (await store.countConflicts())) return;
  const nowMs = env.clock.wallMs();
  for (let after: RowKey | undefined; ; ) {
    const reads = await store.scanConflicts(after ? { ...PAGE, after } : PAGE);
    after = reads.at(-1);
    if (!after) return;
    const openings = reads.map(({ bucket, key, body }) => {
      // A damaged row is repaired once it is read.
      const conflicts = body ? conflictsOf(coexistingValuesOf(onceOf(decodeRow(body)))) : [];
      return { bucket, key, opening: conflictIndexEntryOf(conflicts, (node) => owners.regions.get(node), nowMs) };
    });
    try {
      await store.commit(commitOf({ openings }));
    } catch (error) {
      if (error instanceof DiskFullError) return;
      throw error;
    }
  }
}
