import { z } from "@hono/zod-openapi";
import { type Api, jsonResponse } from "../../api/http/handler/api.ts";
import { askPart, type PartCall } from "../../api/http/homes/records/parts.ts";
import type { ShardCalls } from "../../api/http/homes/shard-calls.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../api/http/request/request.ts";
import type { Placement } from "../../cluster/placement/placement.ts";
import { allShards, EVERYWHERE, holdersOf, type Shard, shardsOfBucket } from "../../cluster/placement/shard-map.ts";
import { present } from "../../core/kernel/assert.ts";
import { groupBy } from "../../core/kernel/group-by.ts";
import { homeOf } from "../../core/metadata/homes.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import type { ReplicaApi } from "../../replica/api.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { countWithin } from "../../security/auth/covered-keys.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { asRefusal, homesLeftOut, noteMissing, type Refusal, whileUnmoved } from "../router/fan-out.ts";

// How many records each bucket has, summed over shards.

const KIND = "bucket-counts";

const countsSchema = z.array(z.tuple([z.string(), z.int().min(0)]));
type Counts = z.infer<typeof countsSchema>;
const numbersSchema = z.array(z.int());
/** Null for a shard that the node doesn't hold, or whose copy is not ready. */
const answerSchema = z.array(countsSchema.nullable());

