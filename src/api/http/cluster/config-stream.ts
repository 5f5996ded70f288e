import { utf8 } from "../../../kernel/bytes.ts";
import { Signal } from "../../../runtime/async/signal.ts";
import type { Timer } from "../../../runtime/env/env.ts";
import type { Api } from "../handler/api.ts";
import { HEARTBEAT_MS } from "../handler/sse.ts";

/** An SSE stream of changes to the committed configuration, for one reader. It queues nothing for a slow reader: when the reader is ready
 *  again, `poll` returns the events since its last call. */
export class ConfigStream {
  readonly body: ReadableStream<Uint8Array>;
  readonly #api: Api;
  readonly #count: (change: 1 | -1) => void;
  readonly #poll: () => string;
  #state: "new" | "open" | "closed" = "new";
  #isHeartbeatDue = false;
  readonly #changed = new Signal();
  #stop: (() => void) | null = null;
  #heartbeat: Timer | null = null;

  constructor(api: Api, poll: () => string, count: (change: 1 | -1) => void) {
    this.#api = api;
    this.#poll = poll;
    this.#count = count;
    // Nothing is subscribed until somebody reads, as in db/event-queue.ts.
    this.body = new ReadableStream<Uint8Array>(
      { pull: (controller) => this.#pull(controller), cancel: () => this.#close() },
      { highWaterMark: 0 },
    );
  }

  async #pull(controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> {
    if (this.#state === "new") this.#open();
    for (;;) {
      if (this.#state === "closed") return;
      const text = this.#next();
      if (text !== "") {
        controller.enqueue(utf8(text));
        return;
      }
      await this.#changed.wait();
    }
  }

  #next(): string {
    const text = this.#poll();
    const isHeartbeatDue = this.#isHeartbeatDue;
    this.#isHeartbeatDue = false;
    return text === "" && isHeartbeatDue ? ": still here\n\n" : text;
  }

  #open(): void {
    this.#state = "open";
    this.#count(1);
    this.#stop = this.#api.plane.onChange(() => this.#changed.notify());
    this.#scheduleHeartbeat();
  }

  #scheduleHeartbeat(): void {
    this.#heartbeat = this.#api.env.timers.after(HEARTBEAT_MS, () => {
      this.#isHeartbeatDue = true;
      this.#changed.notify();
      this.#scheduleHeartbeat();
    });
  }

  #close(): void {
    if (this.#state !== "open") return;
    this.#state = "closed";
    this.#stop?.();
    this.#heartbeat?.cancel();
    this.#count(-1);
    this.#changed.notify();
  }
}

/** Adds the version as the event id, which a reader sends when it reconnects. */
export function withId(version: number, text: string): string {
  return `id: ${version}\n${text}`;
}
