import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { AMPLE_MEMORY_BYTES } from "../../../../kernel/memory-sizes.ts";

// Container-aware counting of cores, for the default of `client.threads`.

/** Where a container sees its own control group. */
const CGROUP = "/sys/fs/cgroup";
/** The main thread and SQLite's threads keep this many cores busy. A further thread would only add its messages to their work. */
const BUSY_CORES = 2;

/** One thread if this process may use more than two cores and has ample memory, else none. The thread's heap and its buffers for each
 *  connection are in no part of the node's account. */
export function defaultThreads(
  memoryBytes: number,
  cores: number = availableParallelism(),
  cgroup: string = CGROUP,
): number {
  return memoryBytes >= AMPLE_MEMORY_BYTES && Math.min(cores, quotaCores(cgroup)) > BUSY_CORES ? 1 : 0;
}

/** The CPU quota in cores. `availableParallelism` may ignore a quota below one core. Infinite if there is none. */
function quotaCores(cgroup: string): number {
  const read = (name: string): string => {
    try {
      return readFileSync(`${cgroup}/${name}`, "utf8").trim();
    } catch {
      return ""; // not Linux, or the other version of control groups
    }
  };
  // Without a quota, version 2 says "max" and version 1 says -1.
  const text = read("cpu.max") || `${read("cpu/cpu.cfs_quota_us")} ${read("cpu/cpu.cfs_period_us")}`;
  const [quotaUs = 0, periodUs = 0] = text.split(" ").map(Number);
  return quotaUs > 0 && periodUs > 0 ? quotaUs / periodUs : Number.POSITIVE_INFINITY;
}
