import type { Op } from "../../../crdt/index.ts";
import type { Shown } from "../../core/conflicts/projection.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { utf8Length } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite, PartitionSeen, WriteResult } from "../../replica/api.ts";
import { RefusedItem, Unavailable } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { durableText, waitsFor } from "../consistency/durability.ts";
import { readLevel, usualLevel, type WriteLevel, writeLevel } from "../consistency/levels.ts";
import { isReadable, mustBeReadable } from "../consistency/readiness.ts";
import { meetSession, type SessionState, sessionOf } from "../consistency/session.ts";
import { meetBound } from "../consistency/staleness.ts";
import { followSession } from "../consistency/write-order.ts";
import type { Context } from "../context.ts";
import { checkBucket, checkKey, checkReason } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import { problemOf } from "../problems.ts";
import { NoMemory, type RequestBudget } from "../request-budget.ts";
import { WEIGHTS } from "../request-limits.ts";
import { judgeOf } from "../rules/judge.ts";
import { withIdempotencyKeys } from "../shard/idempotency.ts";
import type { WritePosition } from "../shard/write-position.ts";
import { wroteOf } from "../shard/write-position.ts";
import { etag } from "../tokens/etag.ts";
import { joinSeen } from "../tokens/join-seen.ts";
import { RawJson, toJson, type View } from "../values/json.ts";
import { type OpJson, opsFrom } from "../values/ops.ts";
import type { RecordView } from "../values/record-view.ts";
import { lifeFrom } from "../values/ttl.ts";
import { contentFrom, shownView, sizeBytes } from "../values/values.ts";
import { tokensOfWriter } from "./ack.ts";
import { writeAllForClient } from "./client-writes.ts";
import type { EditsOfDevice, NamedEdit } from "./edits/types.ts";
import { basisOf, seenAfter } from "./read-basis.ts";
import { type OfflineTerms, withoutUndone } from "./seen.ts";
import { guardOf, retryOf, ttlOnlyGuard } from "./write-terms.ts";

// Batches at one replica: group commit, or one atomic transaction, and then a snapshot read by optimistic retry.

interface ItemOptions extends RowKey {
  /** The causal context. */
  readonly context?: string | undefined;
  readonly ifMatch?: string | undefined;
  readonly ifNoneMatch?: string | undefined;
  readonly reason?: string | undefined;
}

interface OfDevice {
  readonly offline?: OfflineTerms | undefined;
  readonly edit?: NamedEdit | undefined;
}

/** Items stay JSON until they reach their replica, so that a malformed item fails without affecting the others. */
export type BatchItem =
  | (ItemOptions & {
      readonly action: "put";
      readonly value: unknown;
      readonly contentType?: string | undefined;
      readonly ttl?: string | undefined;
    })
  | (ItemOptions & {
      readonly action: "ops";
      readonly ops: readonly OpJson[];
      readonly ttl?: string | undefined;
    } & OfDevice)
  | (ItemOptions & { readonly action: "delete" } & OfDevice)
  | (RowKey & { readonly action: "get" });

/** Batch options of a writer that follows the change feed (seen-batch.ts). */
export interface SeenTerms {
  /** A change feed token; "" if the writer has not received anything yet. */
  readonly seen?: string | undefined;
  /** Present if the items are a device's edits (edits/batch.ts). */
  readonly edits?: EditsOfDevice | undefined;
  /** The replica accepts the items even if it is missing some of what the writer saw. */
  readonly late?: boolean | undefined;
}

export interface Batch {
  readonly items: readonly BatchItem[];
  /** All writes are accepted, and appear together at every node, or none is. Their keys must be in one shard. */
  readonly isAtomic?: boolean | undefined;
  /** The results of operations omit the new value. */
  readonly isMinimal?: boolean | undefined;
  readonly terms?: SeenTerms | undefined;
}

/** The items of a batch that belong to one replica. */
export interface BatchPart extends Batch {
  /** The number of each item in the whole batch, if that has more items than these. */
  readonly numbers?: readonly number[] | undefined;
  /** The response includes no more values once it has this many bytes of them. */
  readonly valueBytes: number;
}

/** Limit for the bytes of values in the response to a batch. */
export const BATCH_VALUE_BYTES: number = 4 * 2 ** 20;

export interface BatchResult extends SessionState {
  /** One for each item. */
  readonly results: readonly View[];
  /** The 504 for writes that were committed, but did not reach their consistency level. The results are still correct. */
  readonly unmet: ProblemError | undefined;
  /** True if some values that the writer saw remain as siblings of its new values. */
  readonly isLate?: boolean | undefined;
}

type ItemResult = { readonly [name: string]: View | undefined };

