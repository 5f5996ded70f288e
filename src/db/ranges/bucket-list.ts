import { shardsOfBucket } from "../../cluster/placement/shard-map.ts";
import { dropOf } from "../../core/metadata/drops.ts";
import { nameOfHome } from "../../core/metadata/generations.ts";
import { EVERYWHERE_NAME, homeOf } from "../../core/metadata/homes.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { compareText } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Context } from "../context.ts";
import type { Router } from "../router/router.ts";
import { countEverywhere, countWholeBuckets } from "./bucket-counts.ts";

// The catalog of buckets: joins each bucket's settings from the control plane with the record counts of its shards.

export interface BucketListRequest {
  /** Lists only this bucket. */
  readonly only: string | null;
  /** True if the bytes of buckets without a quota are measured, too. */
  readonly withBytes: boolean;
}

export interface BucketInfo {
  readonly bucket: string;
  /** Undefined for a bucket that only has records. */
  readonly settings: ReturnType<ControlState["buckets"]["get"]>;
  readonly home: string;
  readonly state: "open" | "moving" | "dropping";
  /** Null if a shard was not counted. */
  readonly records: number | null;
  readonly bytes: number | null;
  readonly quotaBytes: number | null;
}

export interface BucketList {
  readonly buckets: readonly BucketInfo[];
  /** True if the request names one bucket, and the cluster has no trace of it. */
  readonly isAbsent: boolean;
  /** The names of the shards for which no holder responded. */
  readonly missing: readonly string[];
  /** The homes that this node may not serve. */
  readonly leftOut: readonly string[];
}

/** Lists the buckets that were created through the control plane, and those that have records. */
export async function listBuckets(
  router: Router,
  context: Context,
  { only, withBytes }: BucketListRequest,
): Promise<BucketList> {
  const { caller } = context;
  if (only !== null) caller.must("read", only);
  else if (!caller.maySome("read")) throw caller.lacks("read", "any bucket");
  const hasNoHome = only !== null && !homeOf(agreedState(router), only);
  const { records, missing, leftOut } = await (hasNoHome ? countEverywhere : countWholeBuckets)(router, context);
  const state = agreedState(router);
  const names = [
    ...new Set([...records.keys(), ...state.buckets.keys(), ...(state.drops ?? []).map((drop) => drop.bucket)]),
  ]
    .filter((bucket) => (only === null || bucket === only) && caller.may("read", bucket))
    .sort(compareText);
  const quotaOf = (bucket: string): number | null => state.buckets.get(bucket)?.quotaBytes ?? null;
  const measured = names.filter((bucket) => withBytes || quotaOf(bucket) !== null);
  const bytes = await router.everywhere.placement?.buckets.quotas.bytesOf(state, measured, withBytes);
  const homeNameOf = (bucket: string): string => nameOfHome(homeOf(state, bucket)?.home ?? EVERYWHERE_NAME);
  const isCounted = (bucket: string): boolean =>
    !leftOut.includes(homeNameOf(bucket)) &&
    !(missing.size > 0 && shardsOfBucket(state, bucket).some(({ name }) => missing.has(name)));
  const infoOf = (bucket: string): BucketInfo => ({
    bucket,
    settings: state.buckets.get(bucket),
    home: homeNameOf(bucket),
    state: dropOf(state, bucket) ? "dropping" : state.moves.has(bucket) ? "moving" : "open",
    records: isCounted(bucket) ? (records.get(bucket) ?? 0) : null,
    bytes: bytes?.get(bucket) ?? null,
    quotaBytes: quotaOf(bucket),
  });
  return {
    buckets: names.map(infoOf),
    isAbsent:
      only !== null && names.length === 0 && isCounted(only) && !state.bucketKeys.has(only) && !state.pins.has(only),
    missing: [...missing.keys()].sort(),
    leftOut,
  };
}

function agreedState({ everywhere: { plane } }: Router): ControlState {
  if (plane.state) return plane.state;
  throw new ProblemError("no-cluster", "this node has not received the cluster's configuration yet: try another node");
}
