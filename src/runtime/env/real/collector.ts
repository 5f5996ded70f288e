import { setFlagsFromString } from "node:v8";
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

/** Collects the whole heap. That blocks for about a millisecond for each MB that is in use. */
export function collectAll(): void {
  collect("major");
}

/** V8 otherwise frees dead buffers in a background thread, which may fall far behind on a busy machine. */
export function freeBuffersWhileCollecting(): void {
  setFlagsFromString("--no-concurrent-array-buffer-sweeping");
}

/** After each scavenge, V8 decides whether to start marking the whole heap. The first flag makes it start. The second
 *  makes that collection compact the heap, shrink the young generation and return free pages to the system. */
const SHRINK_FLAGS = ["stress-incremental-marking", "optimize-for-size"];

/** Starts a collection that shrinks the heap, and returns before it ends. V8 marks in small steps and in background
 *  threads. A full `gc()` would block for all of that work, and would keep most free pages. */
export function startShrinking(): void {
  const given = process.execArgv.map((flag) => flag.replaceAll("_", "-"));
  const flags = SHRINK_FLAGS.filter((flag) => !given.includes(`--${flag}`));
  for (const flag of flags) setFlagsFromString(`--${flag}`);
  scavenge();
  for (const flag of flags) setFlagsFromString(`--no-${flag}`);
}
