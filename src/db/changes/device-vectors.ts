import { homeOf } from "../../core/metadata/homes.ts";
import { scanning } from "../../security/auth/covered-keys.ts";
import { joinSeen } from "../consistency/tokens.ts";
import type { LocalShard } from "../local-shard.ts";
import { vectorOf } from "../records/seen.ts";
import type { FeedPlace, Scope } from "./feed-token.ts";
import { isTooLong, type ShardPlace, seenBytes } from "./home-places.ts";

/** The records of one shard that are read for a device's token. More: larger copies keep what they saw for longer than the log does;
 *  each token takes more work. */
const RECORDS = { limit: 500, maxBytes: 2 ** 20 };

/** A short place says what a device saw only while a log leads to it. So a place that may become short gets smaller vectors, too: they
 *  cover the values that the device has, and nothing beyond the place. */
export async function withShown(
  local: LocalShard,
  scope: Scope,
  { reached }: FeedPlace,
  place: ShardPlace,
): Promise<ShardPlace> {
  const { bucket, prefix, ranges, marks } = scope;
  const home = local.plane.state && homeOf(local.plane.state, bucket);
  if (!marks || !home || !isTooLong(place, home.shards)) return place;
  const { rows, next } = await scanning(local.replica, ranges).scan({ bucket, prefix, ...RECORDS });
  if (next !== null) return place;
  const told = new Map(reached.seen.map(({ partition, vector }) => [partition, vector]));
  const shown = rows.map(({ partition, row }) => {
    const dots = [...row.cells.values()].map(({ dot }) => dot);
    return { partition, vector: vectorOf(dots.filter((dot) => told.get(partition)?.covers(dot))) };
  });
  return { ...place, shown: seenBytes(joinSeen(shown)) };
}