/** The outcome of one replica's items. */
export interface BatchOutcome extends Pick<BatchResult, "results" | "isLate"> {
  /** What the session had seen before the batch, and what the batch has seen. */
  readonly before: readonly PartitionSeen[];
  readonly seen: readonly PartitionSeen[];
  /** The writes that had to reach a level of several owners. */
  readonly waits: readonly Wait[];
  /** Set if nothing was written because the replica is unavailable: the slug of that error. */
  readonly refusal?: string | undefined;
}

export interface Wait {
  readonly level: WriteLevel;
  readonly wrote: readonly PartitionSeen[];
  readonly isMet: boolean;
}

/** All accepted writes commit in one transaction; a refused item doesn't hold back the others. Gets run after the writes, and read one
 *  consistent snapshot. */
export async function runBatch(local: LocalShard, context: Context, part: BatchPart): Promise<BatchOutcome> {
  const { items } = part;
  if (context.readLevel !== undefined) readLevel(local, context, "");
  const awaited = awaitedBy(local, context, items);
  if (context.reason !== undefined) checkReason(context.reason);
  const gets = getsOf(items);
  const isRead = gets.length > 0;
  if (
    isRead ||
    items.some((item) => "ifMatch" in item || "ifNoneMatch" in item || ("ops" in item && item.ops.length === 0))
  )
    await mustBeReadable(local, gets.length > 1);
  const before = isRead ? await meetAll(local, context, items) : sessionOf(local, context);
  const requests = items.map((item) => tryRequest(local, context, item));
  const following = followSession(local, context, before, requests.filter(isRequest));
  if (following) await following;
  const write = part.isAtomic ? writeTogether : writeEach;
  const outcomes = await write(local, context, part, requests);
  const waits = await untilDurable(local, awaited, items, outcomes);
  return {
    before,
    waits,
    refusal: refusalOf(outcomes),
    ...(await buildResults(local, context, part, requests, outcomes)),
  };
}

function refusalOf(outcomes: readonly ItemOutcome[]): string | undefined {
  if (outcomes.some((outcome) => outcome !== null && !(outcome instanceof Error))) return undefined;
  const slugs = new Set(outcomes.flatMap((outcome) => (outcome instanceof Unavailable ? outcome.slug : [])));
  return slugs.size === 1 ? [...slugs][0] : undefined;
}

/** Like `meetSession`, for reads of several buckets, which may have different default levels. */
async function meetAll(
  local: LocalShard,
  context: Context,
  items: readonly BatchItem[],
): Promise<readonly PartitionSeen[]> {
  const read = items.filter(({ action }) => action === "get").map(({ bucket }) => bucket);
  for (const bucket of context.bound ? new Set(read) : []) await meetBound(local, context, bucket);
  const named = context.keepsDefaultLevel ? undefined : context.readLevel;
  const bucketByLevel = new Map(read.map((bucket) => [named ?? usualLevel(local, "r", bucket), bucket]));
  let seen: readonly PartitionSeen[] = [];
  for (const bucket of bucketByLevel.values()) seen = await meetSession(local, context, { bucket });
  return seen;
}

/** The durability to wait for, by the bucket that is written to. */
export function awaitedBy(
  local: LocalShard,
  context: Context,
  items: readonly BatchItem[],
): ReadonlyMap<string, WriteLevel> {
  const written = new Set(items.filter(({ action }) => action !== "get").map(({ bucket }) => bucket));
  // The parameter is checked even if nothing is written.
  if (written.size === 0 && context.writeLevel !== undefined) writeLevel(local, context, "");
  return new Map([...written].map((bucket) => [bucket, writeLevel(local, context, bucket)]));
}

/** Waits until all writes reach the requested consistency level, or until the timeout. */
export async function untilDurable(
  local: LocalShard,
  awaited: ReadonlyMap<string, WriteLevel>,
  items: readonly BatchItem[],
  outcomes: readonly ItemOutcome[],
): Promise<Wait[]> {
  const byLevel = new Map<string, { readonly level: WriteLevel; readonly wrote: WritePosition[] }>();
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
      local,
      level,
      seen,
      wrote.some(({ isNew }) => isNew),
    );
    return level.level === "auto" || level.level === "node" ? [] : [{ level, wrote: seen, isMet: isMet !== false }];
  });
  return (await Promise.all(waits)).flat();
}

/** Null for a get. */
type ParsedItem = ClientWrite | Error | null;
type ItemOutcome = WriteResult | Error | null;

async function writeEach(
  local: LocalShard,
  context: Context,
  { numbers }: BatchPart,
  parsed: readonly ParsedItem[],
): Promise<ItemOutcome[]> {
  // If the request has an Idempotency-Key, each item is applied once.
  const requests = parsed.map((request, at) => {
    const idempotencyKey =
      isRequest(request) && local.idempotency.keyOf(context, context.caller.name, request, numbers?.[at] ?? at);
    return idempotencyKey ? { ...request, idempotencyKey } : request;
  });
  const written = (await writeAllForClient(local, context, requests.filter(isRequest))).values();
  return requests.map((request) => (isRequest(request) ? present(written.next().value, "each has a result") : request));
}

