import { InputError, present } from "../../../core/kernel/assert.ts";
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
} from "../../../db/api.ts";
import { checkType, readList } from "../../listener/body.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, addSessionState, baseHeaders, type HeaderMap } from "../handler/api.ts";
import { batchSchema } from "../handler/schemas.ts";
import { contextOf, MINIMAL, prefers, writeContextOf } from "../request/context.ts";
import { refuseClaim, refuseConditions } from "./writes.ts";

/** Reads a client's batch, and counts its items against the caller's rate limit. */
export async function admitBatch(api: Api, call: HttpRequest): Promise<Batch> {
  const asked = await readBatch(api, call);
  // A device finds by trial which of its edits share a shard. If each refused item counted, its queue would never get an allowance.
  if (call.caller.meter && asked.isAtomic) api.db.records.shardOfAtomic(contextOf(call), asked);
  call.caller.meter?.admitItems(call, asked.items, api.env.clock.monotonicMs());
  api.setWrites.noteItems(call, asked.items);
  return asked;
}

async function readBatch(api: Api, call: HttpRequest): Promise<Batch> {
  const query = parseQuery(call.search);
  checkParameters(query, ["atomic", "w", "r", "timeoutMs", "maxStaleness"]);
  checkType(call, ["application/json"]);
  refuseClaim(call);
  refuseConditions(call, "give an item ifMatch, ifNoneMatch or context");
  const { bodyBytes, batchItems } = api.config.limits;
  const body = await readList(call, bodyBytes, batchItems, () => tooManyItems(batchItems));
  const { items, ...terms } = check(batchSchema, body, "bad-item");
  if (query.has("maxStaleness") && !items.some(({ action }) => action === "get"))
    throw new InputError("bad-parameter", "maxStaleness is a bound for reads, and this batch has no get");
  const isMinimal = prefers(call, MINIMAL) && items.some(({ action }) => action === "ops");
  return { items, terms, isAtomic: flagOf(query, "atomic"), isMinimal };
}

/** `POST /v1/batch`. */
export async function batch(api: Api, call: HttpRequest): Promise<Response> {
  return answerBatch(api, call, await admitBatch(api, call));
}

/** The same at the replica to which it was forwarded. The node that took it has counted its items, and may be this one. */
export async function forwardedBatch(api: Api, call: HttpRequest): Promise<Response> {
  return answerBatch(api, call, await readBatch(api, call));
}

/** An atomic batch has come to its shard whole, like a request about one key. */
export async function answerBatch(api: Api, call: HttpRequest, asked: Batch): Promise<Response> {
  const { records } = api.db;
  const context = writeContextOf(call, parseQuery(call.search));
  const result = await (asked.isAtomic ? records.batchAt(api, context, asked) : records.batch(context, asked));
  const { results, unmet, after, isLate } = result;
  const headers: HeaderMap = { ...baseHeaders(api, call), "content-type": unmet ? PROBLEM_TYPE : JSON_TYPE };
  if (asked.isMinimal && !seenTermsOf(asked)) headers["preference-applied"] = MINIMAL;
  addSessionState(headers, result);
  if (!unmet) return new Response(toJson({ results, after, late: isLate || undefined }), { headers });
  const { problem } = present(problemOf(unmet), "it is an InputError");
  const said = Object.entries({ ...problem, instance: call.id });
  const view = new Map<string, View>(said.map(([name, value]) => [name, new RawJson(JSON.stringify(value))]));
  return new Response(toJson(view.set("results", results)), { status: problem.status, headers });
}
