import { allShards, EVERYWHERE, type Shard, shardsOfBucket } from "../../cluster/placement/shard-map.ts";
import { nameOfHome } from "../../core/metadata/generations.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { problemOf } from "../problems.ts";
import { NoMemory } from "../request-budget.ts";
import { homesLeftOut } from "../router/fan-out.ts";
import type { Router } from "../router/router.ts";
import { shardNameOf } from "../tokens/conflict-ids.ts";
import type { View } from "../values/json.ts";

// Scatter-gather with partial results: selects the replicas that a call searches for conflicts, and reports those that didn't respond.

/** The replicas in which a call looks for conflicts. */
export interface Scope {
  readonly shards: readonly Shard[];
  /** True if the call names a bucket, so each shard must respond. Otherwise a network partition must not hide the reachable conflicts. */
  readonly needsAll: boolean;
  /** Homes whose conflicts can be read only at nodes in their regions. */
  readonly elsewhere: readonly string[];
}

export function scopeOf(router: Router, bucket: string | undefined): Scope {
  const { state } = router.everywhere.plane;
  if (!state?.homes.size) return { shards: [EVERYWHERE], needsAll: true, elsewhere: [] };
  if (bucket !== undefined) return { shards: shardsOfBucket(state, bucket), needsAll: true, elsewhere: [] };
  const elsewhere = homesLeftOut(router, state);
  return {
    shards: [EVERYWHERE, ...allShards(state).filter(({ home }) => !elsewhere.includes(nameOfHome(home)))],
    needsAll: false,
    elsewhere,
  };
}

/** True if the scope is only the data without a home. Nothing is merged then. */
export function isLocal({ shards, needsAll }: Scope): boolean {
  return needsAll && shards[0] === EVERYWHERE;
}

/** Throws `unknown`. */
export function shardOfConflict(router: Router, id: string): Shard {
  const { state } = router.everywhere.plane;
  const name = shardNameOf(id);
  if (name === null || !state?.homes.size) return EVERYWHERE;
  const shard = allShards(state).find((candidate) => candidate.name === name);
  if (!shard) throw new ProblemError("unknown", "this conflict's id names a shard that no home has");
  return shard;
}

/** The members of a response that name the shards and homes that it leaves out. */
export function omissionsView({ elsewhere }: Scope, missing: ReadonlySet<string>): Record<string, View | undefined> {
  return {
    missing: missing.size > 0 ? [...missing].sort() : undefined,
    elsewhere: elsewhere.length > 0 ? elsewhere : undefined,
  };
}

/** Calls these replicas in parallel. Unavailable replicas are added to `missing`, unless the scope needs all of them. */
export async function callAll<T>(
  { shards, needsAll }: Pick<Scope, "shards" | "needsAll">,
  missing: Set<string>,
  call: (shard: Shard) => Promise<T>,
): Promise<{ readonly shard: Shard; readonly said: T }[]> {
  const responses = shards.map(async (shard) => {
    try {
      return [{ shard, said: await call(shard) }];
    } catch (error) {
      if (needsAll || error instanceof NoMemory || (problemOf(error)?.problem.status ?? 0) < 503) throw error;
      missing.add(shard.name);
      return [];
    }
  });
  return (await Promise.all(responses)).flat();
}