async function writeTogether(
  local: LocalShard,
  context: Context,
  { items }: Batch,
  parsed: readonly ParsedItem[],
): Promise<ItemOutcome[]> {
  for (const [at, request] of parsed.entries()) if (request instanceof Error) throw refusedWhole(items, at, request);
  const requests = parsed.filter(isRequest);
  const keyed = withIdempotencyKeys(requests, local.idempotency.keysOf(context, context.caller.name, requests));
  const results = await writeAllForClient(local, context, keyed, true);
  const [first] = results;
  if (first instanceof RefusedItem)
    throw refusedWhole(items, parsed.indexOf(present(requests[first.at], "it was one of these")), first.refusal);
  if (first instanceof Error) throw first;
  const written = results.values();
  return parsed.map((request) => (isRequest(request) ? present(written.next().value, "each has a result") : null));
}

/** Throws internal errors as they are: clients get no details of them. */
export function refusedWhole(items: readonly BatchItem[], at: number, refusal: Error, more: object = {}): ProblemError {
  const known = problemOf(refusal);
  if (!known) throw refusal;
  const { type, title: _, status, detail, ...members } = known.problem;
  const { bucket, key } = present(items[at], "it is an item that was refused");
  return new ProblemError(type, `nothing was written, for item ${at} (${bucket}/${key}) was refused: ${detail}`, {
    status,
    headers: known.headers,
    members: { ...members, ...more, item: at, itemDetail: detail },
  });
}

function isRequest(request: ClientWrite | Error | null): request is ClientWrite {
  return request !== null && !(request instanceof Error);
}

/** Null for a get. */
export function tryRequest(local: LocalShard, context: Context, item: BatchItem): ClientWrite | Error | null {
  try {
    checkBucket(item.bucket);
    checkKey(item.key, local.config.limits.keyBytes);
    context.caller.mustRecord(item.action === "get" ? "read" : "write", item.bucket, item.key);
    return item.action === "get" ? null : requestOf(local, context, item);
  } catch (error) {
    if (error instanceof InputError) return error; // the error is this item's result
    throw error;
  }
}

function requestOf(local: LocalShard, context: Context, item: Exclude<BatchItem, { action: "get" }>): ClientWrite {
  const { caller, requestId, reason: common } = context;
  const { bucket, key } = item;
  const reason = item.reason === undefined ? common : checkReason(item.reason);
  const conditions = guardOf(local, item, item.ifMatch ?? null, item.ifNoneMatch ?? null);
  const seen: ClientWrite["seen"] =
    item.context === undefined ? "blind" : local.tokens.contexts.open(item, item.context);
  const life = lifeFrom("ttl" in item ? item.ttl : undefined);
  const ops = withoutUndone(opsOf(local, item), seen);
  const guard = ops.length === 0 && life.life !== undefined ? ttlOnlyGuard(item, conditions) : conditions;
  const retry = retryOf(local, context);
  const basis = basisOf({ seen, ifMatch: item.ifMatch, life: life.life });
  const base = { bucket, key, seen, author: caller.name, requestId, ops, ...life, ...basis, ...(retry && { retry }) };
  const judge = judgeOf(local, caller, item);
  return { ...base, ...(reason !== undefined && { reason }), ...(guard && { guard }), ...(judge && { judge }) };
}

function opsOf(local: LocalShard, item: Exclude<BatchItem, { action: "get" }>): Op[] {
  switch (item.action) {
    case "put":
      return [{ path: [], slot: { op: "assign", ...contentFrom(item.value, item.contentType) } }];
    case "delete":
      return [{ path: [], removeAll: true }];
    case "ops":
      return opsFrom(item.ops, local.config.limits.opsPerRequest, item.ttl !== undefined);
  }
}

/** How often gets are retried. A higher limit lets frequently changing records be read together; a lower one makes reads cheaper. */
const TRIES = 100;

