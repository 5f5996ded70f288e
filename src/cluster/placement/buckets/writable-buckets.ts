import { isDeclared } from "../../../core/metadata/declared-buckets.ts";
import { GATEWAY_BUCKETS } from "../../../core/metadata/gateway-buckets.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import type { Config } from "../../../runtime/config/types.ts";

// Pure: the buckets that clients may write to while the cluster has `declaredBucketsOnly`.

type Settings = Config["settings"];

/** True if the bucket is neither declared, nor one of a node's or a gateway's own. */
export function needsDeclaration(state: ControlState, settings: Settings, bucket: string): boolean {
  if (isDeclared(state, bucket) || bucket.startsWith("$") || GATEWAY_BUCKETS.has(bucket)) return false;
  // A holder also writes for the Redis ports of other nodes.
  const servesRedis = Boolean(settings["redis.bind"]) || homeOf(state, bucket) !== null;
  return !(servesRedis && isOfRedis(settings, bucket));
}

function isOfRedis(settings: Settings, bucket: string): boolean {
  const first = settings["redis.bucket"];
  return bucket.startsWith(first) && /^(?:-db\d+)?$/.test(bucket.slice(first.length));
}
