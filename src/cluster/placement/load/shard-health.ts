import type { Holders, Home } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { type Shard, shardsOf } from "../shard-map.ts";
import type { NodeReport, ShardReport } from "./reports.ts";

// Pure: the health of each shard, from the table of holders and from their reports.

/** A node's recent report; undefined if there is none. */
export type ReportOf = (node: string) => NodeReport | undefined;

export interface ShardHealth extends Pick<ShardReport, "bytes" | "records" | "conflicts" | "reads" | "writes"> {
  readonly shard: Shard;
  readonly holders: Holders;
  /** The holders that have recently reported that they are ready. */
  readonly ready: readonly string[];
  /** How many holders the home asks for. */
  readonly wanted: number;
  /** True if all holders have reported the same digest; null if a holder has no recent report and the others agree. */
  readonly isSame: boolean | null;
}

export function shardHealthOf(state: ControlState, home: Readonly<Home>, reportOf: ReportOf): ShardHealth[] {
  const wanted = replicasWanted(state, home);
  return shardsOf(home).flatMap((shard) => {
    const holders = home.holders[shard.index];
    return holders ? [{ shard, holders, wanted, ...summarizeReports(shard, holders, reportOf) }] : [];
  });
}

export function allShardHealth(state: ControlState, reportOf: ReportOf): ShardHealth[] {
  return [...state.homes.values()].flatMap((home) => shardHealthOf(state, home, reportOf));
}

function replicasWanted({ members }: ControlState, { regions }: Readonly<Home>): number {
  const nodesIn = (region: string): number =>
    [...members.values()].filter(
      (member) => member.region === region && ["active", "maintenance"].includes(member.state),
    ).length;
  return regions.reduce((sum, { region, copies }) => sum + (copies === "all" ? nodesIn(region) : copies), 0);
}

function summarizeReports(
  shard: Shard,
  { holds }: Holders,
  reportOf: ReportOf,
): Omit<ShardHealth, "shard" | "holders" | "wanted"> {
  const reports = holds.flatMap((node) => {
    const report = reportOf(node)?.shards.get(shard.number);
    return report ? [{ node, ...report }] : [];
  });
  const most = (of: "bytes" | "records" | "conflicts"): number => Math.max(0, ...reports.map((report) => report[of]));
  const sum = (of: "reads" | "writes"): number => reports.reduce((all, report) => all + report[of], 0);
  const digests = new Set(reports.map(({ digest }) => digest));
  return {
    bytes: most("bytes"),
    records: most("records"),
    conflicts: most("conflicts"),
    reads: sum("reads"),
    writes: sum("writes"),
    ready: reports.filter(({ isReady }) => isReady).map(({ node }) => node),
    isSame: digests.size > 1 ? false : reports.length === holds.length && reports.length > 0 ? true : null,
  };
}