/** Lets other nodes ask for the counts of this node's shards: of many at once, or of one. */
export function serveBucketCounts({ links, sending, shards }: Placement): void {
  const countsOf = async (number: number): Promise<Counts | null> => {
    const held = shards.find(number);
    // If the shard closes meanwhile, the other node asks another holder.
    return held?.isReady ? countsIn(held.replica).catch(() => null) : null;
  };
  links.serve(KIND, async (channel, { head }) => {
    channel.send({ head: await Promise.all(parseBody(numbersSchema, head).map(countsOf)), isLast: true });
  });
  sending.serve(KIND, async (held, channel) => {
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
  /** Why no holder has counted each of these shards, by the shard's name. */
  readonly missing: ReadonlyMap<string, Refusal>;
}

/** Sums the records of these replicas by bucket; EVERYWHERE may be among them. One holder counts each shard, and each node is asked once.
 *  @param counts says which buckets of a shard count; by default all that are stored there, whatever their home is */
export async function countBuckets(
  api: Api,
  shards: readonly Shard[],
  counts: (bucket: string, shard: Shard) => boolean = () => true,
): Promise<BucketCounts> {
  const placement = present(api.placement, "a node with homes has a placement");
  const records = new Map<string, number>();
  const missing = new Map<string, Refusal>();
  const add = async (shard: Shard, told: Counts | null | undefined): Promise<void> => {
    const found = told ?? (await countOne(api, placement, shard).catch(asRefusal));
    if (found instanceof Error) missing.set(shard.name, found);
    else
      for (const [bucket, rows] of found)
        if (counts(bucket, shard)) records.set(bucket, (records.get(bucket) ?? 0) + rows);
  };
  const ofNode = async ([node, own]: [string | undefined, Shard[]]): Promise<void> => {
    const told = node === undefined ? [] : await askNode(placement, node, own);
    await Promise.all(own.map((shard, i) => add(shard, told[i])));
  };
  await Promise.all([...groupBy(shards, (shard) => firstHolder(api, placement, shard))].map(ofNode));
  return { records: new Map([...records].sort(([a], [b]) => (a < b ? -1 : 1))), missing };
}

/** Undefined if this node counts the shard, or knows no holder that is worth asking. */
function firstHolder({ plane: { state } }: Api, { shards, order }: Placement, shard: Shard): string | undefined {
  const holders = state && holdersOf(state, shard);
  return state && holders && !shards.find(shard.number)?.isReady ? order.of(state, shard, holders)[0] : undefined;
}

async function askNode(
  { links, order }: Placement,
  node: string,
  shards: readonly Shard[],
): Promise<(Counts | null)[]> {
  try {
    const channel = await links.open(node, KIND, { head: shards.map(({ number }) => number), isLast: true });
    return parseBody(answerSchema, (await channel.next()).head);
  } catch (error) {
    if (!(error instanceof LinkError)) throw error;
    order.failed(node, error.message);
    return [];
  }
}

async function countOne(api: Api, { sending }: Placement, shard: Shard): Promise<Counts> {
  if (shard.number === EVERYWHERE.number) return countsIn(api.replica);
  const reached = await sending.ask(shard, { kind: KIND, isLast: true, mayRepeat: true });
  return reached.here ? countsIn(reached.here.replica) : parseBody(countsSchema, reached.first.head);
}

/** The buckets that this caller may read at this node. A bucket that moves counts only in its present home. */
export async function bucketsFor(
  calls: ShardCalls,
  { caller }: HttpRequest,
): Promise<BucketCounts & { readonly leftOut: readonly string[] }> {
  await mustBeReadable(calls.api);
  return whileUnmoved(calls.router, async (state) => {
    const isWanted = (home: string): boolean => mayReadSome(state, home, caller);
    const leftOut = homesLeftOut(calls.router, state).filter(isWanted);
    const shards = allShards(state).filter(({ home }) => isWanted(home) && !leftOut.includes(home));
    const counts = (bucket: string, { home }: Shard): boolean =>
      caller.may("read", bucket) && (homeOf(state, bucket) ?? EVERYWHERE).home === home;
    return { ...(await countBuckets(calls.api, [EVERYWHERE, ...shards], counts)), leftOut };
  });
}

/** The records of one bucket that the caller's rules cover. */
export const RULED_COUNT: PartCall<string, number> = {
  name: "ruled-count",
  question: z.string(),
  answer: z.int(),
  async run(api, { caller }, bucket) {
    await mustBeReadable(api);
    if (api.replica.owners.destroyed.has(bucket)) return 0;
    return countWithin(api.replica, caller.keyRanges("read", bucket), bucket);
  },
};

/** `bucketsFor`, and the buckets in which the caller has records by its rules on keys. Only those records count. */
export async function withRuledBuckets(calls: ShardCalls, call: HttpRequest): ReturnType<typeof bucketsFor> {
  const whole = await bucketsFor(calls, call);
  const { ruledBuckets } = call.caller;
  if (ruledBuckets.length === 0) return whole;
  return whileUnmoved(calls.router, async (state) => {
    const [records, missing, leftOut] = [new Map(whole.records), new Map(whole.missing), new Set(whole.leftOut)];
    for (const bucket of ruledBuckets) {
      const closed = homesLeftOut(calls.router, state).find((home) => home === homeOf(state, bucket)?.home);
      if (closed !== undefined) leftOut.add(closed);
      const ask = (shard: Shard): Promise<number | null> =>
        askPart(calls, RULED_COUNT, { shard, call, question: bucket }).catch(noteMissing(missing, shard));
      const counts = closed === undefined ? await Promise.all(shardsOfBucket(state, bucket).map(ask)) : [];
      const sum = counts.reduce((all: number, count) => all + (count ?? 0), 0);
      if (sum > 0) records.set(bucket, sum);
    }
    return {
      records: new Map([...records].sort(([a], [b]) => (a < b ? -1 : 1))),
      missing,
      leftOut: [...leftOut].sort(),
    };
  });
}

/** False if the caller can read no bucket of this home. The home's faults must not fail that caller's requests. */
function mayReadSome(state: ControlState, home: string, caller: HttpRequest["caller"]): boolean {
  const granted = caller.grants
    ?.filter(({ verb, keyPattern }) => verb === "read" && keyPattern === undefined)
    .map(({ bucketPrefix }) => bucketPrefix);
  if (!granted || granted.some((prefix) => homeOf(state, prefix)?.home === home)) return true;
  const pinned = [...state.pins].flatMap(([bucket, pin]) => (pin.home === home ? [bucket] : []));
  return [...(state.homes.get(home)?.buckets ?? []), ...pinned].some((prefix) => caller.may("read", prefix));
}

/** `GET /v1/kv` in a cluster with homes. */
export async function listBucketsOfHomes(calls: ShardCalls, call: HttpRequest): Promise<Response> {
  call.caller.mustAnyRecord("read");
  checkParameters(parseQuery(call.search), []);
  const { records, missing, leftOut } = await withRuledBuckets(calls, call);
  return jsonResponse(calls.api, call, {
    buckets: [...records].map(([bucket, count]) => ({ bucket, records: count })),
    missing: missing.size > 0 ? [...missing.keys()].sort() : undefined,
    leftOut: leftOut.length > 0 ? leftOut : undefined,
  });
}
