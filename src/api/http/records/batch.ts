import type { Op } from "../../../../crdt/index.ts";
import type { Shown } from "../../../core/conflicts/projection.ts";
import { InputError, present } from "../../../core/kernel/assert.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { needsLevel } from "../../../core/metadata/state.ts";
import { durableText, notMet, waitsFor } from "../../../db/consistency/durability.ts";
import { readLevel, usualLevel, type WriteLevel, writeLevel } from "../../../db/consistency/levels.ts";
import { isReadable, mustBeReadable } from "../../../db/consistency/readiness.ts";
import { meetSession, sessionOf } from "../../../db/consistency/session.ts";
import { joinSeen } from "../../../db/consistency/tokens.ts";
import type { Wrote } from "../../../db/consistency/write-position.ts";
import { wroteOf } from "../../../db/consistency/write-position.ts";
import type { Context } from "../../../db/context.ts";
import { checkBucket, checkKey, checkReason } from "../../../db/keys.ts";
import { PROBLEM_TYPE, problemOf } from "../../../db/problems.ts";
import { PAGE_BYTES } from "../../../db/ranges/scan.ts";
import { withoutUndone } from "../../../db/records/seen.ts";
import { lifeFrom } from "../../../db/records/ttl.ts";
import { etag } from "../../../db/values/etag.ts";
import { RawJson, toJson, type View } from "../../../db/values/json.ts";
import { opsFrom } from "../../../db/values/ops.ts";
import type { RecordView } from "../../../db/values/record-view.ts";
import { check } from "../../../db/values/validate.ts";
import { contentFrom, JSON_TYPE, shownView, sizeBytes } from "../../../db/values/values.ts";
import type { PartitionSeen, WriteRequest, WriteResult } from "../../../replica/api.ts";
import { RefusedItem, Unavailable } from "../../../replica/api.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type Api, addSession, baseHeaders, type HeaderMap } from "../handler/api.ts";
import { type BatchItem, batchSchema, type SeenTerms } from "../handler/schemas.ts";
import { checkType, readList } from "../request/body.ts";
import { contextOf } from "../request/context.ts";
import { MINIMAL, wantsMinimal } from "../request/prefer.ts";
import { reasonOf } from "../request/reason.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery, type Query } from "../request/request.ts";
import { guardOf, refuseClaim, tokensOfWriter } from "./writes.ts";

type ItemResult = { readonly [name: string]: View | undefined };

/** The items of a request, or those of them that belong to one replica. */
export interface Batch {
  readonly query: Query;
  readonly items: readonly BatchItem[];
  /** The number of each item in the client's request, if the request has more items than these. */
  readonly numbers?: readonly number[];
  /** The answer shows no more values once it has this many bytes of them. */
  readonly valueBytes: number;
  /** Present if the writer follows changes (seen-batch.ts). */
  readonly terms?: SeenTerms;
}

export async function readBatch(api: Api, call: HttpRequest): Promise<Batch> {
  const query = parseQuery(call.search);
  checkParameters(query, ["atomic", "w", "r", "timeoutMs"]);
  checkType(call, ["application/json"]);
  refuseClaim(call);
  const { bodyBytes, batchItems } = api.config.limits;
  const tooMany = (): InputError =>
    new InputError("too-many-items", `a batch has at most ${batchItems} items (limits.batch_items)`);
  const { items, ...terms } = check(batchSchema, await readList(call, bodyBytes, batchItems, tooMany), "bad-item");
  call.caller.meter?.admitItems(call, items, api.env.clock.monotonicMs());
  const hasTerms = Object.keys(terms).length > 0 || items.some((item) => "offline" in item);
  return { query, items, valueBytes: PAGE_BYTES, ...(hasTerms && { terms }) };
}

export interface BatchOutcome {
  readonly results: readonly ItemResult[];
  /** What the session had seen before the batch, and what the batch has seen. */
  readonly before: readonly PartitionSeen[];
  readonly seen: readonly PartitionSeen[];
  /** The writes that had to reach a level of several owners. */
  readonly waits: readonly Wait[];
}

export interface Wait {
  readonly level: WriteLevel;
  readonly wrote: readonly PartitionSeen[];
  readonly isMet: boolean;
}

