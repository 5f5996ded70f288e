import { EVERYWHERE, type Shard } from "../../../cluster/placement/shard-map.ts";
import { onLeaving } from "../../../db/router/bucket-home.ts";
import { retryIfMoved } from "../../../db/router/router.ts";
import { flagOf, parseQuery } from "../../listener/request.ts";
import { documentKeyOf } from "../documents/routes.ts";
import { admitBatch, answerBatch } from "../records/batch.ts";
import { contextOf } from "../request/context.ts";
import { keyOf } from "../request/target.ts";
import type { Rule, Rules } from "./rule.ts";
import { type ShardProxy, withBody } from "./shard-proxy.ts";
import { type AnyResponse, callWith, isStream, type RoutedRequest, untilEnd } from "./tunnel.ts";

// Forwarding by key: a request about one key goes to that key's shard as it is.

/** Lets the shard that `find` returns answer. If the bucket has just moved, the call goes to its new shard. */
export async function sendWhole(proxy: ShardProxy, asked: RoutedRequest, find: () => Shard): Promise<AnyResponse> {
  const shard = find();
  const isHere = proxy.router.readyHere(shard) !== undefined;
  // A body that was read can't be read again from its request.
  if (!isHere) proxy.router.mustBeAllowed(shard, asked.call);
  const kept = isHere || asked.call.body ? asked : { ...asked, call: await withBody(asked.call) };
  return retryIfMoved(() => proxy.ask(find(), kept));
}

function byShard(find: (proxy: ShardProxy, asked: RoutedRequest) => Shard): Rule {
  return (proxy, asked) =>
    find(proxy, asked) === EVERYWHERE ? null : sendWhole(proxy, asked, () => find(proxy, asked));
}

function byKeyUnder(family: string): Rule {
  return byShard(({ api, placement }, { call }) =>
    placement.shardOf(keyOf(call, family, api.config.limits.keyBytes).key),
  );
}

const toDocument = byShard(({ api, placement }, { call }) => placement.shardOf(documentKeyOf(api, call)));

/** A stream of a document's events breaks off when its home no longer lets it pass through this node. */
const ofDocument: Rule = (proxy, asked, state) =>
  toDocument(proxy, asked, state)?.then((answer) => {
    if (!isStream(answer)) return answer;
    const key = documentKeyOf(proxy.api, asked.call);
    const shard = proxy.placement.shardOf(key);
    return untilEnd(answer, (listener) => onLeaving(proxy.api, key.bucket, shard, listener));
  }) ?? null;

/** An atomic batch has one shard, too. The database cuts any other batch into parts. */
const ofBatch: Rule = (proxy, asked) =>
  flagOf(parseQuery(asked.call.search), "atomic") ? sendAtomic(proxy, asked) : null;

async function sendAtomic(proxy: ShardProxy, asked: RoutedRequest): Promise<AnyResponse> {
  const { api } = proxy;
  const batch = await admitBatch(api, asked.call);
  const find = (): Shard => api.db.records.shardOfAtomic(contextOf(asked.call), batch);
  if (find() === EVERYWHERE) return answerBatch(api, asked.call, batch);
  const body = JSON.stringify({ ...batch.terms, items: batch.items });
  return sendWhole(proxy, { ...asked, call: callWith(asked.call, { body }) }, find);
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
