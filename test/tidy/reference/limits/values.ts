import {
  AMPLE_MEMORY_BYTES,
  MEMORY_BYTES_MIN,
  type MemorySizes,
  memorySizes,
} from "../../../../src/kernel/memory-sizes.ts";
import { THRESHOLDS } from "../../../../src/replica/limits/disk-space.ts";
import { SETTINGS, type SettingName } from "../../../../src/runtime/config/settings.ts";
import { bytes, percent } from "./format.ts";

// The limits that are not constants: the defaults of settings, and what a node computes from its memory or disk.

/** The default of a setting that is a count, a size in bytes or a duration in milliseconds. */
export function defaultOf(name: SettingName): number {
  const { kind, fallback } = SETTINGS[name];
  const value = fallback === null ? null : kind.parse(fallback);
  if (typeof value !== "number") throw new Error(`the default of ${name} is not a number`);
  return value;
}

/** The sizes on a node whose memory restricts nothing. */
export const AMPLE: MemorySizes = memorySizes(AMPLE_MEMORY_BYTES, AMPLE_MEMORY_BYTES);
export const SMALLEST: MemorySizes = memorySizes(MEMORY_BYTES_MIN, MEMORY_BYTES_MIN);

/** The part of the heap that a budget gets on a small node, where no budget has reached its maximum. */
export function shareOfHeap(budget: Exclude<keyof MemorySizes, "semiSpaceBytes">): number {
  // Each share of this heap is a whole number of bytes. The memory limit leaves exactly this much for the heap.
  const heapBytes = 150 * 2 ** 20;
  return memorySizes(2 * (heapBytes + 32 * 2 ** 20), heapBytes)[budget] / heapBytes;
}

/** The two thresholds of a level of free disk space. */
export function freeSpace(level: (typeof THRESHOLDS)[number]["level"]): string {
  const threshold = THRESHOLDS.find((other) => other.level === level);
  if (!threshold) throw new Error(`the level ${level} has no threshold`);
  return `${percent(threshold.share)} or ${bytes(threshold.bytes)}`;
}
