import type { AtLevel } from "../../kernel/features.ts";

// A node applies its Raft log again at each start, and a new voter applies the log from its beginning. Each command must
// then have the effect that it had at the feature level of its time, or the nodes would get different states. These are
// the rules of the state machine that changed up to the base level.

/** The level of the first release. */
export const FIRST_LEVEL = 1;

const LEVEL_OF_RULE = {
  /** The state remembers the region of a member that has left. */
  formerMemberRegions: 2,
  /** Each role has a version and a history. */
  roleVersions: 3,
  /** There can be more than 512 tokens, 256 policies and 256 buckets with settings. */
  largeTables: 3,
  /** Counters fold their old counts. */
  folds: 5,
  /** A drop frees the place of an encrypted bucket. */
  droppedKeys: 5,
  /** There can be more than 32,767 shards over the life of a cluster. */
  longShardNumbers: 5,
  /** A shard remembers the holders that haven't handed over their last writes. */
  formerHolders: 6,
} as const;

/** True if the rule applied at the level of this state. */
export function hadRule({ featureLevel }: AtLevel, rule: keyof typeof LEVEL_OF_RULE): boolean {
  return featureLevel >= LEVEL_OF_RULE[rule];
}

/** Since when the counters of a restored cluster can have folded; undefined if they always could. A restore raises the
 *  level, as `finalize` does. */
export function foldsSinceRestore(
  backup: AtLevel & { readonly foldsSinceMs?: number },
  nowMs: number,
): number | undefined {
  return backup.foldsSinceMs ?? (hadRule(backup, "folds") ? undefined : Math.floor(nowMs));
}
