import type { PartitionSeen, ReadResult } from "../../replica/api.ts";
import type { LocalShard } from "../local-shard.ts";
import { sessionText } from "./session.ts";
import { joinSeen } from "./tokens.ts";

// Session guarantees (Terry et al. 1994): each answer carries a token for all that the session has seen so far. If that is too long, as
// each run of each node adds to it, the token leaves out what every owner has, because nobody need wait for that.

/** The session after an operation on one replica. */
export interface SessionState {
  /** Null if it is too long for a token. */
  readonly session: string | null;
  /** True if the result depends on what the session had seen, so that no cache may give it to others. */
  readonly dependsOnSession: boolean;
}

export function sessionAfter(
  local: LocalShard,
  before: readonly PartitionSeen[],
  now: readonly PartitionSeen[],
): string | null {
  const isFirst = before.length === 0 && now.length === 1;
  const seen = isFirst ? now : joinSeen([...before, ...now]);
  return local.tokens.session(seen) ?? sessionText(local, local.replica.notEverywhere(seen));
}

/** The same after a read of one key. Most reads begin a session, and `tokens` remembers those. */
export function sessionAfterRead(
  local: LocalShard,
  before: readonly PartitionSeen[],
  { partition, sessionVector }: Pick<ReadResult, "partition" | "sessionVector">,
): string | null {
  const seen = { partition, vector: sessionVector };
  if (before.length > 0) return sessionAfter(local, before, [seen]);
  return local.tokens.firstSession(seen) ?? sessionText(local, local.replica.notEverywhere([seen]));
}