export async function runBatch(api: Api, call: HttpRequest, asked: Batch): Promise<BatchOutcome> {
  const { query, items } = asked;
  if (query.has("r")) readLevel(api, contextOf(call, query), "");
  const awaited = awaitedBy(api, contextOf(call, query), items);
  const reason = reasonOf(call.headers.get("starling-reason"));
  const gets = getsOf(items);
  const isRead = gets.length > 0;
  if (isRead || items.some((item) => "ifMatch" in item || "ifNoneMatch" in item))
    await mustBeReadable(api, gets.length > 1);
  const before = isRead ? await meetAll(api, call, query, items) : sessionOf(api, contextOf(call));
  const requests = items.map((item) => tryRequest(api, call, item, reason));
  const write = flagOf(query, "atomic") ? writeTogether : writeEach;
  const outcomes = await write(api, call, asked, requests);
  const waits = await untilDurable(api, awaited, items, outcomes);
  return { before, waits, ...(await answer(api, asked, requests, outcomes, isMinimal(call, items))) };
}

function isMinimal(call: HttpRequest, items: readonly BatchItem[]): boolean {
  return wantsMinimal(call) && items.some(({ action }) => action === "ops");
}

/** `POST /v1/batch`: all accepted writes commit in one transaction at this node; a refused item doesn't hold back the others.
 *  With `?atomic` either all writes are accepted, and appear together at every node, or none is. Gets are answered after the
 *  writes, and show one moment. */
export async function answerBatch(api: Api, call: HttpRequest, asked: Batch): Promise<Response> {
  const { results, before, seen, waits } = await runBatch(api, call, asked);
  const headers = batchHeaders(api, call, asked);
  addSession(api, headers, before, seen);
  const [late] = waits.filter(({ isMet }) => !isMet).map(({ level, wrote }) => notMet(api, level, wrote));
  return batchResponse(call, headers, results, late);
}

export function batchHeaders(api: Api, call: HttpRequest, { items }: Batch): HeaderMap {
  const headers: HeaderMap = { ...baseHeaders(api, call), "content-type": JSON_TYPE };
  if (isMinimal(call, items)) headers["preference-applied"] = MINIMAL;
  return headers;
}

/** @param late the problem of writes that are not as durable as the request asks */
export function batchResponse(
  call: HttpRequest,
  headers: HeaderMap,
  results: readonly View[],
  late?: ProblemError,
  besides: ItemResult = {},
): Response {
  if (!late) return new Response(toJson({ results, ...besides }), { headers });
  // The items' results are still correct.
  const { problem } = present(problemOf(late), "it is an InputError");
  const said = Object.entries({ ...problem, instance: call.id });
  const view = new Map<string, View>(said.map(([name, value]) => [name, new RawJson(JSON.stringify(value))]));
  const more = { ...headers, "content-type": PROBLEM_TYPE };
  return new Response(toJson(view.set("results", results)), { status: problem.status, headers: more });
}

/** Like `meetSession`, for reads of several buckets, which may have different default levels. */
async function meetAll(
  api: Api,
  call: HttpRequest,
  query: Query,
  items: readonly BatchItem[],
): Promise<readonly PartitionSeen[]> {
  const read = items.filter(({ action }) => action === "get").map(({ bucket }) => bucket);
  const oneOfLevel = new Map(read.map((bucket) => [query.get("r") ?? usualLevel(api, "r", bucket), bucket]));
  let seen: readonly PartitionSeen[] = [];
  for (const bucket of oneOfLevel.values()) seen = await meetSession(api, contextOf(call, query), { bucket });
  return seen;
}

/** The durability to wait for, by the bucket that is written to. */
export function awaitedBy(api: Api, context: Context, items: readonly BatchItem[]): ReadonlyMap<string, WriteLevel> {
  const written = new Set(items.filter(({ action }) => action !== "get").map(({ bucket }) => bucket));
  // The parameter is checked even if nothing is written.
  if (written.size === 0 && context.writeLevel !== undefined) writeLevel(api, context, "");
  return new Map([...written].map((bucket) => [bucket, writeLevel(api, context, bucket)]));
}

/** Waits until all writes are as durable as the request asks, or until its time is over. */
export async function untilDurable(
  api: Api,
  awaited: ReadonlyMap<string, WriteLevel>,
  items: readonly BatchItem[],
  outcomes: readonly Outcome[],
): Promise<Wait[]> {
  const byLevel = new Map<string, { readonly level: WriteLevel; readonly wrote: Wrote[] }>();
  for (const [i, { bucket }] of items.entries()) {
    const [outcome, level] = [outcomes[i], awaited.get(bucket)];
    if (!outcome || outcome instanceof Error || !level) continue;
    const same = byLevel.get(level.name) ?? { level, wrote: [] };
    byLevel.set(level.name, same);
    same.wrote.push(wroteOf(outcome));
  }
  const waits = [...byLevel.values()].map(async ({ level, wrote }) => {
    const seen = joinSeen(wrote);
    const isMet = await waitsFor(
      api,
      level,
      seen,
      wrote.some(({ isNew }) => isNew),
    );
    return level.level === "auto" || level.level === "node" ? [] : [{ level, wrote: seen, isMet: isMet !== false }];
  });
  return (await Promise.all(waits)).flat();
}

