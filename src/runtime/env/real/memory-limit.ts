import { totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";
import { type Memory, type MemoryLimit, memorySizes } from "../../../kernel/memory-sizes.ts";

// Finds out how much memory this process may use.

/** The setting if there is one, else the smaller of the control group's limit and the machine's memory.
 *  @param cgroupBytes Node reads both versions of control groups. Without a limit it reports 0, undefined or a huge
 *  number, depending on its version and the system. */
export function memoryLimit(
  settingBytes: number | null = null,
  cgroupBytes: number | undefined = process.constrainedMemory(),
  machineBytes: number = totalmem(),
): MemoryLimit {
  if (settingBytes !== null) return { limitBytes: settingBytes, source: "setting" };
  if (cgroupBytes && cgroupBytes <= machineBytes) return { limitBytes: cgroupBytes, source: "cgroup" };
  return { limitBytes: machineBytes, source: "machine" };
}

/** @param settingBytes `limits.memory_bytes` */
export function realMemory(settingBytes?: number | null): Memory {
  const limit = memoryLimit(settingBytes);
  return { ...limit, sizes: memorySizes(limit.limitBytes, getHeapStatistics().heap_size_limit) };
}
