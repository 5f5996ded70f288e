import { extname } from "node:path";
import { Worker } from "node:worker_threads";
import { InputError, InternalError } from "../../../kernel/assert.ts";
import type { Env, Timer } from "../../../runtime/env/env.ts";
import { Unavailable } from "../../api.ts";
import type { EngineReply, Job } from "./engines.worker.ts";

// One worker thread with a watchdog, because a document can make an engine hang or use up memory.

// The worker is next to this file in all three layouts: source, compiled, and packaged (bin/program.mjs).
const WORKER = new URL(`./engines.worker${extname(import.meta.url)}`, import.meta.url);
const WATCHDOG_MS = 250;

export interface ThreadLimits {
  /** How long one call may take. */
  readonly callMs: number;
  /** How much the process may grow during one call. */
  readonly callBytes: number;
}

export type CallResult = Pick<Extract<EngineReply, { ok: true }>, "value" | "heapBytes">;

interface Call {
  readonly key: string;
  /** The call's name, for the error message if the thread must be terminated. */
  readonly what: string;
  resolve(result: CallResult): void;
  reject(error: Error): void;
}

/** A thread that runs calls one at a time. The thread is terminated if a call takes too much time or memory. */
export class Thread {
  readonly #worker = new Worker(WORKER);
  readonly #limits: ThreadLimits;
  readonly #calls = new Map<number, Call>();
  readonly #listeners = new Set<(reason: string) => void>();
  readonly #onCulprit: (key: string) => void;
  readonly #env: Pick<Env, "clock" | "timers">;
  #lastId = 0;
  #timer: Timer | null = null;
  /** When the oldest call began, and the process size at or shortly before that time. Measuring the size costs more
   *  than many calls. */
  #began = { ms: 0, bytes: 0 };
  #measuredMs = Number.NEGATIVE_INFINITY;
  #ended: string | null = null;

  /** @param onCulprit gets the key of the document whose call ended the thread */
  constructor(env: Pick<Env, "clock" | "timers">, limits: ThreadLimits, onCulprit: (key: string) => void) {
    this.#env = env;
    this.#limits = limits;
    this.#onCulprit = onCulprit;
    this.#worker.unref();
    this.#worker.on("message", (reply: EngineReply) => this.#onReply(reply));
    this.#worker.on("error", (error) => this.#abort(error instanceof Error ? error.message : String(error)));
    this.#worker.on("exit", () => this.#abort("its thread has ended"));
  }

  get hasEnded(): boolean {
    return this.#ended !== null;
  }

  /** Calls `listener` with the reason if the thread ends and its documents are lost. Returns the function that removes
   *  the listener. */
  onEnd(listener: (reason: string) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Makes a call. Rejects with the engine's InputError; with `too-heavy` if this call ended the thread; with
   *  Unavailable if another call did.
   *  @param key the document to which the call belongs */
  call(key: string, job: Job): Promise<CallResult> {
    if (this.#ended !== null) return Promise.reject(lost());
    const what = job.do === "ask" ? job.what : job.do;
    if (this.#calls.size === 0) this.#begin();
    const id = ++this.#lastId;
    const result = new Promise<CallResult>((resolve, reject) => this.#calls.set(id, { key, what, resolve, reject }));
    this.#worker.postMessage({ id, job });
    this.#timer ??= this.#env.timers.after(WATCHDOG_MS, () => this.#checkLimits());
    return result;
  }

  #begin(): void {
    const ms = this.#env.clock.monotonicMs();
    const isFresh = ms - this.#measuredMs < WATCHDOG_MS;
    this.#began = { ms, bytes: isFresh ? this.#began.bytes : process.memoryUsage.rss() };
    if (!isFresh) this.#measuredMs = ms;
  }

  #onReply(reply: EngineReply): void {
    const call = this.#calls.get(reply.id);
    this.#calls.delete(reply.id);
    if (this.#calls.size > 0) this.#begin();
    if (reply.ok) call?.resolve(reply);
    else if (reply.slug !== null) call?.reject(new InputError(reply.slug, reply.message));
    else call?.reject(new InternalError(reply.message));
  }

  #checkLimits(): void {
    this.#timer = null;
    if (this.#calls.size === 0) return;
    const ms = this.#env.clock.monotonicMs() - this.#began.ms;
    const bytes = process.memoryUsage.rss() - this.#began.bytes;
    if (ms > this.#limits.callMs) this.#abort(`it took longer than ${this.#limits.callMs / 1_000} s`);
    else if (bytes > this.#limits.callBytes) this.#abort(`it took more than ${this.#limits.callBytes / 2 ** 20} MiB`);
    else this.#timer = this.#env.timers.after(WATCHDOG_MS, () => this.#checkLimits());
  }

  #abort(reason: string): void {
    if (this.#ended !== null) return;
    this.#ended = reason;
    this.#timer?.cancel();
    void this.#worker.terminate();
    const [culprit, ...others] = this.#calls.values();
    this.#calls.clear();
    // Listeners have documents in this thread. Notify them first, because each is notified only once.
    for (const listener of this.#listeners) listener(lost().message);
    if (culprit) this.#onCulprit(culprit.key);
    culprit?.reject(
      new InputError(
        "too-heavy",
        `refused, because the document library had to be stopped (${culprit.what}): ${reason}`,
      ),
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
