import { TYPE_NAMES } from "../../../crdt/index.ts";
import { tagOf } from "../../core/conflicts/index-entry.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { ProblemError } from "../../core/kernel/problem-error.ts";
import { idIn } from "./ids.ts";
import { lineageOf, lineageView } from "./lineage.ts";
import { wholePage } from "../documents/page-loader.ts";
import { EventQueue } from "../event-queue.ts";
import { checkBucket } from "../keys.ts";
import { livesHere } from "../local-shard.ts";
import type { View } from "../values/json.ts";
import type { RecordView } from "../values/record-view.ts";
import { shownView } from "../values/values.ts";
import { conflictView, policyView } from "../values/views.ts";
import type { ConflictChange, ReadResult } from "../../replica/api.ts";
import type { Principal } from "../../security/auth/principal.ts";
import type { OpeningCount, OpeningPlace, OpeningRange, RowKey } from "../../storage/store.ts";
import { type Api, jsonResponse, rfc3339 } from "../../api/http/handler/api.ts";
import { eventStream, MAX_STREAMS } from "../../api/http/handler/sse.ts";
import { PAGE_BYTES } from "../ranges/scan.ts";
import { checkParameters, type HttpRequest, integerOf, parseQuery, type Query } from "../../api/http/request/request.ts";
import { findConflict } from "./open-conflict.ts";
import { conflictsWithin, countsWithin, hasConflictWithin } from "./visible-conflicts.ts";

/** The parameters that filter a list of conflicts, or choose the conflicts to settle together. */
export const CONFLICT_FILTERS = ["bucket", "prefix", "region", "author", "type", "olderThanMs"];
export const PAGE: readonly string[] = ["order", "cursor", "limit"];
const AGE_MS_MAX = 1e14;

export interface ConflictsPage {
  readonly rows: readonly {
    readonly row: RowKey & ReadResult;
    readonly facts: RecordView;
    readonly openedMs: number;
  }[];
  /** The place after which the next page begins; null if there is none. */
  readonly next: OpeningPlace | null;
  /** The cursor of the next page; undefined if there is none. */
  readonly cursor: string | undefined;
}

/** How a request's parameters cut a list of conflicts into pages. */
export interface Paging {
  readonly order: "key" | "age";
  readonly limit: number;
  readonly after: OpeningPlace | null;
  cursorAt(place: OpeningPlace): string;
}

export function pagingOf({ tokens }: Api, query: Query): Paging {
  const order = query.get("order") ?? "key";
  if (order !== "key" && order !== "age") throw new InputError("bad-parameter", "order is key or age");
  const limit = integerOf(query, "limit", { min: 1, max: 1_000, otherwise: 100 });
  // Cursors of the first version of this program must stay valid, so newer filters are part of their scope only if they are used.
  const more = [...CONFLICT_FILTERS.slice(1), "order"].flatMap((name) => query.get(name) ?? "");
  const isPlain = more.every((value) => value === "");
  const scope = `conflicts\0${query.get("bucket") ?? ""}${isPlain ? "" : `\0${JSON.stringify(more)}`}`;
  const cursor = query.get("cursor");
  const after = cursor === undefined ? null : placeOf(tokens.openCursor(scope, cursor));
  return {
    order,
    limit,
    after,
    cursorAt: ({ bucket, key, openedMs }) => tokens.cursor(scope, [bucket, key, String(openedMs)]),
  };
}

/** One page of the conflicts that a request's parameters select. */
export async function conflictsPage(api: Api, { caller }: HttpRequest, query: Query): Promise<ConflictsPage> {
  const filter = filterOf(api, query);
  const { order, limit, after, cursorAt } = pagingOf(api, query);
  const walk = await walkOf(api, caller, filter.bucket, after);
  if (walk === null) return { rows: [], next: null, cursor: undefined };
  const asked = { order, ...filter, limit, maxBytes: PAGE_BYTES, ...walk.range };
  const found = await conflictsWithin(api, caller.keyRanges("read", asked.bucket ?? ""), asked);
  const openedMs = new Map(found.rows.map((row) => [`${row.bucket}/${row.key}`, row.openedMs]));
  const opened = ({ bucket, key }: RowKey): number => openedMs.get(`${bucket}/${key}`) ?? 0;
  const { rows, next: last } = await wholePage(api, found);
  const following = walk.following === undefined ? null : { bucket: walk.following, key: "", openedMs: 0 };
  const next = last ? { bucket: last.bucket, key: last.key, openedMs: opened(last) } : following;
  return {
    // A damaged row is listed by its earlier state. It may have been repaired since, and then have no conflict.
    rows: rows
      .filter(
        ({ row, facts }) =>
          facts.conflict !== null && caller.mayRecord("read", row.bucket, row.key) && livesHere(api, row.bucket),
      )
      .map((one) => ({ ...one, openedMs: opened(one.row) })),
    next,
    cursor: next ? cursorAt(next) : undefined,
  };
}

