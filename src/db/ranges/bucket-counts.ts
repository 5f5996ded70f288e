import { z } from "zod";
import type { Placement } from "../../cluster/placement/placement.ts";
import { allShards, EVERYWHERE, holdersOf, type Shard } from "../../cluster/placement/shard-map.ts";
import { nameOfHome } from "../../core/metadata/generations.ts";
import { homeOf } from "../../core/metadata/homes.ts";
import { generationsOf } from "../../core/metadata/resharding.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { compareText } from "../../kernel/bytes.ts";
import type { ReplicaApi } from "../../replica/api.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { countWithin } from "../../security/auth/covered-keys.ts";
import type { Principal } from "../../security/auth/principal.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import {
  asRefusal,
  homesLeftOut,
  noteMissing,
  type Refusal,
  shardsMissing,
  shardsOfPrefix,
  stateNow,
} from "../router/fan-out.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec } from "../router/wire.ts";
import { readUnmoved, stateWithHomes } from "./shards.ts";

// Scatter-gather count: how many records each bucket has, summed over shards.

const KIND = "bucket-counts";

const countsSchema = z.array(z.tuple([z.string(), z.int().min(0)]));
type Counts = z.infer<typeof countsSchema>;
const numbersSchema = z.array(z.int());
/** Null for a shard that the node doesn't hold, or whose replica is not ready. */
const responseSchema = z.array(countsSchema.nullable());

/** Serves other nodes' requests for the counts of this node's shards, either of many shards at once or of one. */
export function serveBucketCounts({ links, shardRpc, shards }: Placement): void {
  const countsOf = async (number: number): Promise<Counts | null> => {
    const held = shards.find(number);
    // If the shard closes meanwhile, the calling node tries another holder.
    return held?.isReady ? countsIn(held.replica).catch(() => null) : null;
  };
  links.serve(KIND, async (channel, { head }) => {
    channel.send({ head: await Promise.all(parseBody(numbersSchema, head).map(countsOf)), isLast: true });
  });
  shardRpc.serve(KIND, async (held, channel) => {
    channel.send({ head: await countsIn(held.replica).catch(() => null), isLast: true });
  });
}

async function countsIn(replica: Pick<ReplicaApi, "buckets">): Promise<Counts> {
  const buckets = await replica.buckets();
  return buckets.filter(({ bucket }) => !bucket.startsWith("$")).map(({ bucket, rows }) => [bucket, rows]);
}

export interface BucketCounts {
  /** The records of each bucket, sorted by the bucket's name. */
  readonly records: ReadonlyMap<string, number>;
  /** For each shard that no holder counted, the reason, by shard name. */
  readonly missing: ReadonlyMap<string, Refusal>;
  /** The homes that this node may not serve. */
  readonly leftOut: readonly string[];
}

/** Sums the records of these shards by bucket; EVERYWHERE may be among them. One holder counts each shard, and each node is called once.
 *  @param counts decides which buckets of a shard are included */
async function sumShards(
  router: Router,
  shards: readonly Shard[],
  counts: (bucket: string, shard: Shard) => boolean,
): Promise<Omit<BucketCounts, "leftOut">> {
  const { placement } = router;
  const records = new Map<string, number>();
  const missing = new Map<string, Refusal>();
  const add = async (shard: Shard, reported: Counts | null | undefined): Promise<void> => {
    const shardCounts = reported ?? (await countOne(router, shard).catch(asRefusal));
    if (shardCounts instanceof Error) missing.set(shard.name, shardCounts);
    else
      for (const [bucket, rows] of shardCounts)
        if (counts(bucket, shard)) records.set(bucket, (records.get(bucket) ?? 0) + rows);
  };
  const countAtNode = async ([node, nodeShards]: [string | undefined, Shard[]]): Promise<void> => {
    const reported = node === undefined ? [] : await requestCounts(placement, node, nodeShards);
    await Promise.all(nodeShards.map((shard, i) => add(shard, reported[i])));
  };
  await Promise.all([...Map.groupBy(shards, (shard) => firstHolder(router, shard))].map(countAtNode));
  return { records: sorted(records), missing };
}

/** The holder to call first. Undefined if this node counts the shard itself, or knows no suitable holder. */
function firstHolder({ everywhere, placement: { shards, order } }: Router, shard: Shard): string | undefined {
  const { state } = everywhere.plane;
  const holders = state && holdersOf(state, shard);
  return state && holders && !shards.find(shard.number)?.isReady ? order.of(state, shard, holders)[0] : undefined;
}

async function requestCounts(
  { links, order }: Placement,
  node: string,
  shards: readonly Shard[],
): Promise<(Counts | null)[]> {
  try {
    const channel = await links.open(node, KIND, { head: shards.map(({ number }) => number), isLast: true });
    return parseBody(responseSchema, (await channel.next()).head);
  } catch (error) {
    if (!(error instanceof LinkError)) throw error;
    order.failed(node, error.message);
    return [];
  }
}

async function countOne({ everywhere, placement: { shardRpc } }: Router, shard: Shard): Promise<Counts> {
  if (shard.number === EVERYWHERE.number) return countsIn(everywhere.replica);
  const reached = await shardRpc.call(shard, { kind: KIND, isLast: true, mayRepeat: true });
  return reached.here ? countsIn(reached.here.replica) : parseBody(countsSchema, reached.first.head);
}

