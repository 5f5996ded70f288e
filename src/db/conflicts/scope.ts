import { allShards, EVERYWHERE, type Shard, shardsOfBucket } from "../../cluster/placement/shard-map.ts";
import { ProblemError } from "../../core/kernel/problem-error.ts";
import { isInside } from "../../core/metadata/homes.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import type { View } from "../values/json.ts";
import { Unavailable } from "../../replica/api.ts";
import type { Addressed } from "../../api/http/homes/carried.ts";
import { jsonFrom } from "../../api/http/homes/json-calls.ts";
import type { ShardCalls } from "../../api/http/homes/shard-calls.ts";

/** The replicas in which a call looks for conflicts. */
export interface Scope {
  readonly shards: readonly Shard[];
  /** True if the call names a bucket: then each shard must answer. Otherwise a cut must not hide the conflicts that can be reached. */
  readonly isWhole: boolean;
  /** Homes whose conflicts only nodes in their regions show. */
  readonly elsewhere: readonly string[];
}

export function scopeOf({ api }: ShardCalls, state: ControlState, bucket: string | undefined): Scope {
  if (bucket !== undefined) return { shards: shardsOfBucket(state, bucket), isWhole: true, elsewhere: [] };
  const closed = [...state.homes.values()].filter(
    (home) => home.outside === "refuse" && !isInside(home, api.replica.region),
  );
  const elsewhere = closed.map(({ home }) => home).sort();
  return {
    shards: [EVERYWHERE, ...allShards(state).filter(({ home }) => !elsewhere.includes(home))],
    isWhole: false,
    elsewhere,
  };
}

/** The members of an answer that say what it lacks. */
export function lackingView({ elsewhere }: Scope, missing: ReadonlySet<string>): Record<string, View | undefined> {
  return {
    missing: missing.size > 0 ? [...missing].sort() : undefined,
    elsewhere: elsewhere.length > 0 ? elsewhere : undefined,
  };
}

/** True for the errors of a replica that can't answer now. */
export function isAway(error: unknown): boolean {
  return error instanceof Unavailable || (error instanceof ProblemError && (error.status ?? 0) >= 503);
}

/** Asks these replicas at once. Those that can't answer are added to `missing`, unless the scope needs all. */
export async function askAll<T>(
  calls: ShardCalls,
  { shards, isWhole }: Pick<Scope, "shards" | "isWhole">,
  asked: Addressed,
  missing: Set<string>,
): Promise<{ readonly shard: Shard; readonly said: T }[]> {
  const answers = shards.map(async (shard) => {
    try {
      return [{ shard, said: await jsonFrom<T>(calls, shard, asked) }];
    } catch (error) {
      if (isWhole || !isAway(error)) throw error;
      missing.add(shard.name);
      return [];
    }
  });
  return (await Promise.all(answers)).flat();
}
