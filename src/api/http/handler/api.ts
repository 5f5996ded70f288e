import { hashKey, partitionOf, slotOf, type VersionVector } from "../../../../crdt/index.ts";
import { EVERYWHERE, type Shard } from "../../../cluster/placement/shard-map.ts";
import type { HeldShard } from "../../../cluster/placement/shards/held-shard.ts";
import { Policies } from "../../../core/conflicts/policy.ts";
import { homeOf, isInside } from "../../../core/metadata/homes.ts";
import { needsLevel } from "../../../core/metadata/state.ts";
import type { PartitionSeen } from "../../../replica/api.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { AuditEvent } from "../../../security/audit/line.ts";
import type { RowKey } from "../../../storage/store.ts";
import { LoadWatch } from "../../metrics/load-sampler.ts";
import { RequestFigures } from "../../metrics/request-stats.ts";
import { Access } from "../auth/access.ts";
import type { HttpDeps } from "../deps.ts";
import { makeRecordViews, type RecordView, type ViewOf } from "../../../db/values/record-view.ts";
import { Idempotency } from "../../../db/records/idempotency.ts";
import { toJson, type View } from "../../../db/values/json.ts";
import { STRANGER } from "../../../security/auth/principal.ts";
import { INTERNAL, PROBLEM_TYPE, type Problem, problemOf } from "../../../db/problems.ts";
import type { HttpRequest } from "../request/request.ts";
import { sessionList } from "../../../db/consistency/session-list.ts";
import { joinSeen, Tokens } from "../../../db/consistency/tokens.ts";
import { boundsText } from "../../../db/values/values.ts";
import { type LoadDocuments, makeDocumentLoader } from "../../../db/documents/document-loader.ts";
import { Deletions } from "../../../db/ranges/deletions.ts";

export { rfc3339 } from "../../../db/values/rfc3339.ts";

export type HeaderMap = Record<string, string>;

/** The parts that all routes share. */
export interface Api extends HttpDeps {
  /** Which replica `replica` is. */
  readonly shard: Shard;
  readonly access: Access;
  readonly tokens: Tokens;
  readonly idempotency: Idempotency;
  readonly deletions: Deletions;
  readonly requests: RequestFigures;
  readonly load: LoadWatch;
  /** When this node began to listen (wall ms). */
  readonly startedMs: number;
  readonly policies: Policies;
  /** The facts of a row that was read. */
  readonly factsOf: ViewOf;
  /** The facts of a row that was just written. */
  readonly writtenFactsOf: ViewOf;
  readonly wholeOf: LoadDocuments;
  /** The value of the `Starling-Staleness` header. */
  staleness(): string;
}

export function makeApi(deps: HttpDeps): Api {
  const { config, env } = deps;
  const policies = new Policies(() => deps.plane.state);
  const requests = new RequestFigures();
  return {
    ...deps,
    access: new Access(config, deps),
    idempotency: new Idempotency(env.sha256, () => needsLevel(deps.plane.state, 2, "requests with an Idempotency-Key")),
    requests,
    load: new LoadWatch(requests, deps.replica, env.clock, deps.placement?.shards),
    startedMs: env.clock.wallMs(),
    policies,
    ...ofReplica(deps, policies, EVERYWHERE),
  };
}

/** The same API over one shard of this node. The node that sends a call here has chosen this holder, so no read is passed on again. */
export function apiOfShard(api: Api, { shard, replica, documents, hub, bucketKeys }: HeldShard): Api {
  const others = { ...api.others, read: async () => null };
  const over = { ...api, replica, documents, hub, bucketKeys, others, idempotency: api.idempotency.of(shard.number) };
  return { ...over, ...ofReplica(over, api.policies, shard) };
}

type OfReplica = "shard" | "tokens" | "deletions" | "factsOf" | "writtenFactsOf" | "wholeOf" | "staleness";

function ofReplica(deps: HttpDeps, policies: Policies, shard: Shard): Pick<Api, OfReplica> {
  const { sha256 } = deps.env;
  const { salt, id: clusterId } = deps.config.cluster;
  const tokens = new Tokens({ sha256, salt, clusterId, endedRuns: deps.replica.owners.endedRuns, shard });
  const facts = makeRecordViews({ sha256, salt, tokens, shard }, policies);
  return {
    shard,
    tokens,
    deletions: new Deletions(deps),
    factsOf: facts.read,
    writtenFactsOf: facts.written,
    wholeOf: makeDocumentLoader(deps),
    staleness: makeStaleness(deps),
  };
}