/** Null for a get. */
type Tried = WriteRequest | Error | null;
type Outcome = WriteResult | Error | null;

async function writeEach(api: Api, call: HttpRequest, { numbers }: Batch, tried: readonly Tried[]): Promise<Outcome[]> {
  // If the request has an Idempotency-Key, each item counts once.
  const requests = tried.map((request, at) => {
    const mark =
      isRequest(request) && api.idempotency.markOf(contextOf(call), call.caller.name, request, numbers?.[at] ?? at);
    return mark ? { ...request, mark } : request;
  });
  const written = (await api.replica.writeAll(requests.filter(isRequest))).values();
  return requests.map((one) => (isRequest(one) ? present(written.next().value, "each has a result") : one));
}

async function writeTogether(
  api: Api,
  call: HttpRequest,
  { items }: Batch,
  tried: readonly Tried[],
): Promise<Outcome[]> {
  needsLevel(api.plane.state, 2, "atomic batches");
  for (const [at, request] of tried.entries()) if (request instanceof Error) throw refusedWhole(items, at, request);
  const requests = tried.filter(isRequest);
  const marks = api.idempotency.marksOf(contextOf(call), call.caller.name, requests);
  const marked = marks ? requests.map((one, i) => ({ ...one, mark: present(marks[i], "each has one") })) : requests;
  const results = await api.replica.writeAll(marked, true);
  const [first] = results;
  if (first instanceof RefusedItem)
    throw refusedWhole(items, tried.indexOf(present(requests[first.at], "it was one of these")), first.refusal);
  if (first instanceof Error) throw first;
  const written = results.values();
  return tried.map((one) => (isRequest(one) ? present(written.next().value, "each has a result") : null));
}

/** Throws internal errors as they are: clients get no details of them. */
export function refusedWhole(items: readonly BatchItem[], at: number, refusal: Error): ProblemError {
  const known = problemOf(refusal);
  if (!known) throw refusal;
  const { type, title: _, status, detail, ...members } = known.problem;
  const { bucket, key } = present(items[at], "it is an item that was refused");
  return new ProblemError(type, `nothing was written, for item ${at} (${bucket}/${key}) was refused: ${detail}`, {
    status,
    headers: known.headers,
    members: { ...members, item: at },
  });
}

function isRequest(request: WriteRequest | Error | null): request is WriteRequest {
  return request !== null && !(request instanceof Error);
}

/** Null for a get. */
export function tryRequest(
  api: Api,
  call: HttpRequest,
  item: BatchItem,
  reason: string | undefined,
): WriteRequest | Error | null {
  try {
    checkBucket(item.bucket);
    checkKey(item.key, api.config.limits.keyBytes);
    call.caller.mustRecord(item.action === "get" ? "read" : "write", item.bucket, item.key);
    return item.action === "get" ? null : requestOf(api, call, item, reason);
  } catch (error) {
    if (error instanceof InputError) return error; // the error is this item's result
    throw error;
  }
}

function requestOf(
  api: Api,
  { caller, id: requestId }: HttpRequest,
  item: Exclude<BatchItem, { action: "get" }>,
  common: string | undefined,
): WriteRequest {
  const { bucket, key } = item;
  const reason = item.reason === undefined ? common : checkReason(item.reason);
  const guard = guardOf(api, item, item.ifMatch ?? null, item.ifNoneMatch ?? null);
  const seen: WriteRequest["seen"] = item.context === undefined ? "blind" : api.tokens.openContext(item, item.context);
  const life = lifeFrom(api, "ttl" in item ? item.ttl : undefined);
  const ops = withoutUndone(opsOf(api, item), seen);
  const base = { bucket, key, seen, author: caller.name, requestId, ops, ...life };
  return { ...base, ...(reason !== undefined && { reason }), ...(guard && { guard }) };
}

function opsOf(api: Api, item: Exclude<BatchItem, { action: "get" }>): Op[] {
  switch (item.action) {
    case "put":
      return [{ path: [], slot: { op: "assign", ...contentFrom(item.value, item.contentType) } }];
    case "delete":
      return [{ path: [], removeAll: true }];
    case "ops":
      return opsFrom(item.ops, api.config.limits.opsPerRequest);
  }
}

/** How often gets are read again. More: records that change often can still be read together; fewer: a read costs this node less. */
const TRIES = 100;

