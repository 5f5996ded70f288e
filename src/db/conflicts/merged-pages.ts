import type { Shard } from "../../cluster/placement/shard-map.ts";
import { compareBytes, compareText, utf8 } from "../../kernel/bytes.ts";
import type { OpeningPlace } from "../../storage/store.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { PAGE_BYTES } from "../ranges/scan.ts";
import { toJson } from "../values/json.ts";
import { type ConflictQuery, conflictsPage, pagingOf, summaryView } from "./listing.ts";
import { callAll, type Scope } from "./scope.ts";

// A k-way merge of the pages of several replicas. Conflicts may be ordered by age, and span buckets, so the merge of keys doesn't fit.

/** Limit for the rounds of requests for one page. Each round requests twice as much, in case only a few replicas have conflicts. */
const ROUNDS_MAX = 6;

export interface Listed extends OpeningPlace {
  readonly id: string;
  /** The conflict as a list shows it. Text, so that values keep all their digits. */
  readonly json: string;
}

export interface ShardPage {
  readonly items: readonly Listed[];
  /** The replica has returned all its conflicts up to this position. Null: it has no more. */
  readonly next: OpeningPlace | null;
}

/** One replica's part of a page. */
export async function pageOfShard(local: LocalShard, context: Context, query: ConflictQuery): Promise<ShardPage> {
  await mustBeReadable(local);
  const { rows, next } = await conflictsPage(local, context, query);
  const items = rows.map(({ row, recordView, openedMs }) => {
    const { bucket, key } = row;
    return {
      bucket,
      key,
      openedMs,
      id: recordView.conflict ?? "",
      json: toJson(summaryView(local, row, recordView, openedMs)),
    };
  });
  return { items, next };
}

export interface MergedPage {
  readonly items: readonly (Listed & { readonly shard: Shard })[];
  readonly cursor: string | undefined;
  readonly missing: Set<string>;
}

/** One page of the conflicts of several replicas. A cursor is a position in their common order, so each replica understands it. */
export async function mergedPage(
  everywhere: LocalShard,
  context: Context,
  query: ConflictQuery,
  scope: Scope,
  fetchPage: (shard: Shard, query: ConflictQuery) => Promise<ShardPage>,
): Promise<MergedPage> {
  const { limit, order, cursorAt } = pagingOf(everywhere, query);
  const compare =
    order === "key" ? byKey : query.bucket !== undefined || context.caller.may("read", "") ? byAge : byBucketAndAge;
  const items: MergedPage["items"][number][] = [];
  const missing = new Set<string>();
  let [{ shards }, cursor, bytes] = [scope, query.cursor, 0];
  const maxBytes = everywhere.pageReads.pageBytes(PAGE_BYTES);
  for (let round = 0; round < ROUNDS_MAX && items.length < limit && bytes < maxBytes; round++) {
    const left = limit - items.length;
    const limitPerShard = Math.min(left, (Math.ceil(left / shards.length) + 2) * 2 ** round);
    const request = { ...query, cursor, limit: limitPerShard };
    const received: MergedPage["items"][number][] = [];
    /** The last conflict that was kept, each time when the replicas had returned more than a page. */
    const cuts: OpeningPlace[] = [];
    const gathered = everywhere.pageReads.gathering();
    const pages = await callAll({ ...scope, shards }, missing, async (shard) => {
      const { items: own, next } = await fetchPage(shard, request);
      received.push(...own.map((item) => ({ ...item, shard })));
      const isCut = keepFirst(received.sort(compare), maxBytes);
      if (isCut) cuts.push(...received.slice(-1).map(placeOf));
      gathered.add(bytesOf(own));
      return { next, last: own.slice(-1).map(placeOf) };
    }).finally(gathered.release);
    // Items are complete only up to the earliest position at which a replica stopped: beyond it, that replica may have more.
    const [completeUpTo] = [...cuts, ...pages.flatMap(({ said }) => said.next ?? [])].sort(compare);
    const certain = received.filter((item) => !completeUpTo || compare(item, completeUpTo) <= 0);
    items.push(...certain.slice(0, left));
    bytes = bytesOf(items);
    const reached = certain.length > left ? certain[left - 1] : completeUpTo;
    cursor = reached && cursorAt(reached);
    if (!reached) break;
    shards = pages.flatMap(({ shard, said: { next, last } }) =>
      next !== null || last.some((place) => compare(place, reached) > 0) ? [shard] : [],
    );
  }
  return { items, cursor, missing };
}

function bytesOf(items: readonly Listed[]): number {
  return items.reduce((sum, { json }) => sum + json.length, 0);
}

function placeOf({ bucket, key, openedMs }: OpeningPlace): OpeningPlace {
  return { bucket, key, openedMs };
}

/** Removes the items after the one that reaches `maxBytes`. Returns false if there are none. */
function keepFirst(items: Listed[], maxBytes: number): boolean {
  let bytes = 0;
  const last = items.findIndex(({ json }) => {
    bytes += json.length;
    return bytes >= maxBytes;
  });
  return last >= 0 && items.splice(last + 1).length > 0;
}

function byKey(a: OpeningPlace, b: OpeningPlace): number {
  return compareText(a.bucket, b.bucket) || compareBytes(utf8(a.key), utf8(b.key));
}

function byAge(a: OpeningPlace, b: OpeningPlace): number {
  return a.openedMs - b.openedMs || byKey(a, b);
}

/** A caller that may not read all buckets gets its own buckets one by one. */
function byBucketAndAge(a: OpeningPlace, b: OpeningPlace): number {
  return compareText(a.bucket, b.bucket) || byAge(a, b);
}
