import { type ClientWrite, levelName } from "../../replica/api.ts";
import { createsStock } from "../../replica/escrow/new-stock.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { usualLevel } from "./levels.ts";

// A bounded counter that is created at a consistency level of a majority is never opened by its creator alone
// (crdt/escrow-opening.ts).

const OF_A_MAJORITY: ReadonlySet<string> = new Set(["quorum", "all"]);

/** Returns the write with what its consistency level means for the counters that it creates. */
export function withStockOpening(
  local: LocalShard,
  context: Pick<Context, "writeLevel">,
  write: ClientWrite,
): ClientWrite {
  if (!write.ops.some(createsStock)) return write;
  const level = levelName(context.writeLevel ?? usualLevel(local, "w", write.bucket));
  return OF_A_MAJORITY.has(level) ? { ...write, stockOpening: "by a majority" } : write;
}
