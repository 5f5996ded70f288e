import { coexistingValuesOf, decodeRow, deletesOver, onceOf, type Row } from "../../../crdt/index.ts";
import { conflictsOf } from "../../core/conflicts/conflict.ts";
import { withDeletes } from "../../core/conflicts/deleted-records.ts";
import { conflictIndexEntryOf, tagOf } from "../../core/conflicts/index-entry.ts";
import { joinedCells } from "../../core/conflicts/projection.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { OpeningPlace, RowKey, RowRead, Store } from "../../storage/store.ts";
import { commitOf, DiskFullError } from "../../storage/store.ts";
import { rowSteps } from "../rows/row-steps.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Data migrations at startup, which build the conflict index where it is missing, and drop its outdated entries.

const PAGE = { limit: 1_000, maxBytes: 4 * 2 ** 20 };

export interface RestoreOptions {
  readonly store: Store;
  readonly owners: ReplicaSet;
  readonly env: Env;
}

/** If the disk is full, the next start continues. */
export async function rebuildConflictIndex(options: RestoreOptions): Promise<void> {
  try {
    await indexMarkedRows(options);
    await dropJoinedNumbers(options);
  } catch (error) {
    if (!(error instanceof DiskFullError)) throw error;
  }
}

/** Indexes the conflicts of a store that an older version wrote: that version marked their rows, but had no index by
 *  age. At other starts there is nothing to do, and no row is read. */
async function indexMarkedRows({ store, owners, env }: RestoreOptions): Promise<void> {
  const listed = (await store.countOpenings()).reduce((sum, { open }) => sum + open, 0);
  if (listed === (await store.countConflicts())) return;
  const nowMs = env.clock.wallMs();
  for (let after: RowKey | undefined; ;) {
    const reads = await store.scanConflicts(after ? { ...PAGE, after } : PAGE);
    after = reads.at(-1);
    if (!after) return;
    const openings = reads.map((read) => {
      // A damaged row is repaired once it is read.
      const conflicts = read.body ? conflictsOf(valuesIn(read.body)) : [];
      const opening = conflictIndexEntryOf(conflicts, (node) => owners.regions.get(node), nowMs);
      // `dropJoinedNumbers` finds its rows by this tag.
      const tags = isJoinedNumber(read) ? [COUNTER_TAG] : opening.tags;
      return { bucket: read.bucket, key: read.key, opening: { ...opening, tags } };
    });
    await store.commit(commitOf({ openings }));
  }
}

const COUNTER_TAG = tagOf("type", "counter");

/** Earlier releases saw a clash in a Redis number that is stored as two types (core/conflicts/redis-numbers.ts), and
 *  in a bounded counter with plain counts (crdt/escrow/escrow-plain-counts.ts). No write would remove such an entry, because the
 *  row has no conflict before or after the write. This reads only the rows whose conflict has a counter. */
async function dropJoinedNumbers(options: RestoreOptions): Promise<void> {
  const { store } = options;
  const range = { order: "key", tags: [COUNTER_TAG], ...PAGE } as const;
  for (let after: OpeningPlace | undefined; ;) {
    const listed = await store.scanOpenings(after ? { ...range, after } : range);
    after = listed.at(-1);
    if (!after) return;
    // The index returns a large row without its latest changes, so each row is read again before it is written.
    for await (const { reads } of rowSteps(options, "background", listed.filter(isJoinedNumber))) {
      const rows = reads
        .flatMap((read) => (read && isJoinedNumber(read) ? read : []))
        .map(({ bucket, key, slot, body }) => ({ bucket, key, slot, body, conflict: false }));
      const openings = rows.map(({ bucket, key }) => ({ bucket, key, opening: null }));
      if (rows.length > 0) await store.commit(commitOf({ rows, openings }));
    }
  }
}

/** True for a row that has no conflict only because its two types read as one number. */
function isJoinedNumber({ body }: RowRead): boolean {
  if (!body) return false;
  const row = valuesIn(body);
  const cells = [...row.cells.values()];
  return joinedCells(cells) !== cells && conflictsOf(row).length === 0;
}

function valuesIn(body: Uint8Array): Row {
  const row = decodeRow(body);
  return withDeletes(coexistingValuesOf(onceOf(row)), deletesOver(row));
}