/** Answers all items. The gets show one moment: they are read again if one of their records changed meanwhile. */
async function answer(
  api: Api,
  { items, valueBytes }: Batch,
  requests: readonly Tried[],
  outcomes: readonly Outcome[],
  isMinimal: boolean,
): Promise<{ results: readonly ItemResult[]; seen: readonly PartitionSeen[] }> {
  const gets = new Set(getsOf(items));
  let hasChanged = false;
  const stop = api.replica.subscribe((event) => {
    if (event.kind === "committed" && gets.has(idOf(event.key))) hasChanged = true;
  });
  try {
    for (let triesLeft = TRIES; ; triesLeft--) {
      hasChanged = false;
      const answers = new Answers(api, isMinimal, valueBytes);
      const results: ItemResult[] = [];
      for (const [i, item] of items.entries())
        results.push(await answers.of(item, outcomes[i] ?? null, requests[i] ?? null));
      const isOneMoment = gets.size < 2 || (!hasChanged && isReadable(api, true));
      if (isOneMoment) return { results, seen: answers.seen };
      if (triesLeft > 0 && isReadable(api, true)) continue;
      const busy = problemResult(new Unavailable("overloaded", "these records change too fast to be read together"));
      return { results: results.map((one, i) => (items[i]?.action === "get" ? busy : one)), seen: answers.seen };
    }
  } finally {
    stop();
  }
}

/** Bucket names contain no NUL, so the id is unique. */
function idOf({ bucket, key }: RowKey): string {
  return `${bucket}\0${key}`;
}

function getsOf(items: readonly BatchItem[]): string[] {
  return items.flatMap((item) => (item.action === "get" ? [idOf(item)] : []));
}

/** The answers of one batch, item by item. The writes are committed by now, so any later error is the result of an item. */
class Answers {
  readonly #api: Api;
  readonly seen: PartitionSeen[] = [];
  readonly #isMinimal: boolean;
  #bytesLeft: number;

  /** @param isMinimal whether operations are answered without the new value */
  constructor(api: Api, isMinimal: boolean, valueBytes: number) {
    this.#api = api;
    this.#bytesLeft = valueBytes;
    this.#isMinimal = isMinimal;
  }

  of(item: BatchItem, outcome: WriteResult | Error | null, request: WriteRequest | Error | null): Promise<ItemResult> {
    if (outcome instanceof Error) return Promise.resolve(problemResult(outcome));
    if (outcome && request && isRequest(request)) return Promise.resolve(this.#written(item, outcome, request));
    return this.#read(item).catch(problemResult);
  }

  #written(item: BatchItem, result: WriteResult, { seen }: WriteRequest): ItemResult {
    this.seen.push({ partition: result.partition, vector: result.vector });
    const facts = this.#api.writtenFactsOf(item, result);
    const isShown = item.action === "ops" && !this.#isMinimal && !this.#isFull;
    const value = isShown && facts ? this.#valueOf(facts.shown) : undefined;
    const written = value === undefined ? { result, facts, seen } : { result, facts };
    return {
      status: value === undefined ? 204 : 200,
      ...(facts && factsResult(facts, tokensOfWriter(this.#api, item, facts, written))),
      value,
      durable: durableText(this.#api, [wroteOf(result)]),
    };
  }

  async #read(item: BatchItem): Promise<ItemResult> {
    if (this.#isFull)
      throw new InputError("answer-too-large", "the values before this one filled the answer: ask for it by itself");
    let read = await this.#api.replica.read(item);
    let facts = this.#api.factsOf(item, read);
    if (facts?.lacksDocument) ({ read, facts } = await this.#api.loadDocuments(item, { read, facts }));
    this.seen.push({ partition: read.partition, vector: read.sessionVector });
    if (!facts) throw new InputError("unknown", `there is no record ${item.bucket}/${item.key} at this node`);
    const { shown } = facts;
    const contentType = shown.type === "register" ? shown.contentType : undefined;
    return {
      status: 200,
      ...factsResult(facts, { context: facts.context, tag: facts.revisedTag }),
      contentType,
      value: this.#valueOf(shown),
    };
  }

  get #isFull(): boolean {
    return this.#bytesLeft <= 0;
  }

  #valueOf(shown: Shown): View {
    this.#bytesLeft -= sizeBytes(shown);
    return shownView(shown);
  }
}

function factsResult(
  { type, conflict, expires }: RecordView,
  { context, tag }: { readonly context: string | null; readonly tag: string | null },
): ItemResult {
  return {
    type,
    etag: tag === null ? undefined : etag(tag, "value"),
    context: context ?? undefined,
    conflict: conflict ?? undefined,
    expires,
  };
}

/** Throws internal errors as they are: clients get no details of them. */
export function problemResult(error: Error): ItemResult {
  const known = problemOf(error);
  if (!known) throw error;
  const said = Object.entries(known.problem).map(
    ([name, value]) => [name, new RawJson(JSON.stringify(value))] as const,
  );
  return { status: known.problem.status, problem: new Map<string, View>(said) };
}
