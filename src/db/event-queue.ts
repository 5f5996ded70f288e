import { utf8 } from "../kernel/bytes.ts";
import { Signal } from "../runtime/async/signal.ts";
import type { Env, Timer, Timers } from "../runtime/env/env.ts";
import type { MemoryClaim } from "../runtime/env/memory-account.ts";
import { toJson, type View } from "./values/json.ts";

// A bounded queue of server-sent events. Holders send other nodes the same text that clients get.

/** Streams of each kind that a node serves at once. A higher limit would allow more consoles; each stream costs a connection. */
export const MAX_STREAMS = 64;
/** Shorter than the idle times of proxies (60 s and more). */
export const HEARTBEAT_MS = 15_000;
/** Events that wait for a slow reader. Beyond this limit the oldest are dropped, and the stream says how many. */
export const MAX_QUEUED = 256;

export type Push = (name: string, view: View) => void;

export function eventText(name: string, view: View): string {
  return `event: ${name}\ndata: ${toJson(view)}\n\n`;
}

/** A stream of events (SSE) for one reader. */
export class EventQueue {
  readonly body: ReadableStream<Uint8Array>;
  readonly #timers: Timers;
  /** Counts the events that wait. */
  readonly #claim: MemoryClaim;
  readonly #subscribe: (push: Push) => readonly (() => void)[];
  readonly #queue: string[] = [];
  #dropped = 0;
  #isEnded = false;
  readonly #changed = new Signal();
  #stops: readonly (() => void)[] | null = null;
  #heartbeat: Timer | null = null;

  /** @param subscribe called when the reader begins to read; returns the functions that end the subscriptions */
  constructor(
    { account, timers }: Pick<Env, "account" | "timers">,
    subscribe: (push: Push) => readonly (() => void)[],
  ) {
    this.#timers = timers;
    this.#claim = account.claim("streams");
    this.#subscribe = subscribe;
    // Nothing is subscribed until somebody reads: a HEAD request, or a client that left at once, leaves no subscription behind.
    this.body = new ReadableStream<Uint8Array>(
      { pull: (controller) => this.#pull(controller), cancel: () => this.#cancel() },
      { highWaterMark: 0 },
    );
  }

  /** Ends the stream after the events that wait. */
  end(): void {
    this.#isEnded = true;
    this.#close();
  }

  async #pull(controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> {
    if (this.#stops === null) {
      this.#stops = this.#subscribe((name, view) => this.#enqueue(eventText(name, view)));
      this.#scheduleHeartbeat();
      if (this.#isEnded) this.#close();
    }
    while (this.#queue.length === 0 && this.#stops.length > 0) await this.#changed.wait();
    if (this.#queue.length === 0) return this.#isEnded ? controller.close() : undefined;
    if (this.#dropped > 0) this.#queue.unshift(eventText("dropped", { events: this.#dropped }));
    this.#dropped = 0;
    this.#claim.release();
    controller.enqueue(utf8(this.#queue.splice(0).join("")));
  }

  #scheduleHeartbeat(): void {
    this.#heartbeat = this.#timers.after(HEARTBEAT_MS, () => {
      if (this.#queue.length === 0) this.#enqueue(": still here\n\n");
      this.#scheduleHeartbeat();
    });
  }

  #enqueue(text: string): void {
    if (this.#stops?.length === 0) return;
    let bytes = this.#claim.bytes + text.length;
    if (this.#queue.length >= MAX_QUEUED) {
      bytes -= this.#queue.shift()?.length ?? 0;
      this.#dropped += 1;
    }
    this.#claim.resize(bytes);
    this.#queue.push(text);
    this.#changed.notify();
  }

  /** Clears `#isEnded`, because closing a stream that its reader has cancelled would throw. */
  #cancel(): void {
    this.#isEnded = false;
    this.#close();
    this.#claim.release();
  }

  #close(): void {
    if (this.#stops === null || this.#stops.length === 0) return;
    for (const stop of this.#stops) stop();
    this.#stops = [];
    this.#heartbeat?.cancel();
    this.#changed.notify();
  }
}
