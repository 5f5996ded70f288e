import { extname } from "node:path";
import { Worker } from "node:worker_threads";
import type { Job, WorkerReply } from "./node-sqlite.worker.ts";

// A process with one database file, for statements that may have to be ended. SQLite runs in a thread. So the main thread can always report
// how much memory SQLite uses, and can end the process when nobody needs it.

/** The memory that the statement uses. The process reports it again and again until the statement's answer. */
export interface MemoryReport {
  readonly heldBytes: number;
}

const WORKER = new URL(`./node-sqlite.worker${extname(import.meta.url)}`, import.meta.url);
const LOOK_MS = 20;

const worker = new Worker(WORKER);
const send = (answer: WorkerReply | MemoryReport): void => {
  process.send?.(answer);
};
const heldBytes = (): number => process.memoryUsage.rss();
let idleBytes = 0;
let looking: NodeJS.Timeout | undefined;

process.on("message", (job: Job) => {
  idleBytes ||= heldBytes();
  looking = setInterval(() => send({ heldBytes: Math.max(0, heldBytes() - idleBytes) }), LOOK_MS);
  worker.postMessage(job);
});
worker.on("message", (answer: WorkerReply) => {
  clearInterval(looking);
  send(answer);
});
// A thread that is in a statement would hold up every other way to end.
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
