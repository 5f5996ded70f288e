import { InputError, present } from "../../../core/kernel/assert.ts";
import { durableText, notMet } from "../../../db/consistency/durability.ts";
import { mustBeReadable } from "../../../db/consistency/readiness.ts";
import { sessionOf } from "../../../db/consistency/session.ts";
import { wroteOf } from "../../../db/consistency/write-position.ts";
import { HasCounted, markRequest, marksOf } from "../../../db/records/device-marks.ts";
import { byRevision, knownAfter, type OfflineItem, offlineRequest } from "../../../db/records/offline-items.ts";
import { type Met, meetClaim, ownDots, type Seen, vectorOf, withoutUndone } from "../../../db/records/seen.ts";
import type { View } from "../../../db/values/json.ts";
import { JSON_TYPE } from "../../../db/values/values.ts";
import type { PartitionSeen, WriteRequest, WriteResult } from "../../../replica/api.ts";
import { RefusedItem } from "../../../replica/api.ts";
import { type Api, addSession, baseHeaders, type HeaderMap } from "../handler/api.ts";
import type { SeenTerms } from "../handler/schemas.ts";
import { contextOf } from "../request/context.ts";
import { reasonOf } from "../request/reason.ts";
import { flagOf, type HttpRequest } from "../request/request.ts";
import {
  answerBatch,
  awaitedBy,
  type Batch,
  batchResponse,
  readBatch,
  refusedWhole,
  tryRequest,
  untilDurable,
} from "./batch.ts";

// `POST /v1/batch?atomic` with `seen`: the edits of a device, which follows changes. So the answer shows no values.

export async function batch(api: Api, call: HttpRequest): Promise<Response> {
  return answerAny(api, call, await readBatch(api, call));
}

export function answerAny(api: Api, call: HttpRequest, asked: Batch): Promise<Response> {
  return asked.terms ? answerSeenBatch(api, call, asked, asked.terms) : answerBatch(api, call, asked);
}

/** Throws InputError unless these are writes of one bucket that count together, one for each key. */
export function checkSeenBatch({ query, items }: Batch, { seen }: SeenTerms): void {
  const refusal = (rule: string): InputError =>
    new InputError("bad-item", `a batch with seen, mark, late or offline ${rule}`);
  if (seen === undefined) throw refusal('names a token of changes in seen, or "" if its writer saw nothing');
  if (!flagOf(query, "atomic")) throw refusal("needs ?atomic");
  if (new Set(items.map(({ bucket }) => bucket)).size !== 1) throw refusal("writes to one bucket");
  if (items.some(({ action }) => action === "get")) throw refusal("has no gets");
  // The second item would not have seen the first one.
  if (new Set(items.map(({ key }) => key)).size < items.length)
    throw refusal("has each key once: put the operations of one record into one item");
}

async function answerSeenBatch(api: Api, call: HttpRequest, asked: Batch, terms: SeenTerms): Promise<Response> {
  checkSeenBatch(asked, terms);
  const arrivalMs = api.env.clock.wallMs();
  const { query, items } = asked;
  const awaited = awaitedBy(api, contextOf(call, query), items);
  const before = sessionOf(api, contextOf(call));
  const blind = requestsOf(api, call, asked);
  const { bucket } = present(items[0], "the batch has an item");
  const marks = terms.mark && marksOf(api, call, terms.mark.device);
  const mark = marks && terms.mark ? markRequest(api, contextOf(call), bucket, marks, terms.mark.value) : null;
  const after = terms.mark?.after === undefined ? [] : api.tokens.openReceipt(terms.mark.after).wrote;
  // A node with old data would not find the mark of a batch that has counted.
  await mustBeReadable(api);
  const claim = { token: terms.seen ?? "", isLate: terms.late ?? false, after };
  const met = await meetClaim(api, call.caller, claim, items, (at, error) => refusedWhole(items, at, error));
  const offline = await offlineItems(api, asked, blind, met);
  const seenAt = (at: number): Seen => offline[at]?.seen ?? present(met.seen[at], "each item has one");
  const requests = blind.map((request, at) => ({
    ...(offline[at] ? offlineRequest(offline[at], marks ?? call.caller.name, arrivalMs) : request),
    ops: withoutUndone(request.ops, seenAt(at)),
    seen: seenAt(at),
  }));
  const { results, last } = await write(api, call, asked, { requests, mark, marks: marks ?? "" });
  const waits = await untilDurable(api, awaited, items, results);
  const views = results.map((result, at): View => {
    const own = result.dots.length === 0 ? [] : ownDots(result, seenAt(at));
    const context = own.length === 0 ? null : api.tokens.contextOfDots(present(items[at], "it has a result"), own);
    const known = offline[at] && knownAfter(api, offline[at], result, context === null ? [] : own);
    return { status: 204, context: context ?? undefined, ...known, durable: durableText(api, [wroteOf(result)]) };
  });
  const headers: HeaderMap = { ...baseHeaders(api, call), "content-type": JSON_TYPE };
  addSession(api, headers, before, results);
  const [late] = waits.filter(({ isMet }) => !isMet).map(({ level, wrote }) => notMet(api, level, wrote));
  const more = { after: (last && api.tokens.receipt([last], 0)) ?? undefined, late: met.isLate || undefined };
  return batchResponse(call, headers, views, late, more);
}

