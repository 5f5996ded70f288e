import { conflictsOf } from "../../core/conflicts/conflict.ts";
import { conflictIndexEntryOf } from "../../core/conflicts/index-entry.ts";
import type { Page } from "../../replica/api.ts";
import { type RuleRange, type RuleRanges, sizeOfRead, under } from "../../security/auth/covered-keys.ts";
import { compareRowKeys } from "../../storage/key-order.ts";
import type { OpeningCount, OpeningPlace, OpeningRange } from "../../storage/store.ts";
import type { LocalShard } from "../local-shard.ts";

// Lists and counts the conflicts among the keys that a caller's rules cover. No page, cursor or count depends on any other key.

type ConflictPage = Page<OpeningPlace>;

const PAGE = { limit: 200, maxBytes: 2 ** 20 };

/** Like `replica.conflicts`. If there are ranges, `query` must name their bucket. */
export async function conflictsWithin(
  local: LocalShard,
  ranges: RuleRanges,
  query: OpeningRange,
): Promise<ConflictPage> {
  const allowed = under(ranges, query.prefix ?? "");
  if (allowed === null) return local.replica.conflicts(query, true);
  let page: ConflictPage = { rows: [], next: null };
  for (const range of allowed) {
    if (page.next && query.order === "key") break;
    page = mergePages(query, page, await pageOf(local, range, query));
  }
  return page;
}

async function pageOf(
  { replica }: LocalShard,
  { prefix, isExact }: RuleRange,
  query: OpeningRange,
): Promise<ConflictPage> {
  if (!isExact) return replica.conflicts({ ...query, prefix }, true);
  const { after, ...filter } = query;
  const { rows } = await replica.conflicts({ ...filter, order: "key", prefix, limit: 1 }, true);
  return { rows: rows.filter((row) => row.key === prefix && (!after || orderOf(query)(row, after) > 0)), next: null };
}

function orderOf({ order }: OpeningRange): (a: OpeningPlace, b: OpeningPlace) => number {
  return order === "key" ? compareRowKeys : (a, b) => a.openedMs - b.openedMs || compareRowKeys(a, b);
}

function mergePages(query: OpeningRange, a: ConflictPage, b: ConflictPage): ConflictPage {
  const compare = orderOf(query);
  // Rows are complete only up to the earliest position at which a page ended: beyond it, that page's range may have more.
  const [completeUpTo = null] = [a.next, b.next].filter((place) => place !== null).sort(compare);
  const certain = [...a.rows, ...b.rows]
    .filter((row) => !completeUpTo || compare(row, completeUpTo) <= 0)
    .sort(compare);
  let bytes = 0;
  for (const [at, row] of certain.slice(0, -1).entries()) {
    bytes += sizeOfRead(row);
    if (at + 1 < query.limit && bytes < query.maxBytes) continue;
    return { rows: certain.slice(0, at + 1), next: { bucket: row.bucket, key: row.key, openedMs: row.openedMs } };
  }
  return { rows: certain, next: completeUpTo };
}

export async function hasConflictWithin(local: LocalShard, ranges: RuleRanges, bucket: string): Promise<boolean> {
  const { rows, next } = await conflictsWithin(local, ranges, {
    order: "key",
    bucket,
    tags: [],
    limit: 1,
    maxBytes: 1,
  });
  return rows.length > 0 || next !== null;
}

/** The records in conflict of one bucket, by key. They are read a page at a time. */
export async function* eachConflictWithin(
  local: LocalShard,
  ranges: RuleRanges,
  bucket: string,
  prefix = "",
): AsyncGenerator<ConflictPage["rows"][number], void> {
  for (let after: OpeningPlace | null | undefined; after !== null;) {
    const query = { order: "key", bucket, prefix, tags: [], ...PAGE, ...(after && { after }) } as const;
    const { rows, next }: ConflictPage = await conflictsWithin(local, ranges, query);
    yield* rows;
    after = next;
  }
}

/** Like `replica.conflictCounts`, for one bucket. The store counts only whole buckets, so each conflict is read. */
export async function countsWithin(local: LocalShard, ranges: RuleRanges, bucket: string): Promise<OpeningCount[]> {
  const groups = new Map<string, OpeningCount>();
  for await (const { row, openedMs } of eachConflictWithin(local, ranges, bucket)) {
    const conflicts = conflictsOf(row);
    if (conflicts.length === 0) continue;
    const { regions } = conflictIndexEntryOf(conflicts, (node) => local.replica.owners.regions.get(node), openedMs);
    const { open = 0, oldestMs = openedMs } = groups.get(regions.join()) ?? {};
    groups.set(regions.join(), { bucket, regions, open: open + 1, oldestMs: Math.min(oldestMs, openedMs) });
  }
  return [...groups.values()];
}
