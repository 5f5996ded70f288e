import type { StockProblem } from "../../replica/api.ts";
import type { HttpDeps } from "../http/deps.ts";
import { type Finding, found, type MayRead, named, warning } from "./finding.ts";
import { replicasOf } from "./shards.ts";

// The health check for bounded counters with shares that nobody can sell, with several initial stocks, or beyond a bound.

/** Null unless this node knows of such a counter. */
export function stockFinding(deps: Pick<HttpDeps, "replica" | "placement">, mayRead: MayRead): Finding | null {
  const problems = replicasOf(deps).map((replica) => replica.stock.problems());
  const records = problems.flatMap((problem) => problem.records);
  if (records.length === 0) return null;
  const listOf = (some: readonly StockProblem[]): string => {
    const keys = some
      .filter(({ bucket }) => mayRead(bucket))
      .map(({ bucket, key }) => `${bucket}/${JSON.stringify(key)}`);
    const count = `${problems.some(({ hasMore }) => hasMore) ? "at least " : ""}${some.length} ${some.length === 1 ? "record" : "records"}`;
    return keys.length > 0 ? `${count} (${named(keys)})` : count;
  };
  const lost = records.filter(({ hasLostShares }) => hasLostShares);
  const twice = records.filter(({ isCreatedTwice }) => isCreatedTwice);
  const overdrawn = records.filter(({ isOverdrawn }) => isOverdrawn);
  const details: string[] = [];
  if (lost.length > 0)
    details.push(
      `nobody can sell some shares of the bounded counters in ${listOf(lost)}, because a disk or a node was lost: see \`starling stock reclaim --dry-run\``,
    );
  if (twice.length > 0)
    details.push(
      `bounded counters were created twice, and their stocks add up, in ${listOf(twice)}: count the stock, delete the counter and create it again`,
    );
  if (overdrawn.length > 0)
    details.push(
      `nodes that didn't have the bounds yet have overdrawn the bounded counters in ${listOf(overdrawn)}: \`starling explain\` shows by how much`,
    );
  // Only the heir of a lost share knows of it, and only a check that fails is reported to the other nodes.
  return lost.length > 0 ? found(false, details.join("; ")) : warning(details.join("; "));
}
