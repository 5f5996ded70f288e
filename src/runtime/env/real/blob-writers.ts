import { once } from "node:events";
import { extname } from "node:path";
import { Worker } from "node:worker_threads";
import type { Semaphore } from "../../../storage/mutex.ts";
import type { BlobWrite, BlobWritten } from "./blob-files.worker.ts";

// The pool of threads that write the blobs of this process. A thread starts when it is needed, and ends when it is idle.

// The worker is next to this file, both in the compiled output and in the package (bin/program.mjs).
const WORKER = new URL(`./blob-files.worker${extname(import.meta.url)}`, import.meta.url);
const IDLE_MS = 60_000;

interface Writer {
  readonly worker: Worker;
  /** Shared with the thread, so that a write makes no garbage there. */
  memory: Uint8Array;
  timer?: NodeJS.Timeout;
}

const idle: Writer[] = [];

/** Resolves when the file is durable, with the size of the file that it has replaced.
 *  @param slots limits the number of threads */
export function writeBlob(slots: Semaphore, job: BlobWrite): Promise<number> {
  return slots.run(async () => {
    const writer: Writer = idle.pop() ?? { worker: new Worker(WORKER, { execArgv: [] }), memory: new Uint8Array() };
    const { length } = job.bytes;
    clearTimeout(writer.timer);
    if (writer.memory.length < length) writer.memory = new Uint8Array(new SharedArrayBuffer(2 * length));
    writer.memory.set(job.bytes);
    writer.worker.postMessage({ ...job, bytes: writer.memory.subarray(0, length) });
    writer.worker.ref();
    // If the thread fails, this rejects, and the next write starts another one.
    const [written] = (await once(writer.worker, "message")) as [BlobWritten];
    markIdle(writer);
    if ("failure" in written) throw new Error(written.failure);
    return written.replacedBytes;
  });
}

function markIdle(writer: Writer): void {
  const end = (): void => {
    idle.splice(idle.indexOf(writer), 1);
    void writer.worker.terminate();
  };
  writer.worker.unref();
  writer.timer = setTimeout(end, IDLE_MS).unref();
  idle.push(writer);
}