/** Builds the results of all items. The gets form one snapshot: they are read again if one of their records changed meanwhile. */
async function buildResults(
  local: LocalShard,
  { budget }: Context,
  { items, valueBytes, isMinimal = false }: BatchPart,
  requests: readonly ParsedItem[],
  outcomes: readonly ItemOutcome[],
): Promise<{ results: readonly ItemResult[]; seen: readonly PartitionSeen[] }> {
  const gets = new Set(getsOf(items));
  let hasChanged = false;
  const stop = local.replica.subscribe((event) => {
    if (event.kind === "committed" && gets.has(idOf(event.key))) hasChanged = true;
  });
  try {
    for (let triesLeft = TRIES; ; triesLeft--) {
      hasChanged = false;
      const builder = new ResultBuilder(local, isMinimal, valueBytes, budget);
      const results: ItemResult[] = [];
      for (const [i, item] of items.entries())
        results.push(await builder.of(item, outcomes[i] ?? null, requests[i] ?? null));
      const isSnapshot = gets.size < 2 || (!hasChanged && isReadable(local, true));
      if (isSnapshot) return { results, seen: builder.seen };
      if (triesLeft > 0 && isReadable(local, true)) {
        budget?.refund(builder.weight);
        continue;
      }
      const busy = problemResult(new Unavailable("overloaded", "these records change too fast to be read together"));
      return { results: results.map((result, i) => (items[i]?.action === "get" ? busy : result)), seen: builder.seen };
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

/** Builds the results of one batch, item by item. The writes are already committed, so any later error becomes an item's result. */
class ResultBuilder {
  readonly #local: LocalShard;
  readonly seen: PartitionSeen[] = [];
  readonly #isMinimal: boolean;
  readonly #budget: RequestBudget | undefined;
  #bytesLeft: number;
  /** What the budget has been charged for the values. */
  weight = 0;

  /** @param isMinimal whether the results of operations omit the new value */
  constructor(local: LocalShard, isMinimal: boolean, valueBytes: number, budget: RequestBudget | undefined) {
    this.#budget = budget;
    this.#local = local;
    this.#bytesLeft = valueBytes;
    this.#isMinimal = isMinimal;
  }

  of(item: BatchItem, outcome: WriteResult | Error | null, request: ClientWrite | Error | null): Promise<ItemResult> {
    if (outcome instanceof Error) return Promise.resolve(problemResult(outcome));
    if (outcome && request && isRequest(request)) return Promise.resolve(this.#written(item, outcome, request));
    return this.#read(item).catch(problemResult);
  }

  #written(item: BatchItem, result: WriteResult, request: ClientWrite): ItemResult {
    const seen = seenAfter(request, result);
    this.seen.push({ partition: result.partition, vector: result.vector });
    const view = this.#local.writtenViewOf(item, result);
    const isShown = item.action === "ops" && !this.#isMinimal && !this.#isFull;
    const value = isShown && view ? this.#valueIfRoom(view.shown) : undefined;
    const written = value === undefined ? { result, recordView: view, seen } : { result, recordView: view };
    return {
      status: value === undefined ? 204 : 200,
      ...(view && recordResult(view, tokensOfWriter(this.#local, item, view, written))),
      value,
      durable: durableText(this.#local, [wroteOf(result)]),
    };
  }

  async #read(item: BatchItem): Promise<ItemResult> {
    if (this.#isFull) throw responseFull();
    let read = await this.#local.replica.read(item);
    let view = this.#local.recordViewOf(item, read);
    if (view?.lacksDocument)
      ({ read, recordView: view } = await this.#local.loadDocuments(item, { read, recordView: view }));
    this.seen.push({ partition: read.partition, vector: read.sessionVector });
    if (!view) throw new InputError("unknown", `there is no record ${item.bucket}/${item.key} at this node`);
    const { shown } = view;
    const contentType = shown.type === "register" ? shown.contentType : undefined;
    return {
      status: 200,
      ...recordResult(view, { context: view.context, tag: view.revisedTag }),
      contentType,
      value: this.#valueOf(shown),
    };
  }

  get #isFull(): boolean {
    return this.#bytesLeft <= 0;
  }

  /** Throws if the node has no memory for the value. */
  #valueOf(shown: Shown): View {
    const json = toJson(shownView(shown));
    this.#bytesLeft -= shown.type === "register" ? sizeBytes(shown) : utf8Length(json);
    const weight = json.length * WEIGHTS.responseChar;
    if (this.#budget && !this.#budget.allows(weight)) throw responseFull();
    this.#budget?.charge(weight);
    this.weight += weight;
    return new RawJson(json);
  }

  /** A write has succeeded even if the response has no room for its value. */
  #valueIfRoom(shown: Shown): View | undefined {
    try {
      return this.#valueOf(shown);
    } catch (error) {
      if (error instanceof NoMemory || error instanceof InputError) return undefined;
      throw error;
    }
  }
}

function responseFull(): InputError {
  return new InputError(
    "answer-too-large",
    "the values before this one filled the response: request this value separately",
  );
}

function recordResult(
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
  const members = Object.entries(known.problem).map(
    ([name, value]) => [name, new RawJson(JSON.stringify(value))] as const,
  );
  return { status: known.problem.status, problem: new Map<string, View>(members) };
}

export function tooManyItems(itemsMax: number): InputError {
  return new InputError("too-many-items", `a batch has at most ${itemsMax} items (limits.batch_items)`);
}
