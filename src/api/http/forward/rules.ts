import { RECORD_HEADER } from "../../../cluster/backup/restore/objects.ts";
import { EVERYWHERE, holdersOf, type Shard, shardNumbered, shardsOf } from "../../../cluster/placement/shard-map.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { LivesElsewhere, onLeaving, type RouteOptions, retryIfMoved, shardOfConflict } from "../../../db/api.ts";
import { fromUtf8 } from "../../../kernel/bytes.ts";
import { Unavailable } from "../../../replica/api.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import { flagOf, parseQuery, percentDecode } from "../../listener/request.ts";
import { documentKeyOf } from "../documents/routes.ts";
import { jsonResponse } from "../handler/api.ts";
import { shardMapVersion } from "../placement/shard-map.ts";
import { admitBatch, answerBatch } from "../records/batch.ts";
import { contextOf } from "../request/context.ts";
import { keyOf } from "../request/target.ts";
import { postQuery } from "../sql/query.ts";
import { forwardDeviceBatch } from "./device-batch.ts";
import type { ShardProxy } from "./shard-proxy.ts";
import {
  type AnyResponse,
  bufferResponse,
  callWith,
  isStream,
  type RoutedRequest,
  untilEnd,
  withBody,
  withHeader,
} from "./tunnel.ts";

// Forwarding rules, one for each route that may need a holder. Other routes run at the receiving node, and the database finds their shards.

/** Forwards a request to its replica. Returns null, having done nothing, if the route's own handler should respond.
 *  @param state the state by which to choose shards */
export type Rule = (proxy: ShardProxy, request: RoutedRequest, state: ControlState) => Promise<AnyResponse> | null;

/** By route, as `get /v1/history/{bucket}/{key}`. */
export type Rules = Readonly<Record<string, Rule>>;

// Forwarding by key: a request about one key goes to that key's shard as it is.

/** Forwards the request to the shard that `find` returns. If the bucket has just moved, the request goes to its new shard. */
export async function forwardToShard(
  proxy: ShardProxy,
  request: RoutedRequest,
  find: () => Shard,
  options?: RouteOptions,
): Promise<AnyResponse> {
  const shard = find();
  const isHere = proxy.router.fitHere(shard) !== undefined;
  // A body that was read can't be read again from its request.
  if (!isHere) proxy.router.mustBeAllowed(shard, request.call);
  const retryable = isHere || request.call.body ? request : { ...request, call: await withBody(request.call) };
  const response = await retryIfMoved(() => proxy.send(find(), retryable, options));
  const { state } = proxy.api.plane;
  if (!state?.homes.get(shard.home)?.publicHash) return response;
  return withHeader(response, "starling-shard-map", String(shardMapVersion(state)));
}

function byShard(find: (proxy: ShardProxy, request: RoutedRequest) => Shard): Rule {
  return (proxy, request) =>
    find(proxy, request) === EVERYWHERE ? null : forwardToShard(proxy, request, () => find(proxy, request));
}

function byKeyUnder(family: string): Rule {
  return byShard(({ api, placement }, { call }) =>
    placement.shardOf(keyOf(call, family, api.config.limits.keyBytes).key),
  );
}

const toDocument = byShard(({ api, placement }, { call }) => placement.shardOf(documentKeyOf(api, call)));

/** A stream of a document's events is aborted when its home no longer lets it pass through this node. */
const ofDocument: Rule = (proxy, request, state) =>
  toDocument(proxy, request, state)?.then((response) => {
    if (!isStream(response)) return response;
    const key = documentKeyOf(proxy.api, request.call);
    const shard = proxy.placement.shardOf(key);
    return untilEnd(response, (listener) => onLeaving(proxy.api, key.bucket, shard, listener));
  }) ?? null;

/** An atomic batch has one shard, too. The database splits any other batch into parts. */
const ofBatch: Rule = (proxy, request) =>
  flagOf(parseQuery(request.call.search), "atomic") ? sendAtomic(proxy, request) : null;

async function sendAtomic(proxy: ShardProxy, request: RoutedRequest): Promise<AnyResponse> {
  const { api } = proxy;
  const batch = await admitBatch(api, request.call);
  const { call } = request;
  if (api.db.records.shardOfAtomic(contextOf(call), batch) === EVERYWHERE) return answerBatch(api, call, batch);
  // The holder, which may be this node, parses the body again. Keep only the keys, so that the values aren't in memory twice.
  const items = batch.items.map(
    ({ action, bucket, key }) => ({ action: action === "get" ? action : "delete", bucket, key }) as const,
  );
  const find = (): Shard => api.db.records.shardOfAtomic(contextOf(call), { items, isAtomic: true });
  call.budget?.refund(call.budget.weight);
  const body = JSON.stringify({ ...batch.terms, items: batch.items });
  const buffered = { ...request, call: callWith(call, { body }) };
  if (!batch.terms?.edits || proxy.router.fitHere(find())) return forwardToShard(proxy, buffered, find);
  return forwardDeviceBatch(buffered, (attempt) => forwardToShard(proxy, attempt, find, { mayRepeat: false }));
}

