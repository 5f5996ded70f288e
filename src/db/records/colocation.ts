import { shardIn } from "../../cluster/placement/shard-map.ts";
import { namesOfHomes } from "../../core/metadata/generations.ts";
import { homeNamed } from "../../core/metadata/resharding.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { Unavailable } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import type { LocalShard } from "../local-shard.ts";

/** The most shards for which the error names a key. */
const NAMED_MAX = 8;

/** Throws 400 `apart` unless all keys are in one shard, because no transaction spans two shards.
 *  @param what describes the things that need one transaction
 *  @param idempotencyKey the request's idempotency key, if it has one. No shard is asked whether it has seen that key */
export function mustBeTogether(
  { placement, plane, env, config }: LocalShard,
  what: string,
  keys: readonly RowKey[],
  idempotencyKey?: unknown,
): void {
  if (!placement || !plane.state || plane.state.homes.size === 0) return;
  const firsts = new Map<string, RowKey & { readonly shard: string }>();
  const homes = new Set<string>();
  for (const { bucket, key } of keys) {
    const { name, home } = placement.shardOf({ bucket, key });
    if (!firsts.has(name)) firsts.set(name, { bucket, key, shard: name });
    homes.add(home);
  }
  if (firsts.size < 2) return;
  const named = [...firsts.values()].slice(0, NAMED_MAX);
  const places = named.slice(0, 2).map(({ bucket, key, shard }) => `${bucket}/${key.slice(0, 80)} is in ${shard}`);
  const [home = "", ...others] = namesOfHomes(homes);
  const staying = others.length === 0 ? homeNamed(plane.state, home) : undefined;
  const hashing = { sha256: env.sha256, salt: config.cluster.salt };
  if (staying && homes.size > 1 && new Set(keys.map((key) => shardIn(staying, hashing, key).number)).size === 1)
    throw new Unavailable(
      "bucket-closed",
      `${what} must be in one shard, but home ${home} is being resharded: ${places.join(", and ")}. Nothing was written: try again`,
    );
  const together = staying?.together ?? null;
  const advice =
    together === null
      ? 'Keep their buckets in one home that has one shard, or that has the setting `together`: with "together": "/", keys that are equal up to the first / share a shard'
      : `Home ${home} has "together": ${JSON.stringify(together)}, so give these keys the same beginning, up to the first ${together}`;
  const outcome = idempotencyKey
    ? "Nothing was written now, but an earlier request with this Idempotency-Key may have been applied before the keys were moved apart"
    : "Nothing was written";
  throw new ProblemError("apart", `${what} must be in one shard, but ${places.join(", and ")}. ${outcome}. ${advice}`, {
    members: { keys: named, together },
  });
}
