import { publicSeedOf } from "../../../cluster/placement/public-hash.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { checkBucket } from "../../../db/api.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { stateOf } from "../handler/control.ts";

// Token-aware routing, the node's side: the map by which a client sends a request straight to a holder of its key.

/** The version increases when a home, a holder or the home of a bucket changes. */
export function shardMapVersion({ sharding }: ControlState): number {
  return sharding?.version ?? 0;
}

/** `GET /v1/buckets/{bucket}/shards`. It names no addresses: a client sends its token only to the URLs that it was given. */
export function getShardMap(api: Api, call: HttpRequest, bucket: string): Response {
  const mayUse = call.caller.mayAnyRecord("write", bucket) || call.caller.mayAnyRecord("read", bucket);
  checkParameters(parseQuery(call.search), []);
  const state = stateOf(api);
  const [home, version] = [homeOf(state, checkBucket(bucket)), shardMapVersion(state)];
  const unrouted = { version, seed: null, together: null, shards: [] };
  if (!mayUse || !home?.publicHash) return jsonResponse(api, call, unrouted);
  const shards = home.holders.map(({ holds }) =>
    holds.map((node) => ({ node, region: state.members.get(node)?.region ?? "" })),
  );
  const seed = publicSeedOf(api.env.sha256, api.config.cluster.salt);
  const { together, segment } = home;
  if (segment === undefined) return jsonResponse(api, call, { version, seed, together, shards });
  // A client that doesn't know `segment` would hash the first segment, and send all keys of one kind to the same wrong node.
  return jsonResponse(api, call, { ...unrouted, bySegment: { seed, together, segment, shards } });
}
