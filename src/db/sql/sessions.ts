import { ProblemError } from "../../kernel/problem-error.ts";
import type { PartitionSeen } from "../../replica/api.ts";
import { meetSession, SESSION_MS, sessionOf } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import { type LocalShard, livesHere } from "../local-shard.ts";
import { byShardNumber, renumbered, SHARD_PARTITIONS } from "../tokens/vector-codec.ts";
import type { Query, TimedSession } from "./api.ts";
import type { KeptTable } from "./backend.ts";
import { readStatement } from "./statement.ts";

// Read-your-writes for SQL. A table lags behind its replica, so a query waits in two steps:
//
//   1. The replica from which the table gets its rows reaches the session's vectors. In a home, that is one holder of each shard.
//   2. The table applies all changes of its records that this replica has committed by then.
//
// Neither step needs another replica, unless a write of the session has yet to arrive. A table is never compared with the session's
// vectors: they also count writes to other buckets, and they leave out writes that all owners have, which the table may still be missing.
// For the same reason, step 2 also applies to a shard that the session doesn't name.

/** The session that a query must see; undefined if it has none, or asks for `r=node`. Throws `bad-level`, `no-session` and `bad-session`,
 *  and `session-not-met` at a follower that can't catch up. */
export async function sessionOfQuery(
  local: LocalShard,
  context: Pick<Context, "session" | "readLevel" | "timeoutMs">,
  query: Query,
): Promise<TimedSession | undefined> {
  const { session, readLevel, timeoutMs = SESSION_MS } = context;
  if (readLevel !== undefined && readLevel !== "node" && readLevel !== "session")
    throw new ProblemError("bad-level", "a query takes only r=node or r=session: for newer rows, use maxStaleness");
  if (readLevel === "session" && session === undefined)
    throw new ProblemError("no-session", "r=session needs the Starling-Session header of an earlier response");
  if (readLevel === "node" || session === undefined) return undefined;
  const seen = sessionOf(local, context);
  // A follower may also be missing the writes that tokens leave out.
  for (const bucket of local.replica.followerSync ? bucketsOfQuery(local, query) : [])
    if (livesHere(local, bucket)) await meetSession(local, { session, readLevel: "session", timeoutMs }, { bucket });
  return { seen, timeoutMs };
}

/** The buckets of the tables whose names are words of the statement. */
export function bucketsOfQuery({ plane }: Pick<LocalShard, "plane">, { sql, params }: Query): string[] {
  const { words } = readStatement(sql, params);
  return [...new Set([...words].flatMap((word) => plane.state?.tables.get(word)?.declaration.bucket ?? []))];
}

/** The part of a session that concerns one shard, with the partition numbers that the shard's replicas use. */
export function seenInShard(seen: readonly PartitionSeen[], shard: number): readonly PartitionSeen[] {
  return renumbered(byShardNumber(seen).get(shard) ?? [], shard * SHARD_PARTITIONS);
}

/** The 504 for a table whose rows may be missing writes of the session. */
export function sessionIsLate({ table }: KeptTable, { timeoutMs }: TimedSession, why: string): ProblemError {
  return new ProblemError(
    "session-not-met",
    `after ${Math.round(timeoutMs)} ms table ${table} may still be missing writes of the session, because it ${why}: retry, wait longer (timeoutMs), or accept older rows with r=node`,
    { members: { missing: [] } },
  );
}
