import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

// Starts V8's garbage collector in the calling thread. Node.js has no stable API for that, so this file sets V8's flags.

type Collect = (options: { readonly type: "minor" | "major" }) => void;
let collector: Collect | undefined;

function collect(type: "minor" | "major"): void {
  if (!collector) {
    setFlagsFromString("--expose-gc");
    collector = runInNewContext("globalThis.gc ?? (() => {})") as Collect;
  }
  collector({ type });
}

/** Collects the young generation, which takes a few milliseconds at most. */
export function scavenge(): void {
  collect("minor");
}

/** The pages that a collection frees are worth a second one from this size on. */
const POOLED_BYTES_MAX = 8 * 2 ** 20;

/** Collects and compacts the whole heap, and returns its free pages to the system. That blocks for about a millisecond for each MB that is in use. */
export function collectAll(): void {
  const heapBytes = (): number => getHeapStatistics().total_physical_size;
  const before = heapBytes();
  withFlags(["optimize-for-size"], () => collect("major"));
  if (before - heapBytes() > POOLED_BYTES_MAX) collect("major");
}

/** V8 otherwise frees dead buffers in a background thread, which may fall far behind on a busy machine. And it keeps the heap's freed
 *  pages in a pool for many seconds, where buffers can't use them. Without that delay, each full collection begins by emptying the pool. */
export function freeMemoryWhileCollecting(): void {
  setFlagsFromString("--no-concurrent-array-buffer-sweeping");
  setFlagsFromString("--memory-pool-timeout=0");
}

/** After each scavenge, V8 decides whether to start marking the whole heap. The first flag makes it start. The second
 *  makes that collection compact the heap, shrink the young generation and return free pages to the system. */
const SHRINK_FLAGS = ["stress-incremental-marking", "optimize-for-size"];

/** Starts a collection that shrinks the heap, and returns before it ends. V8 marks in small steps and in background
 *  threads. A full `gc()` would block for all of that work, and would keep most free pages. */
export function startShrinking(): void {
  withFlags(SHRINK_FLAGS, scavenge);
}

function withFlags(wanted: readonly string[], run: () => void): void {
  const given = process.execArgv.map((flag) => flag.replaceAll("_", "-"));
  const flags = wanted.filter((flag) => !given.includes(`--${flag}`));
  for (const flag of flags) setFlagsFromString(`--${flag}`);
  run();
  for (const flag of flags) setFlagsFromString(`--no-${flag}`);
}