/** Finds the range to read. A caller that may not read all buckets gets its own buckets one by one, because clients can read a
 *  cursor, which must not name a record of another bucket. Null if nothing is left. `following` is the next bucket. */
async function walkOf(
  api: Api,
  caller: Principal,
  named: string | undefined,
  after: OpeningPlace | null,
): Promise<{ readonly range: Partial<OpeningRange>; readonly following: string | undefined } | null> {
  if (named !== undefined || caller.may("read", "")) return { range: after ? { after } : {}, following: undefined };
  const all = new Set((await api.replica.conflictCounts()).map(({ bucket }) => bucket));
  const own = [...all].filter((bucket) => caller.may("read", bucket));
  for (const bucket of caller.ruledBuckets)
    if (all.has(bucket) && (await hasConflictWithin(api, caller.keyRanges("read", bucket), bucket))) own.push(bucket);
  own.sort();
  const at = own.findIndex((bucket) => bucket >= (after?.bucket ?? ""));
  const bucket = own[at];
  if (bucket === undefined) return null;
  const isWithin = after?.bucket === bucket && after.key !== "";
  return { range: { bucket, ...(isWithin && { after }) }, following: own[at + 1] };
}

function placeOf([bucket, key, openedMs]: readonly string[]): OpeningPlace {
  if (bucket === undefined || key === undefined) throw new InputError("bad-cursor", "start again without a cursor");
  return { bucket, key, openedMs: Number(openedMs ?? 0) };
}

export function filterOf(api: Api, query: Query): Pick<OpeningRange, "bucket" | "prefix" | "tags" | "openedBeforeMs"> {
  const [bucket, prefix, type] = ["bucket", "prefix", "type"].map((name) => query.get(name));
  if (bucket !== undefined) checkBucket(bucket);
  else if (prefix !== undefined)
    throw new InputError("bad-parameter", "a prefix is one of a bucket's keys: name it too");
  if (type !== undefined && !TYPE_NAMES.some((name) => name === type))
    throw new InputError("bad-parameter", `type is one of ${TYPE_NAMES.join(", ")}`);
  const olderThanMs = integerOf(query, "olderThanMs", { min: 0, max: AGE_MS_MAX, otherwise: 0 });
  const tags = (["region", "author", "type"] as const).flatMap((name) => {
    const value = query.get(name);
    return value === undefined ? [] : [tagOf(name, value)];
  });
  return {
    tags,
    ...(bucket !== undefined && { bucket }),
    ...(prefix !== undefined && { prefix }),
    ...(olderThanMs > 0 && { openedBeforeMs: api.env.clock.wallMs() - olderThanMs }),
  };
}

/** `GET /v1/conflicts`: the conflicts that this node sees, by bucket and key or the oldest first. */
export async function listConflicts(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, [...CONFLICT_FILTERS, ...PAGE]);
  const { rows, cursor } = await conflictsPage(api, call, query);
  const conflicts = rows.map(({ row, facts, openedMs }) => summaryView(api, row, facts, openedMs));
  return jsonResponse(api, call, { conflicts, cursor });
}

export function summaryView(
  api: Api,
  key: RowKey,
  facts: RecordView,
  openedMs: number,
  places: readonly View[] = facts.conflicts.map((conflict) => conflictView(api, conflict, facts)),
): { readonly [name: string]: View } {
  return {
    id: facts.conflict,
    bucket: key.bucket,
    key: key.key,
    state: facts.needsPerson ? "needs-person" : "shown-by-policy",
    openedAt: rfc3339(openedMs),
    policy: policyView(facts),
    shown: shownView(facts.shown),
    places,
  };
}

