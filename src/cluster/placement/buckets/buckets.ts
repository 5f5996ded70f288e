import { droppedNames } from "../../../core/metadata/dropped-keys.ts";
import { dropOf } from "../../../core/metadata/drops.ts";
import { EVERYWHERE_NAME, homeOf } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import type { BucketRule } from "../../../replica/types/bucket-rules.ts";
import { isTransient } from "../../../replica/types/transient-errors.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { ControlPlane } from "../../control-plane/control-plane.ts";
import type { Replicas } from "../migration/replicas.ts";
import type { ClientLinks } from "../rpc/client-links.ts";
import type { ReplicaSelector } from "../rpc/replica-selector.ts";
import type { Shards } from "../shards/shards.ts";
import { DroppedHistory } from "./dropped-history.ts";
import { Drops } from "./drops.ts";
import { BucketPurge } from "./purge.ts";
import { Quotas } from "./quotas.ts";
import { BucketRpc, type BucketRpcHandlers } from "./rpc.ts";

// Applies the committed settings of buckets to the local replicas, and connects quotas and drops.

export interface BucketsOptions {
  readonly env: Env;
  readonly self: string;
  readonly plane: ControlPlane;
  readonly replicas: Replicas;
  readonly shards: Pick<Shards, "onOpen">;
  readonly links: ClientLinks;
  readonly order: ReplicaSelector;
  readonly onFailure: (reason: string) => void;
}

/** Makes all replicas of this node enforce the committed settings of buckets. Without such settings it starts no timer. */
export class Buckets {
  readonly quotas: Quotas;
  readonly drops: Drops;
  readonly #options: BucketsOptions;
  readonly #history: DroppedHistory;
  readonly #stopFollowing: () => void;
  #followed: ControlState | null = null;
  #rules: RulesByHome = new Map();
  #isStopped = false;

  constructor(options: BucketsOptions) {
    this.#options = options;
    const onFailure = (error: unknown): void => {
      if (!this.#isStopped && !isTransient(error)) options.onFailure(String(error));
    };
    const purge = new BucketPurge({ ...options, applyRules: () => this.#applyRules() });
    const handlers: BucketRpcHandlers = {
      bytes: (request) => this.quotas.answer(request),
      left: (request, from) => purge.left(request, from),
      clear: (request) => purge.clear(request),
    };
    const rpc = new BucketRpc({ ...options, handlers });
    this.quotas = new Quotas({ ...options, rpc, onFailure });
    this.drops = new Drops({ ...options, rpc, onFailure });
    this.#history = new DroppedHistory({ ...options, onFailure });
    const follow = (): void => {
      this.#history.follow();
      this.#applyRules();
      this.drops.follow();
    };
    this.#stopFollowing = options.plane.onChange(follow);
    options.shards.onOpen(follow);
    follow();
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopFollowing();
    this.quotas.stop();
    this.drops.stop();
    this.#history.stop();
  }

  #applyRules(): void {
    const { plane, replicas } = this.#options;
    const { state } = plane;
    if (state && mayDiffer(this.#followed, state)) this.#rules = rulesByHome(state);
    this.#followed = state;
    let hasChanged = false;
    for (const { shard, replica } of replicas.all) {
      const rules = this.#rules.get(shard.home) ?? null;
      if (rules === replica.owners.rules.byBucket) continue;
      replica.owners.rules.set(rules);
      replica.bucketBytes.followRules();
      hasChanged = true;
    }
    if (hasChanged) this.quotas.follow();
  }
}

export type RulesByHome = ReadonlyMap<string, ReadonlyMap<string, BucketRule>>;

/** The rules that replicas enforce, by home and bucket. A bucket without a rule and a home without such a bucket are left out. */
function rulesByHome(state: ControlState): RulesByHome {
  const homes = new Map<string, Map<string, BucketRule>>();
  const dropped = new Set(droppedNames(state));
  for (const bucket of new Set([
    ...state.buckets.keys(),
    ...dropped,
    ...(state.drops ?? []).map((drop) => drop.bucket),
  ])) {
    const { type = null, quotaBytes = null, historyMs = null, unique } = state.buckets.get(bucket) ?? {};
    const closed = dropOf(state, bucket) ? "dropping" : dropped.has(bucket) ? "dropped" : null;
    if (type === null && quotaBytes === null && historyMs === null && closed === null && !unique) continue;
    const home = homeOf(state, bucket)?.home ?? EVERYWHERE_NAME;
    homes.set(home, (homes.get(home) ?? new Map()).set(bucket, { type, quotaBytes, historyMs, unique, closed }));
  }
  return homes;
}

/** False if both states certainly have the same rules. */
function mayDiffer(a: ControlState | null, b: ControlState): boolean {
  if (a?.bucketKeys !== b.bucketKeys) return true;
  return a.buckets !== b.buckets || a.drops !== b.drops || a.sharding?.mapVersion !== b.sharding?.mapVersion;
}
