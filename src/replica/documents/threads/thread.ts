import { extname } from "node:path";
import { Worker } from "node:worker_threads";
import { InputError, InternalError } from "../../../core/kernel/assert.ts";
import type { Env, Timer } from "../../../runtime/env/env.ts";
import { Unavailable } from "../../api.ts";
import type { EngineReply, Job } from "./engines.worker.ts";

// One worker thread with a watchdog, because a document can make an engine hang or use up memory.

// The worker lies beside this file: as a source, compiled, and in the package (bin/bundle.mjs).
const WORKER = new URL(`./engines.worker${extname(import.meta.url)}`, import.meta.url);
const LOOK_MS = 250;

export interface ThreadLimits {
  /** How long one call may take. */
  readonly callMs: number;
  /** How much the process may grow during one call. */
  readonly callBytes: number;
}

interface Call {
  readonly key: string;
  /** The call's name, for the error message if the thread must be ended. */
  readonly what: string;
  resolve(value: unknown): void;
  reject(error: Error): void;
}

/** A thread that makes one call after another. If a call takes too long or too much memory, the thread is ended. */
export class Thread {
  readonly #worker = new Worker(WORKER);
  readonly #limits: ThreadLimits;
  readonly #calls = new Map<number, Call>();
  readonly #listeners = new Set<(reason: string) => void>();
  readonly #onCulprit: (key: string) => void;
  readonly #env: Pick<Env, "clock" | "timers">;
  #lastId = 0;
  #timer: Timer | null = null;
  /** When the oldest call began, and the size of the process then or shortly before: measuring costs more than many calls. */
  #began = { ms: 0, bytes: 0 };
  #measuredMs = Number.NEGATIVE_INFINITY;
  #ended: string | null = null;

  /** @param onCulprit gets the key of the document whose call ended the thread */
  constructor(env: Pick<Env, "clock" | "timers">, limits: ThreadLimits, onCulprit: (key: string) => void) {
    this.#env = env;
    this.#limits = limits;
    this.#onCulprit = onCulprit;
    this.#worker.unref();
    this.#worker.on("message", (answer: EngineReply) => this.#take(answer));
    this.#worker.on("error", (error) => this.#lose(error instanceof Error ? error.message : String(error)));
    this.#worker.on("exit", () => this.#lose("its thread has ended"));
  }

  get hasEnded(): boolean {
    return this.#ended !== null;
  }

  /** Calls `listener` with the reason if the thread ends and its documents are lost. Returns the function that removes the
   *  listener. */
  onEnd(listener: (reason: string) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Makes a call. Rejects with the engine's InputError; with `too-heavy` if this call ended the thread; with Unavailable if
   *  another call did.
   *  @param key the document to which the call belongs */
  ask(key: string, job: Job): Promise<unknown> {
    if (this.#ended !== null) return Promise.reject(lost());
    const what = job.do === "ask" ? job.what : job.do;
    if (this.#calls.size === 0) this.#begin();
    const id = ++this.#lastId;
    const answered = new Promise((resolve, reject) => this.#calls.set(id, { key, what, resolve, reject }));
    this.#worker.postMessage({ id, job });
    this.#timer ??= this.#env.timers.after(LOOK_MS, () => this.#look());
    return answered;
  }

  #begin(): void {
    const ms = this.#env.clock.monotonicMs();
    const isFresh = ms - this.#measuredMs < LOOK_MS;
    this.#began = { ms, bytes: isFresh ? this.#began.bytes : process.memoryUsage.rss() };
    if (!isFresh) this.#measuredMs = ms;
  }

  #take(answer: EngineReply): void {
    const call = this.#calls.get(answer.id);
    this.#calls.delete(answer.id);
    if (this.#calls.size > 0) this.#begin();
    if (answer.ok) call?.resolve(answer.value);
    else if (answer.slug !== null) call?.reject(new InputError(answer.slug, answer.message));
    else call?.reject(new InternalError(answer.message));
  }

  #look(): void {
    this.#timer = null;
    if (this.#calls.size === 0) return;
    const ms = this.#env.clock.monotonicMs() - this.#began.ms;
    const bytes = process.memoryUsage.rss() - this.#began.bytes;
    if (ms > this.#limits.callMs) this.#lose(`it took longer than ${this.#limits.callMs / 1_000} s`);
    else if (bytes > this.#limits.callBytes) this.#lose(`it took more than ${this.#limits.callBytes / 2 ** 20} MiB`);
    else this.#timer = this.#env.timers.after(LOOK_MS, () => this.#look());
  }

  #lose(reason: string): void {
    if (this.#ended !== null) return;
    this.#ended = reason;
    this.#timer?.cancel();
    void this.#worker.terminate();
    const [culprit, ...others] = this.#calls.values();
    this.#calls.clear();
    // Listeners have documents in this thread. They come first, because each is told only once.
    for (const listener of this.#listeners) listener(lost().message);
    if (culprit) this.#onCulprit(culprit.key);
    culprit?.reject(
      new InputError("too-heavy", `refused, for the library had to be ended (${culprit.what}): ${reason}`),
    );
    for (const call of others) call.reject(lost());
  }

  /** Ends the thread because nobody needs it any more. */
  end(): void {
    if (this.#ended !== null) return;
    this.#ended = "nobody needs it";
    this.#timer?.cancel();
    void this.#worker.terminate();
    for (const call of this.#calls.values()) call.reject(lost());
    this.#calls.clear();
    for (const listener of this.#listeners) listener(lost().message);
  }
}

function lost(): Unavailable {
  return new Unavailable("document-closed", "the library of this document had to be started anew: open it again");
}
