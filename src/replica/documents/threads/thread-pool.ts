import { sizesOf } from "../../../kernel/memory-sizes.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { Engine, EngineName, OpenDocument } from "../engine.ts";
import { type Engines, engineOf } from "../engines.ts";
import { type LocalHeap, withOffload } from "../offload.ts";
import type { EngineMethod, Job } from "./engines.worker.ts";
import { Thread, type ThreadLimits } from "./thread.ts";

// A pool of worker threads that isolates the document engines from the node's memory and event loop.

export const CALL_MS = 30_000;
/** How many documents may have a dedicated thread, because one of their calls terminated a thread. A thread takes 40
 *  MB. */
const ISOLATED_MAX = 4;
/** The key for work that belongs to no open document: one-off reads, merges, compaction. */
const NO_DOCUMENT = "";

/** Runs the libraries in threads: Automerge always, because its memory never shrinks, and Yjs for large jobs. If a
 *  thread is terminated, its open documents are lost, and their editors reconnect. The document that caused the
 *  termination gets a dedicated thread. */
export class EngineThreadPool implements Engines {
  readonly #localHeap: LocalHeap;
  readonly #limits: ThreadLimits;
  readonly #env: Pick<Env, "clock" | "timers" | "log" | "memory">;
  readonly #threads = new Map<string, Thread>();
  readonly #isolated = new Set<string>();
  #lastDoc = 0;

  constructor(env: Pick<Env, "clock" | "timers" | "log" | "memory">, limits?: ThreadLimits) {
    this.#env = env;
    const { localDocumentsBytes, documentCallBytes } = sizesOf(env);
    this.#localHeap = { bytes: 0, bytesMax: localDocumentsBytes };
    this.#limits = limits ?? { callMs: CALL_MS, callBytes: documentCallBytes };
  }

  async engineOf(name: EngineName): Promise<Engine> {
    const threaded = this.#engine(name);
    return name === "yjs" ? withOffload(await engineOf(name), threaded, this.#localHeap) : threaded;
  }

  #threadOf(key: string): Thread {
    const threadName = key === NO_DOCUMENT ? "looks" : this.#isolated.has(key) ? `alone ${key}` : "open";
    const running = this.#threads.get(threadName);
    if (running && !running.hasEnded) return running;
    const thread = new Thread(this.#env, this.#limits, (culprit) => this.#isolate(culprit));
    this.#threads.set(threadName, thread);
    return thread;
  }

  #isolate(key: string): void {
    this.#env.log.warn("documents.engine-ended", { document: key === NO_DOCUMENT ? "one that was looked at" : key });
    if (key === NO_DOCUMENT) return;
    this.#isolated.add(key);
    const [oldest] = this.#isolated;
    if (this.#isolated.size <= ISOLATED_MAX || oldest === undefined) return;
    this.#isolated.delete(oldest);
    this.#threads.get(`alone ${oldest}`)?.end();
    this.#threads.delete(`alone ${oldest}`);
  }

  stop(): void {
    for (const thread of this.#threads.values()) thread.end();
  }

  #engine(name: EngineName): Engine {
    const call = async <T>(job: Job): Promise<T> =>
      (await this.#threadOf(NO_DOCUMENT).call(NO_DOCUMENT, job)).value as T;
    return {
      name,
      open: async (updates, key = NO_DOCUMENT) => {
        const thread = this.#threadOf(key);
        const doc = ++this.#lastDoc;
        const { heapBytes } = await thread.call(key, { do: "open", engine: name, doc, updates });
        return new RemoteDocument(thread, key, doc, heapBytes);
      },
      merge: (updates) => call({ do: "fold", how: "merge", engine: name, updates }),
      compact: (updates) => call({ do: "fold", how: "compact", engine: name, updates }),
      undo: (edits) => call({ do: "undo", engine: name, edits }),
    };
  }
}

class RemoteDocument implements OpenDocument {
  readonly #thread: Thread;
  readonly #key: string;
  readonly #doc: number;
  #heapBytes: number;
  #stopListening: () => void = () => {};

  constructor(thread: Thread, key: string, doc: number, heapBytes: number) {
    this.#heapBytes = heapBytes;
    this.#thread = thread;
    this.#key = key;
    this.#doc = doc;
  }

  #call<T>(what: EngineMethod, ...args: readonly unknown[]): Promise<T> {
    return this.#run({ do: "ask", doc: this.#doc, what, args });
  }

  async #run<T>(job: Job): Promise<T> {
    const { value, heapBytes } = await this.#thread.call(this.#key, job);
    this.#heapBytes = heapBytes;
    return value as T;
  }

  heapBytes(): number {
    return this.#heapBytes;
  }

  onLost(call: (reason: string) => void): void {
    this.#stopListening = this.#thread.onEnd(call);
  }

  apply(update: Uint8Array): Promise<Uint8Array | null> {
    return this.#call("apply", update);
  }

  has(update: Uint8Array): Promise<boolean> {
    return this.#call("has", update);
  }

  encode(summary?: Uint8Array): Promise<Uint8Array | null> {
    return this.#call("encode", summary);
  }

  summary(): Promise<Uint8Array> {
    return this.#call("summary");
  }

  json(): Promise<unknown> {
    return this.#call("json");
  }

  text(field?: string): Promise<string> {
    return this.#call("text", field);
  }

  follow(peer: string, message: Uint8Array): Promise<boolean> {
    return this.#call("follow", peer, message);
  }

  receive(peer: string, message: Uint8Array): Promise<Uint8Array | null> {
    return this.#call("receive", peer, message);
  }

  next(peer: string): Promise<Uint8Array | null> {
    return this.#call("next", peer);
  }

  forget(peer: string): Promise<void> {
    return this.#call("forget", peer);
  }

  rewrite(text: string, { field }: { readonly field?: string | undefined }): Promise<Uint8Array | null> {
    return this.#run({ do: "rewrite", doc: this.#doc, text, field });
  }

  close(): void {
    this.#stopListening();
    if (!this.#thread.hasEnded) this.#thread.call(this.#key, { do: "close", doc: this.#doc }).catch(() => {}); // its documents ended, too
  }
}
