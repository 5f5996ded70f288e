import { shardIn } from "../../cluster/placement/shard-map.ts";
import { namesOfHomes } from "../../core/metadata/generations.ts";
import { type Grouping, groupingOf, groupText } from "../../core/metadata/key-groups.ts";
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
  const grouping = groupingOf(staying ?? { together: null });
  const advice = adviceFor(home, grouping);
  const outcome = idempotencyKey
    ? "Nothing was written now, but an earlier request with this Idempotency-Key may have been applied before the keys were moved apart"
    : "Nothing was written";
  throw new ProblemError("apart", `${what} must be in one shard, but ${places.join(", and ")}. ${outcome}. ${advice}`, {
    members: { keys: named, ...grouping },
  });
}

/** The keys of a declaration begin with their kind, so they can share only a later segment. */
function adviceFor(home: string, grouping: Grouping): string {
  const bySecond = '"together": "/" and "segment": 2, where ticket/acme/1 and comment/acme/1 share a shard';
  if (grouping.together === null)
    return `Keep their buckets in one home that has one shard, or in a home that groups keys, such as one with ${bySecond}`;
  const rule = `Home ${home} has "together": ${JSON.stringify(grouping.together)}, so these keys need ${groupText(grouping)}`;
  if (grouping.segment !== undefined) return rule;
  return `${rule}. If keys begin with their kind, move the bucket to a home with ${bySecond}`;
}