/** Counts the buckets that the caller may read in full. A bucket that is being moved is counted only in its current home. */
export async function countWholeBuckets(router: Router, context: Context): Promise<BucketCounts> {
  const { everywhere } = router;
  const { caller } = context;
  if (!stateWithHomes(everywhere)) return countEverywhere(router, context);
  await mustBeReadable(everywhere);
  return readUnmoved(router, async () => {
    const state = stateNow(router);
    const isWanted = (home: string): boolean => mayReadSome(state, home, caller);
    const leftOut = homesLeftOut(router, state).filter((name) =>
      generationsOf(state, name).some(({ home }) => isWanted(home)),
    );
    const shards = allShards(state).filter(({ home }) => isWanted(home) && !leftOut.includes(nameOfHome(home)));
    const counts = (bucket: string, { home }: Shard): boolean =>
      caller.may("read", bucket) && (homeOf(state, bucket) ?? EVERYWHERE).home === home;
    return { ...(await sumShards(router, [EVERYWHERE, ...shards], counts)), leftOut };
  });
}

/** Like `countWholeBuckets`, but only for the data without a home, which needs no other node. */
export async function countEverywhere({ everywhere }: Router, { caller }: Context): Promise<BucketCounts> {
  await mustBeReadable(everywhere);
  const counts = (await countsIn(everywhere.replica)).filter(([bucket]) => caller.may("read", bucket));
  return { records: sorted(counts), missing: new Map(), leftOut: [] };
}

/** The names of all buckets with records, also in homes that this node may not serve. Callers check rights. Throws 503 if a shard is
 *  missing. */
export async function namesOfBuckets(router: Router): Promise<string[]> {
  const { everywhere } = router;
  await mustBeReadable(everywhere);
  if (!stateWithHomes(everywhere)) return (await countsIn(everywhere.replica)).map(([bucket]) => bucket);
  return readUnmoved(router, async () => {
    const { records, missing } = await sumShards(router, [EVERYWHERE, ...allShards(stateNow(router))], () => true);
    if (missing.size > 0) throw shardsMissing(missing);
    return [...records.keys()];
  });
}

/** The records of one bucket that the caller's rules cover. */
export const RULED_COUNT: ShardOp<string, number> = {
  name: "ruled-count",
  isRead: true,
  codec: jsonCodec(asIs(z.string()), asIs(z.int())),
  async run(local, { caller }, bucket) {
    await mustBeReadable(local);
    if (local.replica.owners.destroyed.has(bucket)) return 0;
    const ranges = caller.keyRanges("read", bucket);
    if (ranges === null) return new Map(await countsIn(local.replica)).get(bucket) ?? 0;
    return countWithin(local.replica, ranges, bucket);
  },
};

export async function countBucket(router: Router, context: Context, bucket: string): Promise<number> {
  context.caller.mustAnyRecord("read", bucket);
  const countShard = (shard: Shard): Promise<number> => router.one(shard, RULED_COUNT, context, bucket);
  const counts = await readUnmoved(router, () => Promise.all(shardsOfPrefix(router, bucket, "").map(countShard)));
  return counts.reduce((sum, count) => sum + count, 0);
}

/** Like `countWholeBuckets`, plus the buckets that the caller may read in part by key rules. Only readable records are counted. */
export async function countRecords(router: Router, context: Context): Promise<BucketCounts> {
  context.caller.mustAnyRecord("read");
  const unrestricted = await countWholeBuckets(router, context);
  const { ruledBuckets } = context.caller;
  if (ruledBuckets.length === 0) return unrestricted;
  return readUnmoved(router, async () => {
    const state = stateWithHomes(router.everywhere);
    const [records, missing, leftOut] = [
      new Map(unrestricted.records),
      new Map(unrestricted.missing),
      new Set(unrestricted.leftOut),
    ];
    for (const bucket of ruledBuckets) {
      const refusingHome =
        state && homesLeftOut(router, state).find((home) => home === nameOfHome(homeOf(state, bucket)?.home ?? ""));
      if (refusingHome) {
        leftOut.add(refusingHome);
        continue;
      }
      const countShard = (shard: Shard): Promise<number | null> => {
        const counted = router.one(shard, RULED_COUNT, context, bucket);
        return state ? counted.catch(noteMissing(missing, shard)) : counted;
      };
      const counts = await Promise.all(shardsOfPrefix(router, bucket, "").map(countShard));
      const sum = counts.reduce((all: number, count) => all + (count ?? 0), 0);
      if (sum > 0) records.set(bucket, sum);
    }
    return { records: sorted(records), missing, leftOut: [...leftOut].sort() };
  });
}

function sorted(counts: Iterable<readonly [string, number]>): Map<string, number> {
  return new Map([...counts].sort(([a], [b]) => compareText(a, b)));
}

/** False if the caller can read no bucket of this home. The home's faults must not fail that caller's requests. */
function mayReadSome(state: ControlState, home: string, caller: Principal): boolean {
  const granted = caller.grants
    ?.filter(({ verb, keyPattern }) => verb === "read" && keyPattern === undefined)
    .map(({ bucketPrefix }) => bucketPrefix);
  if (!granted || granted.some((prefix) => homeOf(state, prefix)?.home === home)) return true;
  const pinned = [...state.pins].flatMap(([bucket, pin]) => (pin.home === home ? [bucket] : []));
  return [...(state.homes.get(home)?.buckets ?? []), ...pinned].some((prefix) => caller.may("read", prefix));
}