/** One for each item; null for an item without `offline`. */
function offlineItems(
  api: Api,
  { items, terms }: Batch,
  requests: readonly WriteRequest[],
  { seen, doubts, mayHaveMoved }: Met,
): Promise<(OfflineItem | null)[]> {
  const found = items.map((item, at) => {
    if (!("offline" in item) || !item.offline) return null;
    const request = present(requests[at], "each item has one");
    return byRevision(api, {
      request,
      terms: item.offline,
      policy: api.policies.of(request.bucket, request.key),
      seen: present(seen[at], "each item has one"),
      doubt: doubts[at] ?? null,
      mayHaveMoved,
      isLate: terms?.late ?? false,
    });
  });
  return Promise.all(found);
}

function requestsOf(api: Api, call: HttpRequest, { items }: Batch): WriteRequest[] {
  const reason = reasonOf(call.headers.get("starling-reason"));
  return items.map((item, at) => {
    const { context: _, ...bare } = { context: undefined, ...item };
    const request = present(tryRequest(api, call, bare, reason), "the batch has no gets");
    if (request instanceof Error) throw refusedWhole(items, at, request);
    return request;
  });
}

interface Writes {
  readonly requests: readonly WriteRequest[];
  readonly mark: WriteRequest | null;
  /** The first part of the mark's key. */
  readonly marks: string;
}

interface Written {
  /** One for each item. */
  readonly results: readonly WriteResult[];
  /** The write of the mark. A node that has it has the whole batch. */
  readonly last: PartitionSeen | null;
}

async function write(
  api: Api,
  call: HttpRequest,
  { items }: Batch,
  { requests, mark, marks }: Writes,
): Promise<Written> {
  // The mark comes first: a batch that has counted must not be told that one of its items is refused.
  const all = mark ? [mark, ...requests] : requests;
  // A 503 would let the device try for ever. This refusal makes it send less at once.
  const { queuedWrites } = api.config.limits;
  if (all.length > queuedWrites)
    throw new InputError(
      "too-many-items",
      `a batch and its mark are at most ${queuedWrites} writes (limits.queued_writes)`,
    );
  // A repetition is the same request, also if a move has brought it to another shard.
  const names = api.idempotency.marksOf(
    contextOf(call),
    call.caller.name,
    mark ? [{ ...mark, key: marks }, ...requests] : all,
  );
  const named = names ? all.map((one, at) => ({ ...one, mark: present(names[at], "each has one") })) : all;
  const outcomes = await api.replica.writeAll(named, true);
  const [first] = outcomes;
  if (first instanceof RefusedItem) {
    if (mark && first.refusal instanceof HasCounted) return asCounted(api, mark, requests.length);
    throw mark && first.at === 0 ? first.refusal : refusedWhole(items, first.at - (mark ? 1 : 0), first.refusal);
  }
  if (first instanceof Error) throw first;
  const results = outcomes.filter((one): one is WriteResult => !(one instanceof Error));
  return mark && first ? { results: results.slice(1), last: wroteOf(first) } : { results, last: null };
}

/** What the items wrote is no longer known, so each has a result without dots. It is as durable as the mark is. */
async function asCounted(api: Api, mark: WriteRequest, items: number): Promise<Written> {
  const { row, keyHash, digest, partition } = await api.replica.read(mark);
  const vector = vectorOf([...row.cells.values()].map(({ dot }) => dot));
  const result = { row, keyHash, digest, partition, vector, dots: [], isRepeated: true, stamp: null };
  return { results: Array.from({ length: items }, () => result), last: { partition, vector } };
}
