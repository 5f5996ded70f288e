import { constants, open, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { monitorEventLoopDelay, performance } from "node:perf_hooks";
import { Histogram } from "../../../kernel/histogram.ts";
import type { ProcessFigures } from "../env.ts";
import type { LogOutput } from "./log-output.ts";

// Resource statistics of this process, for load reports and metrics.

const LOOP_WINDOW_MS = 60_000;
/** Each sample wakes the process. Sampling every 10 ms would take a third of an idle node's CPU time. */
const LOOP_SAMPLE_MS = 20;
const SYNC_BYTES = 4_096;

/** Starts monitoring this process. @param dataDir where the latency of durable writes is probed */
export function watchProcess(dataDir: string, log: Pick<LogOutput, "droppedLines">): () => Promise<ProcessFigures> {
  const loopDelayMs = watchLoop();
  const diskSyncSeconds = new Histogram();
  let isProbing = false;
  const probeSync = async (): Promise<void> => {
    if (isProbing) return;
    isProbing = true;
    try {
      diskSyncSeconds.note(await syncSeconds(join(dataDir, "sync-probe")));
    } catch {
      // Other metrics show a full or failing disk. This metric only measures successful writes.
    } finally {
      isProbing = false;
    }
  };
  return async () => {
    // Not awaited: a disk that hangs must not keep the node from reporting it.
    void probeSync();
    const { user, system } = process.cpuUsage();
    return {
      startedSeconds: performance.timeOrigin / 1_000,
      cpuSeconds: (user + system) / 1e6,
      memoryBytes: process.memoryUsage.rss(),
      openFiles: await openFiles(),
      openFilesMax: await openFilesMax(),
      diskBytes: await diskBytes(),
      loopDelayMs: loopDelayMs(),
      diskSyncSeconds,
      droppedLogLines: log.droppedLines,
    };
  };
}

export function loopBusyMs(): number {
  return performance.eventLoopUtilization().active;
}

async function syncSeconds(path: string): Promise<number> {
  // Overwrites the same bytes each time, so that only the first probe needs disk space.
  const file = await open(path, constants.O_RDWR | constants.O_CREAT, 0o600);
  try {
    const startedMs = performance.now();
    await file.write(new Uint8Array(SYNC_BYTES), 0, SYNC_BYTES, 0);
    await file.datasync();
    return (performance.now() - startedMs) / 1_000;
  } finally {
    await file.close();
  }
}

/** Available only on Linux. */
async function openFiles(): Promise<number | null> {
  const files = await readdir("/proc/self/fd").catch(() => null);
  return files && files.length - 1; // one is the folder itself
}

async function openFilesMax(): Promise<number | null> {
  const limits = await readFile("/proc/self/limits", "utf8").catch(() => "");
  const [, soft] = /^Max open files +(\d+)/m.exec(limits) ?? [];
  return soft === undefined ? null : Number(soft);
}

/** Available only on Linux. Includes all threads, but neither sockets nor reads that the page cache served. */
async function diskBytes(): Promise<ProcessFigures["diskBytes"]> {
  const io = await readFile("/proc/self/io", "utf8").catch(() => "");
  const [read, written] = [/^read_bytes: (\d+)/m, /^write_bytes: (\d+)/m].map((line) => line.exec(io)?.[1]);
  return read && written ? { read: Number(read), written: Number(written) } : null;
}

/** Measures the event loop's delay over the last minute or two. */
function watchLoop(): () => ProcessFigures["loopDelayMs"] {
  let current = monitorEventLoopDelay({ resolution: LOOP_SAMPLE_MS });
  let previous = current;
  current.enable();
  setInterval(() => {
    current.disable();
    previous = current;
    current = monitorEventLoopDelay({ resolution: LOOP_SAMPLE_MS });
    current.enable();
  }, LOOP_WINDOW_MS).unref();
  const ms = (nanoseconds: number): number => Math.max(0, nanoseconds / 1e6 - LOOP_SAMPLE_MS);
  return () => {
    // A window that has just begun has too few samples.
    const histogram = current.count > 100 ? current : previous;
    return { p50: ms(histogram.percentile(50)), p99: ms(histogram.percentile(99)), max: ms(histogram.max) };
  };
}
