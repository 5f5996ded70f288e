import type { PartitionStatus } from "../../replica/api.ts";

/** What a health check tells an operator to do about the damaged leaves of these partitions. */
export function repairAdvice(partitions: readonly PartitionStatus[]): string {
  return partitions.some(({ isBeyondHealing }) => isBeyondHealing)
    ? "no node can heal them, so copies, backups and moves wait for you: see `starling repair --accept --dry-run` at this node"
    : "POST /cluster/repair";
}