const DOCUMENT = "/v1/documents/{bucket}/{key}";

export const KEYS: Rules = {
  "post /v1/ops/{bucket}/{key}": byKeyUnder("/v1/ops"),
  "post /v1/batch": ofBatch,
  "post /v1/holds/{bucket}/{key}": byKeyUnder("/v1/holds"),
  "get /v1/explain/{bucket}/{key}": byKeyUnder("/v1/explain"),
  "get /v1/history/{bucket}/{key}": byKeyUnder("/v1/history"),
  ...Object.fromEntries(["get", "post", "put", "delete"].map((method) => [`${method} ${DOCUMENT}`, ofDocument])),
  [`get ${DOCUMENT}/history`]: ofDocument,
  [`post ${DOCUMENT}/undo`]: ofDocument,
  [`get ${DOCUMENT}/events`]: ofDocument,
};

// A request that names one conflict is about one key, so it is forwarded to the shard that its id names.

const byId: Rule = (proxy, request) => {
  const shard = shardOfConflict(proxy.router, request.named);
  return shard === EVERYWHERE ? null : forwardToShard(proxy, request, () => shard);
};

/** If a resolution reached a holder before the values did, that holder's journal has no record of it. So try the other holders, too. */
const byJournal: Rule = (proxy, request, state) => {
  const shard = shardOfConflict(proxy.router, request.named);
  if (shard === EVERYWHERE) return null;
  proxy.router.mustBeAllowed(shard, request.call);
  return withBody(request.call).then(async (call) => {
    const first = await proxy.send(shard, { ...request, call });
    for (const node of first.status === 404 && call.body ? (holdersOf(state, shard)?.holds ?? []) : []) {
      const other = await proxy.send(shard, { ...request, call }, { node }).catch((error: unknown) => {
        if (!(error instanceof Unavailable)) throw error;
        return first;
      });
      if (other.status !== 404) return other;
    }
    return first;
  });
};

function rulesUnder(path: string): [string, Rule][] {
  return [
    [`get ${path}/{id}`, byId],
    [`get ${path}/{id}/settled`, byJournal],
    [`post ${path}/{id}/resolve`, byId],
    [`post ${path}/{id}/undo`, byJournal],
  ];
}

export const CONFLICTS: Rules = Object.fromEntries(["/v1/conflicts", "/cluster/conflicts"].flatMap(rulesUnder));

/** Statements find their table replicas below the HTTP API (src/db/sql/homes). This rule adds the home's node addresses to a 421. */
const query: Rule = (proxy, { call }) =>
  postQuery(proxy.api, call).catch((error: unknown) => {
    if (error instanceof LivesElsewhere) proxy.router.mustBeAllowed(error, call);
    throw error;
  });

export const QUERIES: Rules = { "post /v1/query": query };

// Changes from backups go to their shard. Calls about a bucket's key need no rule, except the one that counts the bucket's records.

const offer: Rule = (proxy, request, state) => {
  const [, bucket, key = ""] = /^([^/]+)\/(.+)$/.exec(request.call.headers.get(RECORD_HEADER) ?? "") ?? [];
  const shard = bucket
    ? proxy.router.shardOf({ bucket, key: percentDecode(key, "bad-parameter") })
    : shardNumbered(state, Number(parseQuery(request.call.search).get("shard") ?? EVERYWHERE.number));
  // An entry or a chunk that a holder has already changes nothing.
  return shard && shard !== EVERYWHERE ? proxy.send(shard, request, { mayRepeat: true }) : null;
};

/** Each shard runs the dry run on its own records, and the counts are added up. */
const destroyKey: Rule = (proxy, request, state) => {
  const { call, named: bucket } = request;
  const home = homeOf(state, bucket);
  if (!home || !flagOf(parseQuery(call.search), "dryRun")) return null;
  const queryShard = async (shard: Shard) =>
    bufferResponse(await proxy.send(shard, request, { mayRepeat: true, isAboutShard: true }));
  return mapConcurrently(shardsOf(home), queryShard).then((responses): AnyResponse => {
    const refused = responses.find(({ status }) => status !== 200);
    if (refused) return refused;
    const textOf = (body: (typeof responses)[number]["body"]): string =>
      body instanceof Uint8Array ? fromUtf8(body) : String(body);
    const counts = responses.map(({ body }) => (JSON.parse(textOf(body)) as { readonly records: number }).records);
    return jsonResponse(proxy.api, call, {
      bucket,
      dryRun: true,
      records: counts.reduce((sum, count) => sum + count, 0),
    });
  });
};

export const BACKUPS: Rules = { "post /cluster/offer": offer, "delete /v1/buckets/{bucket}/key": destroyKey };
