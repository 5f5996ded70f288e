import { constants, open, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { monitorEventLoopDelay, performance } from "node:perf_hooks";
import { Histogram } from "../../../core/kernel/histogram.ts";
import type { ProcessFigures } from "../env.ts";

// Resource statistics of this process, for load reports and metrics.

const LOOP_WINDOW_MS = 60_000;
/** Each look wakes the process. At every 10 ms, the looks take a third of an idle node's processor time. */
const LOOP_LOOK_MS = 20;
const SYNC_BYTES = 4_096;

/** Watches this process from now on. @param dataDir where durable writes are tried */
export function watchProcess(dataDir: string): () => Promise<ProcessFigures> {
  const loopDelayMs = watchLoop();
  const diskSyncSeconds = new Histogram();
  let isTrying = false;
  const trySync = async (): Promise<void> => {
    if (isTrying) return;
    isTrying = true;
    try {
      diskSyncSeconds.note(await syncSeconds(join(dataDir, "sync-probe")));
    } catch {
      // A full or failing disk shows in other figures. This one only says how long it takes where it works.
    } finally {
      isTrying = false;
    }
  };
  return async () => {
    // Nobody waits for it: a disk that hangs must not keep the node from saying so.
    void trySync();
    const { user, system } = process.cpuUsage();
    return {
      startedSeconds: performance.timeOrigin / 1_000,
      cpuSeconds: (user + system) / 1e6,
      memoryBytes: process.memoryUsage.rss(),
      openFiles: await openFiles(),
      openFilesMax: await openFilesMax(),
      loopDelayMs: loopDelayMs(),
      diskSyncSeconds,
    };
  };
}

export function loopBusyMs(): number {
  return performance.eventLoopUtilization().active;
}

async function syncSeconds(path: string): Promise<number> {
  // The same bytes each time, so that it needs no room after the first.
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

/** Only Linux tells. */
async function openFiles(): Promise<number | null> {
  const files = await readdir("/proc/self/fd").catch(() => null);
  return files && files.length - 1; // one is the folder itself
}

async function openFilesMax(): Promise<number | null> {
  const limits = await readFile("/proc/self/limits", "utf8").catch(() => "");
  const [, soft] = /^Max open files +(\d+)/m.exec(limits) ?? [];
  return soft === undefined ? null : Number(soft);
}

/** Measures how late the event loop was over the last minute or two. */
function watchLoop(): () => ProcessFigures["loopDelayMs"] {
  let last = monitorEventLoopDelay({ resolution: LOOP_LOOK_MS });
  let before = last;
  last.enable();
  setInterval(() => {
    last.disable();
    before = last;
    last = monitorEventLoopDelay({ resolution: LOOP_LOOK_MS });
    last.enable();
  }, LOOP_WINDOW_MS).unref();
  const ms = (nanoseconds: number): number => Math.max(0, nanoseconds / 1e6 - LOOP_LOOK_MS);
  return () => {
    // A window that has just begun knows too little.
    const shown = last.count > 100 ? last : before;
    return { p50: ms(shown.percentile(50)), p99: ms(shown.percentile(99)), max: ms(shown.max) };
  };
}
