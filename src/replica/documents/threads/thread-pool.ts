import type { Env } from "../../../runtime/env/env.ts";
import type { Engine, EngineName, OpenDocument } from "../engine.ts";
import { type Engines, engineOf } from "../engines.ts";
import { withOffload } from "../offload.ts";
import type { EngineMethod } from "./engines.worker.ts";
import { Thread, type ThreadLimits } from "./thread.ts";

// A pool of worker threads that isolates the document engines from the node's memory and event loop.

const LIMITS: ThreadLimits = { callMs: 30_000, callBytes: 1.5 * 2 ** 30 };
/** Documents that have a thread of their own because one of their calls had ended a thread. A thread takes 40 MB. */
const ALONE_MAX = 4;
/** Stands for work that belongs to no open document: looks, merges, compaction. */
const NOBODY = "";

/** Runs the libraries in threads: Automerge always, because its memory never shrinks, and Yjs for large work. If a thread is
 *  ended, the documents that are open in it are lost, and their editors connect again. The document that caused it gets a thread
 *  of its own from then on. */
export class EngineThreadPool implements Engines {
  readonly #limits: ThreadLimits;
  readonly #env: Pick<Env, "clock" | "timers" | "log">;
  readonly #threads = new Map<string, Thread>();
  readonly #alone = new Set<string>();
  #lastDoc = 0;

  constructor(env: Pick<Env, "clock" | "timers" | "log">, limits: ThreadLimits = LIMITS) {
    this.#env = env;
    this.#limits = limits;
  }

  async engineOf(name: EngineName): Promise<Engine> {
    const away = this.#engine(name);
    return name === "yjs" ? withOffload(await engineOf(name), away) : away;
  }

  #threadOf(key: string): Thread {
    const place = key === NOBODY ? "looks" : this.#alone.has(key) ? `alone ${key}` : "open";
    const running = this.#threads.get(place);
    if (running && !running.hasEnded) return running;
    const thread = new Thread(this.#env, this.#limits, (culprit) => this.#suspect(culprit));
    this.#threads.set(place, thread);
    return thread;
  }

  #suspect(key: string): void {
    this.#env.log.warn("documents.engine-ended", { document: key === NOBODY ? "one that was looked at" : key });
    if (key === NOBODY) return;
    this.#alone.add(key);
    const [oldest] = this.#alone;
    if (this.#alone.size <= ALONE_MAX || oldest === undefined) return;
    this.#alone.delete(oldest);
    this.#threads.get(`alone ${oldest}`)?.end();
    this.#threads.delete(`alone ${oldest}`);
  }

  stop(): void {
    for (const thread of this.#threads.values()) thread.end();
  }

  #engine(name: EngineName): Engine {
    const ask = <T>(job: Parameters<Thread["ask"]>[1]): Promise<T> =>
      this.#threadOf(NOBODY).ask(NOBODY, job) as Promise<T>;
    return {
      name,
      open: async (updates, key = NOBODY) => {
        const thread = this.#threadOf(key);
        const doc = ++this.#lastDoc;
        await thread.ask(key, { do: "open", engine: name, doc, updates });
        return new FarDocument(thread, key, doc);
      },
      merge: (updates) => ask({ do: "fold", how: "merge", engine: name, updates }),
      compact: (updates) => ask({ do: "fold", how: "compact", engine: name, updates }),
      undo: (edits) => ask({ do: "undo", engine: name, edits }),
    };
  }
}

class FarDocument implements OpenDocument {
  readonly #thread: Thread;
  readonly #key: string;
  readonly #doc: number;
  #stopListening: () => void = () => {};

  constructor(thread: Thread, key: string, doc: number) {
    this.#thread = thread;
    this.#key = key;
    this.#doc = doc;
  }

  #ask<T>(what: EngineMethod, ...args: readonly unknown[]): Promise<T> {
    return this.#thread.ask(this.#key, { do: "ask", doc: this.#doc, what, args }) as Promise<T>;
  }

  onLost(call: (reason: string) => void): void {
    this.#stopListening = this.#thread.onEnd(call);
  }

  apply(update: Uint8Array): Promise<Uint8Array | null> {
    return this.#ask("apply", update);
  }

  has(update: Uint8Array): Promise<boolean> {
    return this.#ask("has", update);
  }

  encode(summary?: Uint8Array): Promise<Uint8Array | null> {
    return this.#ask("encode", summary);
  }

  summary(): Promise<Uint8Array> {
    return this.#ask("summary");
  }

  json(): Promise<unknown> {
    return this.#ask("json");
  }

  text(field?: string): Promise<string> {
    return this.#ask("text", field);
  }

  follow(peer: string, message: Uint8Array): Promise<boolean> {
    return this.#ask("follow", peer, message);
  }

  receive(peer: string, message: Uint8Array): Promise<Uint8Array | null> {
    return this.#ask("receive", peer, message);
  }

  next(peer: string): Promise<Uint8Array | null> {
    return this.#ask("next", peer);
  }

  forget(peer: string): Promise<void> {
    return this.#ask("forget", peer);
  }

  rewrite(text: string, { field }: { readonly field?: string | undefined }): Promise<Uint8Array | null> {
    const job = { do: "rewrite", doc: this.#doc, text, field } as const;
    return this.#thread.ask(this.#key, job) as Promise<Uint8Array | null>;
  }

  close(): void {
    this.#stopListening();
    if (!this.#thread.hasEnded) this.#thread.ask(this.#key, { do: "close", doc: this.#doc }).catch(() => {}); // its documents ended, too
  }
}
