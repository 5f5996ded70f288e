import {
  type Batch,
  check,
  JSON_TYPE,
  PROBLEM_TYPE,
  problemOf,
  RawJson,
  seenTermsOf,
  toJson,
  tooManyItems,
  type View,
  weighBatch,
} from "../../../db/api.ts";
import { InputError, present } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkType, readJson } from "../../listener/body.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, addSessionState, baseHeaders, type HeaderMap } from "../handler/api.ts";
import { batchSchema } from "../handler/schemas.ts";
import { contextOf, MINIMAL, prefers, writeContextOf } from "../request/context.ts";
import { refuseClaim, refuseConditions } from "./writes.ts";

/** Reads a client's batch, and counts its items against the caller's rate limit. */
export async function admitBatch(api: Api, call: HttpRequest): Promise<Batch> {
  const request = await readBatch(api, call);
  // A device finds out by trial and error which edits share a shard. If refused items counted, the rate limit would starve its queue.
  if (call.caller.meter && request.isAtomic) api.db.records.shardOfAtomic(contextOf(call), request);
  call.caller.meter?.admitItems(call, request.items, api.env.clock.monotonicMs());
  api.setWrites.noteItems(call, request.items);
  return request;
}

async function readBatch(api: Api, call: HttpRequest): Promise<Batch> {
  const query = parseQuery(call.search);
  checkParameters(query, ["atomic", "w", "r", "timeoutMs", "maxStaleness"]);
  checkType(call, ["application/json"]);
  refuseClaim(call);
  refuseConditions(call, "give an item ifMatch, ifNoneMatch or context");
  const { bodyBytes, batchItems } = api.config.limits;
  const body = await readJson(call, bodyBytes, { itemsMax: batchItems, tooMany: () => tooManyItems(batchItems) });
  refuseEditsWithoutNames(body);
  const { items, ...terms } = check(batchSchema, body, "bad-item");
  if (query.has("maxStaleness") && !items.some(({ action }) => action === "get"))
    throw new InputError("bad-parameter", "maxStaleness is a bound for reads, and this batch has no get");
  const isMinimal = prefers(call, MINIMAL) && items.some(({ action }) => action === "ops");
  return { items, terms, isAtomic: flagOf(query, "atomic"), isMinimal };
}

/** A node of an earlier release may have applied such a batch. Its library lists the edits after a 409, and would retry a
 *  504 forever. */
function refuseEditsWithoutNames(body: unknown): void {
  const { mark, edits, items } = Object(body) as Record<string, unknown>;
  const hasNoNames = (item: unknown): boolean => "offline" in Object(item) && !("edit" in Object(item));
  if (mark === undefined && (edits !== undefined || !Array.isArray(items) || !items.some(hasNoNames))) return;
  throw new ProblemError(
    "outcome-unknown",
    "nodes no longer accept edits without names. Nothing was written now, but an earlier attempt may have been applied: update the client library",
    { status: 409 },
  );
}

/** `POST /v1/batch`. */
export async function batch(api: Api, call: HttpRequest): Promise<Response> {
  return answerBatch(api, call, await admitBatch(api, call));
}

/** Handles a batch at the replica to which it was forwarded. The receiving node, which may be this one, has already counted the items. */
export async function forwardedBatch(api: Api, call: HttpRequest): Promise<Response> {
  return answerBatch(api, call, await readBatch(api, call));
}

/** Runs a batch and renders its results. An atomic batch has already been routed to its shard as a unit, like a request about one key. */
export async function answerBatch(api: Api, call: HttpRequest, request: Batch): Promise<Response> {
  const { records } = api.db;
  const context = { ...writeContextOf(call, parseQuery(call.search)), budget: call.budget };
  call.budget?.charge(weighBatch(request));
  const result = await (request.isAtomic ? records.batchAt(api, context, request) : records.batch(context, request));
  const { results, unmet, isLate } = result;
  const headers: HeaderMap = { ...baseHeaders(api, call), "content-type": unmet ? PROBLEM_TYPE : JSON_TYPE };
  if (request.isMinimal && !seenTermsOf(request)) headers["preference-applied"] = MINIMAL;
  addSessionState(headers, result);
  if (!unmet) return new Response(toJson({ results, late: isLate || undefined }), { headers });
  const { problem } = present(problemOf(unmet), "it is an InputError");
  const members = Object.entries({ ...problem, instance: call.id });
  const view = new Map<string, View>(members.map(([name, value]) => [name, new RawJson(JSON.stringify(value))]));
  return new Response(toJson(view.set("results", results)), { status: problem.status, headers });
}
