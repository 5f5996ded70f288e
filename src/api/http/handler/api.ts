import {
  type Database,
  type LocalShard,
  NoMemory,
  type RecordSummary,
  type RecordView,
  type SessionState,
  type SetBarrier,
  summaryOf,
  toJson,
  type View,
} from "../../../db/api.ts";
import { hasRoomForBody } from "../../../runtime/env/responses.ts";
import type { Access } from "../../../security/auth/access.ts";
import type { EditorsOf } from "../../editors/editors.ts";
import type { Credentials } from "../../listener/credentials.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { baseHeaders, type HeaderMap } from "../../listener/responses.ts";
import type { LoadSampler } from "../../metrics/load-sampler.ts";
import type { OpenPorts } from "../../metrics/open-ports.ts";
import type { RequestStats } from "../../metrics/request-stats.ts";
import type { HttpDeps } from "../deps.ts";
import { SetWrites } from "./set-writes.ts";

// The dependencies that each handler gets, and the helpers with which it builds a response.

export { rfc3339 } from "../../../db/api.ts";
export { baseHeaders, type HeaderMap, noteAct, problemAnswer, toResponse } from "../../listener/responses.ts";

/** The parts from which the HTTP API is built. The node opens them (src/node/protocol-parts.ts). */
export interface ApiParts extends HttpDeps {
  readonly db: Database;
  readonly access: Access;
  readonly setBarrier: SetBarrier;
  readonly editors: EditorsOf;
  readonly credentials: Credentials;
  readonly requests: RequestStats;
  readonly ports: OpenPorts;
  readonly load: LoadSampler;
}

/** The parts that all routes share. Its shard is the data without a home, or the shard to which a request was forwarded. */
export interface Api extends ApiParts, Omit<LocalShard, keyof HttpDeps> {
  readonly setWrites: SetWrites;
  /** When this node began to listen (wall ms). */
  readonly startedMs: number;
}

export function makeApi(parts: ApiParts): Api {
  const setWrites = new SetWrites(parts.access.memberships, parts.setBarrier);
  return { ...parts.db.router.everywhere, ...parts, setWrites, startedMs: parts.env.clock.wallMs() };
}

/** The same API over one shard of this node. The forwarding node has chosen this holder, so no read is forwarded again. */
export function apiOfShard(api: Api, shard: LocalShard): Api {
  const { env, members, others } = api;
  return { ...api, ...shard, env, members, others: { ...others, read: async () => null } };
}

export function jsonResponse(
  api: Api,
  call: HttpRequest,
  view: View,
  more: { status?: number; headers?: HeaderMap } = {},
): Response {
  const headers: HeaderMap = { ...baseHeaders(api, call), "content-type": "application/json", ...more.headers };
  const body = toJson(view);
  mustFitBody(api, call, body);
  return new Response(body, { status: more.status ?? 200, headers });
}

/** Throws 503 if a read's large response has no room in which to wait for its client. A write has happened, so it gets its response. */
export function mustFitBody({ env }: Api, { method }: HttpRequest, { length }: string | Uint8Array): void {
  if (method === "GET" && !hasRoomForBody(env.account, length)) throw new NoMemory();
}

// ---- sessions

/** Adds the `Starling-Session` header, or one that says why it is missing. */
export function addSessionState(headers: HeaderMap, { session, dependsOnSession }: SessionState): void {
  if (dependsOnSession) headers["cache-control"] = "no-store";
  sendSession(headers, session);
}

/** Adds `Starling-Late` to a response with a staleness bound, and forbids caching: a cached copy could be older than the bound. */
export function addLate(headers: HeaderMap, late: readonly string[] | undefined): void {
  if (!late) return;
  headers["cache-control"] = "no-store";
  if (late.length > 0) headers["starling-late"] = late.join(", ");
}

export function sendSession(headers: HeaderMap, token: string | null): void {
  if (token === null) headers["starling-session-omitted"] = "too-large";
  else headers["starling-session"] = token;
}

export function addContext(headers: HeaderMap, context: string | null): void {
  if (context === null) headers["starling-context-omitted"] = "too-large";
  else headers["starling-context"] = context;
}

export function addShown(headers: HeaderMap, view: RecordView): void {
  addSummary(headers, summaryOf(view));
}

export function addSummary(headers: HeaderMap, { type, bounds, expires, conflict }: RecordSummary): void {
  headers["starling-type"] = type;
  if (bounds !== null) headers["starling-bounds"] = bounds;
  if (expires !== undefined) headers["starling-expires"] = expires;
  if (conflict !== null) headers["starling-conflict"] = conflict;
}
