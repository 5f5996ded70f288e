import { homeOf, isInside } from "../../../core/metadata/homes.ts";
import { type SessionState, sessionAfter } from "../../../db/consistency/session-token.ts";
import { type Database, openDatabase } from "../../../db/database.ts";
import { type LocalShard } from "../../../db/local-shard.ts";
import { INTERNAL, PROBLEM_TYPE, type Problem, problemOf } from "../../../db/problems.ts";
import { toJson, type View } from "../../../db/values/json.ts";
import { type RecordSummary, type RecordView, summaryOf } from "../../../db/values/record-view.ts";
import type { PartitionSeen } from "../../../replica/api.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { AuditEvent } from "../../../security/audit/line.ts";
import { STRANGER } from "../../../security/auth/principal.ts";
import { LoadWatch } from "../../metrics/load-sampler.ts";
import { RequestFigures } from "../../metrics/request-stats.ts";
import { Access } from "../auth/access.ts";
import type { HttpDeps } from "../deps.ts";
import type { HttpRequest } from "../request/request.ts";

export { rfc3339 } from "../../../db/values/rfc3339.ts";

export type HeaderMap = Record<string, string>;

/** The parts that all routes share. As a shard it is the data without a home, or the shard to which a request was sent on whole. */
export interface Api extends HttpDeps, Omit<LocalShard, keyof HttpDeps> {
  readonly db: Database;
  readonly access: Access;
  readonly requests: RequestFigures;
  readonly load: LoadWatch;
  /** When this node began to listen (wall ms). */
  readonly startedMs: number;
}

export function makeApi(deps: HttpDeps): Api {
  const { config, env } = deps;
  const requests = new RequestFigures();
  const access = new Access(config, deps);
  const db = openDatabase({
    ...deps,
    streamRoom: access.room,
    noteNotMet: (kind, level) => requests.noteNotMet(kind, level),
  });
  return {
    ...db.router.everywhere,
    ...deps,
    db,
    access,
    requests,
    load: new LoadWatch(requests, deps.replica, env.clock, deps.placement?.shards),
    startedMs: env.clock.wallMs(),
  };
}

/** The same API over one shard of this node. The node that sends a request here has chosen this holder, so no read is passed on again. */
export function apiOfShard(api: Api, shard: LocalShard): Api {
  const { env, members, others } = api;
  return { ...api, ...shard, env, members, others: { ...others, read: async () => null } };
}

export function baseHeaders(api: Api, call: HttpRequest): HeaderMap {
  return {
    // Without this header caches choose by themselves how long to keep a 200 or a 404, but the next write can make any answer
    // old.
    "cache-control": "no-cache",
    "starling-node": api.replica.node,
    "starling-region": api.replica.region,
    "starling-request-id": call.id,
    "x-content-type-options": "nosniff",
  };
}

export function jsonResponse(
  api: Api,
  call: HttpRequest,
  view: View,
  more: { status?: number; headers?: HeaderMap } = {},
): Response {
  const headers: HeaderMap = { ...baseHeaders(api, call), "content-type": "application/json", ...more.headers };
  return new Response(toJson(view), { status: more.status ?? 200, headers });
}

export function problemAnswer(api: Api, call: HttpRequest, error: unknown, more: HeaderMap = {}): BufferedResponse {
  const known = problemOf(error);
  if (known && REFUSED.has(known.problem.status)) noteRefusal(api, call, known.problem.type);
  if (known) return sendProblem(api, call, known.problem, { ...known.headers, ...more });
  const failure = error instanceof Error ? (error.stack ?? error.message) : String(error);
  api.env.log.error("http.failed", { request: call.id, method: call.method, path: pathToKeep(api, call), failure });
  return sendProblem(api, call, INTERNAL, more);
}

/** The caller is unknown, lacks a right, or asks too often. */
const REFUSED: ReadonlySet<number> = new Set([401, 403, 429]);

const WITH_KEY = /^(\/v1\/\w+\/([^/]+))\//;

/** A call's path as logs may have it. Outside a home's regions no file has a key of that home. */
function pathToKeep({ plane, replica }: Api, { path }: HttpRequest): string {
  const [, upToBucket, bucket = ""] = WITH_KEY.exec(path) ?? [];
  if (upToBucket === undefined || !plane.state || plane.state.homes.size === 0) return path;
  const home = homeOf(plane.state, bucket);
  // A bucket's name needs no escape, but it may have one.
  return bucket.includes("%") || (home && !isInside(home, replica.region)) ? upToBucket : path;
}

function noteRefusal(api: Api, call: HttpRequest, why: string): void {
  const { env, audit } = api;
  const { id, caller, from, method } = call;
  const said = { request: id, by: caller.name, from, method, path: pathToKeep(api, call) };
  if (why === "forbidden") env.log.info("http.forbidden", said);
  audit.refused({ ...said, why, by: caller === STRANGER ? null : caller.name });
}

/** Writes an administrative act to the audit log. */
export function noteAct(
  { audit }: Api,
  { id, caller, from }: HttpRequest,
  what: string,
  details: Omit<AuditEvent, "what" | "by"> = {},
): void {
  audit.note({ what, by: caller.name, from, request: id, ...details });
}

function sendProblem(api: Api, call: HttpRequest, problem: Problem, more: HeaderMap): BufferedResponse {
  const headers = { ...baseHeaders(api, call), "content-type": PROBLEM_TYPE, ...more };
  return { status: problem.status, headers, body: JSON.stringify({ ...problem, instance: call.id }) };
}

export function toResponse({ status, headers, body }: BufferedResponse): Response {
  return new Response(body, { status, headers });
}

// ---- sessions

/** Adds the `Starling-Session` header, or one that says why it is missing. */
export function addSession(
  api: Api,
  headers: HeaderMap,
  before: readonly PartitionSeen[],
  now: readonly PartitionSeen[],
): void {
  // An answer that depends on one client's session must not be given to others.
  if (before.length > 0) headers["cache-control"] = "no-store";
  sendSession(headers, sessionAfter(api, before, now));
}

/** Like `addSession`, for an answer from many shards. */
export async function addSessionOfShards(
  api: Api,
  headers: HeaderMap,
  before: readonly PartitionSeen[],
  now: readonly PartitionSeen[],
): Promise<void> {
  if (before.length > 0) headers["cache-control"] = "no-store";
  sendSession(headers, await api.db.router.sessions.after(before, now));
}

export function addSessionState(headers: HeaderMap, { session, dependsOnSession }: SessionState): void {
  if (dependsOnSession) headers["cache-control"] = "no-store";
  sendSession(headers, session);
}

export function sendSession(headers: HeaderMap, token: string | null): void {
  if (token === null) headers["starling-session-omitted"] = "too-large";
  else headers["starling-session"] = token;
}

export function addContext(headers: HeaderMap, context: string | null): void {
  if (context === null) headers["starling-context-omitted"] = "too-large";
  else headers["starling-context"] = context;
}

export function addShown(headers: HeaderMap, facts: RecordView): void {
  addSummary(headers, summaryOf(facts));
}

export function addSummary(headers: HeaderMap, { type, bounds, expires, conflict }: RecordSummary): void {
  headers["starling-type"] = type;
  if (bounds !== null) headers["starling-bounds"] = bounds;
  if (expires !== undefined) headers["starling-expires"] = expires;
  if (conflict !== null) headers["starling-conflict"] = conflict;
}
