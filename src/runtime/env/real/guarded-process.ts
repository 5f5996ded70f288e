import { openSync, readSync } from "node:fs";
import { getHeapStatistics } from "node:v8";
import { AMPLE_MEMORY_BYTES, MEMORY_BYTES_MIN } from "../../../kernel/memory-sizes.ts";
import { processStatusFile } from "../../../platform.ts";
import type { Env } from "../env.ts";
import { MemoryGuard } from "../memory-guard.ts";
import { collectAll, freeMemoryWhileCollecting, scavenge } from "./collector.ts";
import { setHeapGrowth } from "./heap-growth.ts";

/** Work that holds one claim, such as a backup, can leave about 8 MiB of garbage in this time. */
const CHECK_MS = 40;

/** Starts the memory guard of this process, unless its memory is ample. The process must run no other node. */
export function guardProcess({ memory, account, timers }: Pick<Env, "memory" | "account" | "timers">): void {
  if (!memory || memory.limitBytes >= AMPLE_MEMORY_BYTES) return;
  const limitBytes = Math.max(MEMORY_BYTES_MIN, memory.limitBytes);
  const statusFile = processStatusFile();
  const usedBytes = statusFile === null ? process.memoryUsage.rss : anonymousBytesReader(statusFile);
  const bufferBytes = (): number => getHeapStatistics().external_memory;
  freeMemoryWhileCollecting();
  const guard = new MemoryGuard(
    { limitBytes, usedBytes, bufferBytes, scavenge, collect: collectAll, setHeapGrowth },
    account,
    timers,
  );
  setInterval(() => guard.check(), CHECK_MS).unref();
}

/** Linux can drop the pages of mapped files, such as the program, so they don't count. */
function anonymousBytesReader(statusFile: string): () => number {
  const file = openSync(statusFile, "r");
  const buffer = Buffer.alloc(4_096);
  return () => {
    const status = buffer.toString("latin1", 0, readSync(file, buffer, 0, buffer.length, 0));
    return 1_024 * Number(/^RssAnon:\s*(\d+)/m.exec(status)?.[1] ?? 0);
  };
}
