import {
  type Context,
  check,
  checkReason,
  EventQueue,
  linesOfDifferences,
  type Outcome,
  queryFrom,
  type View,
} from "../../../db/api.ts";
import { checkType, readJson } from "../../listener/body.ts";
import {
  checkParameters,
  flagOf,
  type HttpRequest,
  integerOf,
  parseQuery,
  type Query,
} from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse } from "../handler/api.ts";
import { readSmallJson } from "../handler/control.ts";
import { readOr } from "../handler/read-forwarding.ts";
import { bringBackSchema, resolveAllSchema, resolveSchema } from "../handler/schemas.ts";
import { eventStream } from "../handler/sse.ts";
import { refuseConditions, refuseIdempotencyKey, writeHeaders } from "../records/writes.ts";
import { contextOf, lastingContextOf, writeContextOf } from "../request/context.ts";
import { keyOf } from "../request/target.ts";
import { placeOf, policyFrom } from "./policies.ts";

// The HTTP handlers that list, explain, resolve and undo conflicts, on top of `db.conflicts`.

/** The parameters that select a page of conflicts, to list or to resolve. */
export const SELECTING: readonly string[] = [
  "bucket",
  "prefix",
  "region",
  "author",
  "type",
  "olderThanMs",
  "order",
  "cursor",
  "limit",
];
const NDJSON = "application/x-ndjson";

function queryOf(call: HttpRequest, known: readonly string[]): Query {
  const query = parseQuery(call.search);
  checkParameters(query, known);
  return query;
}

/** While this node catches up, it forwards the read to another node, but only for buckets without a home. */
function readMany(
  api: Api,
  call: HttpRequest,
  bucket: string | undefined,
  read: () => Promise<View>,
): Promise<Response> {
  const readLocally = async (): Promise<Response> => jsonResponse(api, call, await read());
  return api.db.conflicts.areEverywhere(bucket) ? readOr(api, call, readLocally) : readLocally();
}

export function listConflicts(api: Api, call: HttpRequest): Promise<Response> {
  const query = queryFrom(queryOf(call, SELECTING));
  return readMany(api, call, query.bucket, () => api.db.conflicts.list(contextOf(call), query));
}

export function summarizeConflicts(api: Api, call: HttpRequest): Promise<Response> {
  queryOf(call, []);
  return readMany(api, call, undefined, () => api.db.conflicts.summary(contextOf(call)));
}

export function summarizeFields(api: Api, call: HttpRequest): Promise<Response> {
  const filter = queryFrom(queryOf(call, ["bucket", "prefix"]));
  return readMany(api, call, filter.bucket, () => api.db.conflicts.summaryByField(contextOf(call), filter));
}

export function watchConflicts(api: Api, call: HttpRequest): Response {
  const subscribe = api.db.conflicts.watch(lastingContextOf(call), queryFrom(queryOf(call, ["bucket", "prefix"])));
  const queue = new EventQueue(api.env, (push) => [subscribe(({ name, data }) => push(name, data))]);
  return eventStream(api, call, queue.body);
}

export async function getConflict(api: Api, call: HttpRequest, id: string): Promise<Response> {
  queryOf(call, []);
  return jsonResponse(api, call, await api.db.conflicts.getAt(api, contextOf(call), id));
}

export async function getSettled(api: Api, call: HttpRequest, id: string): Promise<Response> {
  queryOf(call, []);
  return jsonResponse(api, call, await api.db.conflicts.settledAt(api, contextOf(call), id));
}

export async function explainKey(api: Api, call: HttpRequest): Promise<Response> {
  const { key, query } = keyOf(call, "/v1/explain", api.config.limits.keyBytes);
  checkParameters(query, ["key64"]);
  return jsonResponse(api, call, await api.db.conflicts.explainAt(api, contextOf(call), key));
}

export async function resolveConflict(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const isDryRun = flagOf(queryOf(call, ["dryRun"]), "dryRun");
  const { reason, ...resolution } = check(resolveSchema, await jsonBody(api, call), "bad-resolve");
  return outcomeResponse(
    api,
    call,
    await api.db.conflicts.resolveAt(api, withReason(call, reason), { id, resolution, isDryRun }),
  );
}

export async function resolveConflicts(api: Api, call: HttpRequest): Promise<Response> {
  const query = queryOf(call, [...SELECTING, "dryRun"]);
  const isDryRun = flagOf(query, "dryRun");
  const { take, reason } = check(resolveAllSchema, await jsonBody(api, call), "bad-resolve");
  return jsonResponse(
    api,
    call,
    await api.db.conflicts.resolveAll(withReason(call, reason), queryFrom(query), { take, isDryRun }),
  );
}

export async function undoResolution(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const isDryRun = flagOf(queryOf(call, ["dryRun"]), "dryRun");
  const { reason } = check(bringBackSchema, await jsonBody(api, call), "bad-undo");
  return outcomeResponse(api, call, await api.db.conflicts.undoAt(api, withReason(call, reason), { id, isDryRun }));
}

/** The response has the first differences and the totals. As NDJSON it has all differences, and the totals in the last line. */
export async function simulatePolicy(api: Api, call: HttpRequest, name: string): Promise<Response> {
  const place = placeOf(call, name, ["limit"]);
  const limit = integerOf(parseQuery(call.search), "limit", { min: 0, max: 1_000, otherwise: 20 });
  const policy = policyFrom(await readSmallJson(call));
  const differences = api.db.conflicts.simulate(contextOf(call), { place, policy });
  // Take the first step before responding: a refusal is thrown there, while it can still set the status.
  let next = await differences.next();
  if ((call.headers.get("accept") ?? "").includes(NDJSON))
    return new Response(linesOfDifferences(differences, next), {
      headers: { ...baseHeaders(api, call), "content-type": NDJSON },
    });
  const changes: View[] = [];
  for (; !next.done; next = await differences.next()) if (changes.length < limit) changes.push(next.value);
  return jsonResponse(api, call, { ...next.value, changes });
}

async function jsonBody(api: Api, call: HttpRequest): Promise<unknown> {
  refuseIdempotencyKey(call);
  refuseConditions(call, "the id of a conflict names the values that it replaces");
  checkType(call, ["application/json"]);
  return readJson(call, api.config.limits.bodyBytes);
}

/** A reason in the body takes precedence over the header. */
function withReason(call: HttpRequest, reason: string | undefined): Context {
  return reason === undefined ? writeContextOf(call) : { ...contextOf(call), reason: checkReason(reason) };
}

function outcomeResponse(api: Api, call: HttpRequest, { view, written }: Outcome): Response {
  return jsonResponse(api, call, view, written && { headers: writeHeaders(api, call, written.key, written, []) });
}