/** How long a figure is used again: every read asks for it, and `replica.status()` is not free. */
const STALENESS_KEPT_MS = 100;

/** Returns how old this node's view of any key can be: the time since it last had all changes of the other owner that it is
 *  furthest behind. */
function makeStaleness({ replica, env }: HttpDeps): () => string {
  const levelledMs = new Map<string, number>();
  let text = "unknown";
  let askedMs = Number.NEGATIVE_INFINITY;
  return () => {
    const nowMs = env.clock.monotonicMs();
    if (nowMs - askedMs < STALENESS_KEPT_MS) return text;
    askedMs = nowMs;
    // A comparison of vectors alone doesn't mean that this node has caught up: after a long partition many changes are still to
    // come.
    for (const { node, lastSyncMs, behindEntries } of replica.status().peers)
      if (lastSyncMs !== null && behindEntries === 0) levelledMs.set(node, lastSyncMs);
    const wallMs = env.clock.wallMs();
    const { others } = replica.owners;
    const oldestMs = Math.min(wallMs, ...others.map(({ id }) => levelledMs.get(id) ?? Number.NEGATIVE_INFINITY));
    text = oldestMs === Number.NEGATIVE_INFINITY ? "unknown" : `${Math.round(wallMs - oldestMs)}ms`;
    return text;
  };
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

/** False for a bucket of which this replica has only a copy: the bucket is moving here, or has moved away. */
export function livesHere({ plane, shard }: Pick<Api, "plane" | "shard">, bucket: string): boolean {
  return ((plane.state && homeOf(plane.state, bucket))?.home ?? EVERYWHERE.home) === shard.home;
}

// ---- sessions

export function hashOf(api: Api, { bucket, key }: RowKey): Uint8Array {
  return hashKey(api.env.sha256, api.config.cluster.salt, bucket, key);
}

export function partitionOfKey(api: Api, key: RowKey): number {
  return partitionOf(slotOf(hashOf(api, key)), api.replica.layout);
}

/** Adds the `Starling-Session` header, or one that says why it is missing. */
export function addSession(
  api: Api,
  headers: HeaderMap,
  before: readonly PartitionSeen[],
  now: readonly PartitionSeen[],
): void {
  const isFirst = before.length === 0 && now.length === 1;
  const seen = isFirst ? now : joinSeen([...before, ...now]);
  // An answer that depends on one client's session must not be given to others.
  if (before.length > 0) headers["cache-control"] = "no-store";
  setSession(api, headers, seen, api.tokens.session(seen));
}

/** @param whole the token for all that was seen. Null if it is too long, as each run of each node adds to it: then the header
 *  leaves out what every owner has, because nobody need wait for that. */
export function setSession(api: Api, headers: HeaderMap, seen: readonly PartitionSeen[], whole: string | null): void {
  const token = whole ?? sessionText(api, api.replica.notEverywhere(seen));
  if (token === null) headers["starling-session-omitted"] = "too-large";
  else headers["starling-session"] = token;
}

/** One token; in a cluster with homes, a list of tokens if one is too small. Null if even that is too long. */
export function sessionText({ tokens, plane }: Api, seen: readonly PartitionSeen[]): string | null {
  return tokens.session(seen) ?? (plane.state?.homes.size ? sessionList(tokens, seen) : null);
}

export function addContext(headers: HeaderMap, context: string | null): void {
  if (context === null) headers["starling-context-omitted"] = "too-large";
  else headers["starling-context"] = context;
}

export function addShown(headers: HeaderMap, facts: RecordView): void {
  const { type, expires, conflict } = facts;
  headers["starling-type"] = type;
  const bounds = type === "counter" ? boundsText(facts.shown) : null;
  if (bounds !== null) headers["starling-bounds"] = bounds;
  if (expires !== undefined) headers["starling-expires"] = expires;
  if (conflict !== null) headers["starling-conflict"] = conflict;
}

export function vectorView(vector: VersionVector): View {
  return new Map(vector.entries());
}