export async function groupsOf(api: Api, caller: Principal): ReturnType<Api["replica"]["conflictCounts"]> {
  const all = (await api.replica.conflictCounts()).filter(({ bucket }) => livesHere(api, bucket));
  const groups = all.filter(({ bucket }) => caller.may("read", bucket));
  for (const bucket of caller.ruledBuckets)
    if (all.some((group) => group.bucket === bucket))
      groups.push(...(await countsWithin(api, caller.keyRanges("read", bucket), bucket)));
  return groups;
}

export async function countOf(api: Api, caller: Principal): Promise<number> {
  if (caller.may("read", "") && !api.plane.state?.sharding) return api.replica.countConflicts();
  return (await groupsOf(api, caller)).reduce((sum, { open }) => sum + open, 0);
}

/** The most groups that a summary lists. */
const GROUPS_MAX = 1_000;

/** `GET /v1/conflicts/summary`. */
export async function summarizeConflicts(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const { caller } = call;
  return jsonResponse(api, call, summaryOf(await groupsOf(api, caller), await countOf(api, caller)));
}

export function summaryOf(
  groups: readonly OpeningCount[],
  open: number,
): { readonly complete: boolean; readonly [name: string]: View } {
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

/** `GET /v1/conflicts/{id}`: the conflict, with the value before it and the proposal that follows from that. If the id is
 *  outdated, the answer shows the present conflict with its present id. */
export async function getConflict(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const { row, facts } = await findConflict(api, call, id);
  const places: View[] = [];
  for (const conflict of facts.conflicts) {
    const lineage = await lineageOf(api, row.partition, conflict);
    places.push({
      ...conflictView(api, conflict, facts, lineage.ancestry.replaced),
      ...lineageView(api, lineage),
    });
  }
  const outdated = facts.conflict === id ? undefined : id;
  const summary = summaryView(api, row, facts, await openedMsOf(api, row), places);
  return jsonResponse(api, call, { ...summary, outdated, context: facts.context });
}

async function openedMsOf(api: Api, { bucket, key }: RowKey): Promise<number> {
  const range = { order: "key", bucket, prefix: key, tags: [], limit: 1, maxBytes: 1 } as const;
  const [first] = (await api.replica.conflicts(range)).rows;
  return first?.key === key ? first.openedMs : api.env.clock.wallMs();
}

/** `GET /v1/conflicts/events`: the number of conflicts, then each one that opens, changes or is settled at this node (SSE). */
export function makeConflictEvents(api: Api): (call: HttpRequest) => Response {
  let streams = 0;
  return (call) => {
    const query = parseQuery(call.search);
    checkParameters(query, ["bucket", "prefix"]);
    const { bucket, prefix = "" } = filterOf(api, query);
    if (streams >= MAX_STREAMS) throw tooManyStreams();
    const isWanted = (key: RowKey): boolean =>
      (bucket === undefined || (key.bucket === bucket && key.key.startsWith(prefix))) &&
      call.caller.mayRecord("read", key.bucket, key.key);
    const queue = new EventQueue(api.env.timers, (push) => {
      streams += 1;
      const stop = api.replica.subscribe((event) => {
        if (event.kind !== "conflict" || !isWanted(event.change) || !livesHere(api, event.change.bucket)) return;
        const { bucket: at, key, before, id } = event.change;
        push(nameOf(event.change), {
          bucket: at,
          key,
          before: before && idIn(api.shard, before),
          id: id && idIn(api.shard, id),
        });
      });
      // A client that reads the list after this event misses no conflict.
      void countOf(api, call.caller).then(
        (open) => push("open", { open }),
        () => {},
      );
      return [
        stop,
        () => {
          streams -= 1;
        },
      ];
    });
    return eventStream(api, call, queue.body);
  };
}

export function tooManyStreams(): ProblemError {
  const advice = "close one, or ask another node";
  return new ProblemError(
    "too-many-streams",
    `this node serves at most ${MAX_STREAMS} streams of conflicts: ${advice}`,
  );
}

function nameOf({ before, id }: ConflictChange): "opened" | "changed" | "settled" {
  if (id === null) return "settled";
  return before === null ? "opened" : "changed";
}
