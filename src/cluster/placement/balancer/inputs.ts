import { type Holders, nodesOf } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import type { NodeReport, ShardReport } from "../load/reports.ts";

// The planner's inputs, as plain data so that it stays pure: the committed state, and the nodes' reports and liveness.

/** Below this share of free disk, a node gets no more shards. */
export const TAKES_ABOVE = 0.15;
/** Below this share of free disk, shards move away if another node has space. */
export const SHEDS_BELOW = 0.08;
/** A node that is down for longer than this is not just restarting, so no transfer waits for it any more. */
const RESTART_MS_MAX = 5 * 60_000;

export type ReportedShard = Pick<ShardReport, "bytes" | "reads" | "writes" | "isReady" | "syncedAmong" | "waits">;

export interface ReportedNode extends Pick<NodeReport, "freeBytes" | "totalBytes" | "utilization"> {
  readonly shards: ReadonlyMap<number, ReportedShard>;
}

/** The last report of each node. */
export interface NodeReports {
  of(node: string): ReportedNode | undefined;
}

export interface Presence {
  /** For how long gossip or the node's reports have been missing. 0: both arrive, and the node counts as *living*. */
  readonly absentMs: number;
  /** For how long both have certainly been missing. */
  readonly silentMs: number;
}

export interface PlannerInputs {
  readonly state: ControlState;
  readonly reports: NodeReports;
  readonly presenceOf: (node: string) => Presence;
  readonly giveUpAfterMs: number;
  readonly wallMs: number;
}

export const PRESENT: Presence = { absentMs: 0, silentMs: 0 };

/** The inputs for a cluster in which all nodes are alive. */
export function withAllPresent(state: ControlState, reports: NodeReports): PlannerInputs {
  return { state, reports, presenceOf: () => PRESENT, giveUpAfterMs: Number.POSITIVE_INFINITY, wallMs: 0 };
}

export function isLiving({ presenceOf }: PlannerInputs, node: string): boolean {
  return presenceOf(node).absentMs === 0;
}

export function isAway({ presenceOf, giveUpAfterMs }: PlannerInputs, node: string): boolean {
  return presenceOf(node).absentMs >= Math.min(RESTART_MS_MAX, giveUpAfterMs);
}

/** A member in maintenance is never lost, because its downtime was announced. */
export function isLost({ state, presenceOf, giveUpAfterMs }: PlannerInputs, node: string): boolean {
  return presenceOf(node).silentMs >= giveUpAfterMs && state.members.get(node)?.state !== "maintenance";
}

/** The size of the shard's largest replica; null if no node has reported a size. */
export function bytesOf(reports: NodeReports, shard: number, holders: Holders): number | null {
  const sizes = nodesOf(holders).flatMap((node) => reports.of(node)?.shards.get(shard)?.bytes ?? []);
  return sizes.length === 0 ? null : Math.max(...sizes);
}
