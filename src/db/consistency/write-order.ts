import { isSummary, type PartitionSeen } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { isRouted, type LocalShard, partitionOfKey } from "../local-shard.ts";
import { SHARD_PARTITIONS } from "../tokens/vector-codec.ts";
import { mustHaveSeen, sessionOf } from "./session.ts";

// Monotonic writes: a write waits a moment until its replica has what its session has seen.

/** How long a write waits for its session. Longer: writes keep their order through longer delays, but are slower in a network partition. */
export const WRITE_ORDER_MS = 250;

/** The same at a node that has just started, whose links may not be up yet. */
export const WRITE_ORDER_AT_START_MS = 1_000;

/** Best-effort monotonic writes. A client that routes or fails over may send two writes of one key to two nodes, and the second write
 *  replaces only the values that its node has. Null if there is nothing to wait for. After the timeout the write proceeds, unless it
 *  needs its session: then this rejects with 504 `session-not-met`. Rejects with 503 `overloaded` if too many requests wait. */
export function followSession(
  local: LocalShard,
  context: Context,
  seen: readonly PartitionSeen[],
  keys: readonly RowKey[],
): Promise<unknown> | null {
  if (local.replica.owners.others.length === 0 || !seen.some(({ partition }) => partition < SHARD_PARTITIONS))
    return null;
  const written = new Set(keys.map((key) => partitionOfKey(local, key)));
  const wanted = seen.filter((part) => written.has(part.partition) || isSummary(part));
  return wanted.length === 0 ? null : waitInOrder(local, context, wanted);
}

/** The same for a write that may touch any key of the shard. */
export function followSessionInShard(local: LocalShard, context: Context): Promise<unknown> | null {
  return context.session === undefined ? null : waitInOrder(local, context, sessionOf(local, context));
}

/** During a network partition, writes keep their local latency. Only routed writes wait, because their clients often change nodes. */
function waitInOrder(local: LocalShard, context: Context, wanted: readonly PartitionSeen[]): Promise<unknown> | null {
  if (context.needsSession) return mustHaveSeen(local, wanted, context.timeoutMs);
  const connectivity = local.replica.connectivity();
  // Vector summaries are checked all the same, because only a summary that is met here can be replaced in the response.
  if (connectivity === "partial" && !isRouted(local))
    return wanted.some(isSummary) ? local.replica.waitFor(wanted, 0) : null;
  return local.replica.waitFor(wanted, connectivity === "catching-up" ? WRITE_ORDER_AT_START_MS : WRITE_ORDER_MS);
}
