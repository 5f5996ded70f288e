import { TYPE_NAMES } from "../../../crdt/index.ts";
import { tagOf } from "../../core/conflicts/index-entry.ts";
import { InputError } from "../../kernel/assert.ts";
import { compareText } from "../../kernel/bytes.ts";
import type { ScanResult } from "../../replica/api.ts";
import type { Principal } from "../../security/auth/principal.ts";
import type { OpeningCount, OpeningPlace, OpeningRange, RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { loadPage } from "../documents/page-loader.ts";
import { checkBucket } from "../keys.ts";
import { type LocalShard, livesHere } from "../local-shard.ts";
import { PAGE_BYTES } from "../ranges/scan.ts";
import { conflictView, policyView } from "../records/views.ts";
import type { View } from "../values/json.ts";
import type { RecordView } from "../values/record-view.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { shownView } from "../values/values.ts";
import { lineageOf, lineageView } from "./lineage.ts";
import { findConflict } from "./open-conflict.ts";
import { conflictsWithin, countsWithin, hasConflictWithin } from "./visible-conflicts.ts";

// Lists and counts the open conflicts of one replica, by keyset pagination over its index of conflicts.

export interface ConflictFilter {
  readonly bucket?: string | undefined;
  readonly prefix?: string | undefined;
  /** One of the values was written in this region, by this author, or has this type. */
  readonly region?: string | undefined;
  readonly author?: string | undefined;
  readonly type?: string | undefined;
  readonly olderThanMs?: number | undefined;
}

export interface ConflictQuery extends ConflictFilter {
  /** By bucket and key, which is the default, or the oldest first. */
  readonly order?: "key" | "age" | undefined;
  readonly limit?: number | undefined;
  readonly cursor?: string | undefined;
}

const AGE_MS_MAX = 1e14;

export interface ConflictsPage {
  readonly rows: readonly {
    readonly row: RowKey & ScanResult;
    readonly recordView: RecordView;
    readonly openedMs: number;
  }[];
  /** The position after which the next page begins; null if there is none. */
  readonly next: OpeningPlace | null;
  /** The cursor of the next page; undefined if there is none. */
  readonly cursor: string | undefined;
}

/** How a query splits a list of conflicts into pages. */
export interface Paging {
  readonly order: "key" | "age";
  readonly limit: number;
  readonly after: OpeningPlace | null;
  cursorAt(place: OpeningPlace): string;
}

export function pagingOf({ tokens }: LocalShard, query: ConflictQuery): Paging {
  const { order = "key", limit = 100, cursor } = query;
  mustBeWithin("limit", limit, 1, 1_000);
  // The scope is that of 0.2.0, so that nodes of both releases accept each other's cursors.
  const more = [query.prefix, query.region, query.author, query.type, query.olderThanMs, query.order].map(
    (value) => `${value ?? ""}`,
  );
  const isPlain = more.every((value) => value === "");
  const scope = `conflicts\0${query.bucket ?? ""}${isPlain ? "" : `\0${JSON.stringify(more)}`}`;
  const after = cursor === undefined ? null : parseCursorPosition(tokens.cursors.open(scope, cursor));
  return {
    order,
    limit,
    after,
    cursorAt: ({ bucket, key, openedMs }) => tokens.cursors.issue(scope, [bucket, key, String(openedMs)]),
  };
}

/** One page of the conflicts that a query selects. */
export async function conflictsPage(
  local: LocalShard,
  { caller }: Context,
  query: ConflictQuery,
): Promise<ConflictsPage> {
  const filter = filterOf(local, query);
  const { order, limit, after, cursorAt } = pagingOf(local, query);
  const walk = await walkOf(local, caller, filter.bucket, after);
  if (walk === null) return { rows: [], next: null, cursor: undefined };
  const range = { order, ...filter, limit, ...walk.range };
  const page = await local.pageReads.forRequest(PAGE_BYTES, (maxBytes) =>
    conflictsWithin(local, caller.keyRanges("read", range.bucket ?? ""), { ...range, maxBytes }),
  );
  const openedMs = new Map(page.rows.map((row) => [`${row.bucket}/${row.key}`, row.openedMs]));
  const opened = ({ bucket, key }: RowKey): number => openedMs.get(`${bucket}/${key}`) ?? 0;
  const { rows, next: last } = await loadPage(local, page);
  const following = walk.following === undefined ? null : { bucket: walk.following, key: "", openedMs: 0 };
  const next = last ? { bucket: last.bucket, key: last.key, openedMs: opened(last) } : following;
  return {
    // A damaged row is listed by its earlier state. It may have been repaired since, and then have no conflict.
    rows: rows
      .filter(
        ({ row, recordView }) =>
          recordView.conflict !== null && caller.mayRecord("read", row.bucket, row.key) && livesHere(local, row.bucket),
      )
      .map((item) => ({ ...item, openedMs: opened(item.row) })),
    next,
    cursor: next ? cursorAt(next) : undefined,
  };
}

/** Finds the range to read. A caller that may not read all buckets gets its own buckets one by one, because clients can read a
 *  cursor, which must not name a record of another bucket. Null if nothing is left. `following` is the next bucket. */
async function walkOf(
  local: LocalShard,
  caller: Principal,
  named: string | undefined,
  after: OpeningPlace | null,
): Promise<{ readonly range: Partial<OpeningRange>; readonly following: string | undefined } | null> {
  if (named !== undefined || caller.may("read", "")) return { range: after ? { after } : {}, following: undefined };
  const all = new Set((await local.replica.conflictCounts()).map(({ bucket }) => bucket));
  const readable = [...all].filter((bucket) => caller.may("read", bucket));
  for (const bucket of caller.ruledBuckets)
    if (all.has(bucket) && (await hasConflictWithin(local, caller.keyRanges("read", bucket), bucket)))
      readable.push(bucket);
  readable.sort();
  const at = readable.findIndex((bucket) => bucket >= (after?.bucket ?? ""));
  const bucket = readable[at];
  if (bucket === undefined) return null;
  const isWithin = after?.bucket === bucket && after.key !== "";
  return { range: { bucket, ...(isWithin && { after }) }, following: readable[at + 1] };
}

function parseCursorPosition([bucket, key, openedMs]: readonly string[]): OpeningPlace {
  if (bucket === undefined || key === undefined) throw new InputError("bad-cursor", "start again without a cursor");
  return { bucket, key, openedMs: Number(openedMs ?? 0) };
}

export function filterOf(
  local: LocalShard,
  query: ConflictFilter,
): Pick<OpeningRange, "bucket" | "prefix" | "tags" | "openedBeforeMs"> {
  const { bucket, prefix, type, olderThanMs = 0 } = query;
  if (bucket !== undefined) checkBucket(bucket);
  else if (prefix !== undefined) throw new InputError("bad-parameter", "prefix needs a bucket: name the bucket, too");
  if (type !== undefined && !TYPE_NAMES.some((name) => name === type))
    throw new InputError("bad-parameter", `type is one of ${TYPE_NAMES.join(", ")}`);
  mustBeWithin("olderThanMs", olderThanMs, 0, AGE_MS_MAX);
  const tags = (["region", "author", "type"] as const).flatMap((name) => {
    const value = query[name];
    return value === undefined ? [] : [tagOf(name, value)];
  });
  return {
    tags,
    ...(bucket !== undefined && { bucket }),
    ...(prefix !== undefined && { prefix }),
    ...(olderThanMs > 0 && { openedBeforeMs: local.env.clock.wallMs() - olderThanMs }),
  };
}

function mustBeWithin(name: string, value: number, min: number, max: number): void {
  if (!(Number.isInteger(value) && value >= min && value <= max))
    throw new InputError("bad-parameter", `${name} must be an integer from ${min} to ${max}`);
}

export function summaryView(
  local: LocalShard,
  key: RowKey,
  recordView: RecordView,
  openedMs: number,
  places: readonly View[] = recordView.conflicts.map((conflict) => conflictView(local, conflict, recordView)),
): { readonly [name: string]: View } {
  return {
    id: recordView.conflict,
    bucket: key.bucket,
    key: key.key,
    state: recordView.needsPerson ? "needs-person" : "shown-by-policy",
    openedAt: rfc3339(openedMs),
    policy: policyView(recordView),
    shown: recordView.conflicts[0]?.kind === "deleted" ? null : shownView(recordView.shown),
    places,
  };
}

export async function groupsOf(
  local: LocalShard,
  caller: Principal,
): ReturnType<LocalShard["replica"]["conflictCounts"]> {
  const all = (await local.replica.conflictCounts()).filter(({ bucket }) => livesHere(local, bucket));
  const groups = all.filter(({ bucket }) => caller.may("read", bucket));
  for (const bucket of caller.ruledBuckets)
    if (all.some((group) => group.bucket === bucket))
      groups.push(...(await countsWithin(local, caller.keyRanges("read", bucket), bucket)));
  return groups;
}

export async function countOf(local: LocalShard, caller: Principal): Promise<number> {
  if (caller.may("read", "") && !local.plane.state?.sharding) return local.replica.countConflicts();
  return (await groupsOf(local, caller)).reduce((sum, { open }) => sum + open, 0);
}

export interface Counts {
  readonly open: number;
  readonly groups: readonly OpeningCount[];
}

export async function countsOf(local: LocalShard, { caller }: Context): Promise<Counts> {
  return { groups: await groupsOf(local, caller), open: await countOf(local, caller) };
}

/** Sums the counts of several replicas, sorted by bucket. */
export function joinCounts(all: readonly Counts[]): Counts {
  const joined = new Map<string, OpeningCount>();
  for (const group of all.flatMap(({ groups }) => groups)) {
    const name = `${group.bucket} ${group.regions}`;
    const { open = 0, oldestMs = group.oldestMs } = joined.get(name) ?? {};
    joined.set(name, { ...group, open: open + group.open, oldestMs: Math.min(oldestMs, group.oldestMs) });
  }
  return {
    open: all.reduce((sum, { open }) => sum + open, 0),
    groups: [...joined].sort(([a], [b]) => compareText(a, b)).map(([, group]) => group),
  };
}

/** The most groups that a summary lists. */
export const GROUPS_MAX = 1_000;

export function summaryOf({ groups, open }: Counts): { readonly complete: boolean; readonly [name: string]: View } {
  const byBucket = new Map<string, number>();
  for (const group of groups) byBucket.set(group.bucket, (byBucket.get(group.bucket) ?? 0) + group.open);
  const counted = groups.reduce((sum, group) => sum + group.open, 0);
  const largestFirst = [...groups].sort((a, b) => b.open - a.open);
  return {
    open,
    byBucket,
    complete: counted >= open && groups.length <= GROUPS_MAX,
    oldest: groups.length === 0 ? null : rfc3339(Math.min(...groups.map(({ oldestMs }) => oldestMs))),
    groups: largestFirst
      .slice(0, GROUPS_MAX)
      .map(({ oldestMs, ...group }) => ({ ...group, oldest: rfc3339(oldestMs) })),
  };
}

/** The conflict, with the value before it and the merge proposal based on that value. If the id is outdated, the response has the
 *  current conflict with its current id. */
export async function getConflict(local: LocalShard, context: Context, id: string): Promise<View> {
  const { row, recordView } = await findConflict(local, context, id);
  const places: View[] = [];
  for (const conflict of recordView.conflicts) {
    const lineage = await lineageOf(local, row.partition, conflict);
    places.push({
      ...conflictView(local, conflict, recordView, lineage.ancestry.replaced),
      ...lineageView(local, lineage),
    });
  }
  const outdated = recordView.conflict === id ? undefined : id;
  const summary = summaryView(local, row, recordView, await openedMsOf(local, row), places);
  return { ...summary, outdated, context: recordView.contextOfAll };
}

async function openedMsOf(local: LocalShard, { bucket, key }: RowKey): Promise<number> {
  const range = { order: "key", bucket, prefix: key, tags: [], limit: 1, maxBytes: 1 } as const;
  const [first] = (await local.replica.conflicts(range, true)).rows;
  return first?.key === key ? first.openedMs : local.env.clock.wallMs();
}
