import { dropOf } from "../../../core/metadata/drops.ts";
import { EVERYWHERE_NAME, homeOf } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import type { BucketRule } from "../../../replica/types/bucket-rules.ts";

export type RulesByHome = ReadonlyMap<string, ReadonlyMap<string, BucketRule>>;

/** The rules that replicas keep, by home and bucket. A bucket without a rule and a home without such a bucket are left out. */
export function rulesByHome(state: ControlState): RulesByHome {
  const homes = new Map<string, Map<string, BucketRule>>();
  for (const bucket of new Set([...state.buckets.keys(), ...(state.drops ?? []).map((drop) => drop.bucket)])) {
    const { type = null, quotaBytes = null, historyMs = null } = state.buckets.get(bucket) ?? {};
    const isDropping = dropOf(state, bucket) !== undefined;
    if (type === null && quotaBytes === null && historyMs === null && !isDropping) continue;
    const home = homeOf(state, bucket)?.home ?? EVERYWHERE_NAME;
    homes.set(home, (homes.get(home) ?? new Map()).set(bucket, { type, quotaBytes, historyMs, isDropping }));
  }
  return homes;
}

/** False if both states certainly have the same rules. */
export function mayDiffer(a: ControlState | null, b: ControlState): boolean {
  return a?.buckets !== b.buckets || a.drops !== b.drops || a.sharding?.mapVersion !== b.sharding?.mapVersion;
}
