import type { Instant } from "../../runtime/transport/instant.ts";
import type { Watermark } from "./codec.ts";

// The watermarks of one writer that wait for their entries. watermarks.ts explains watermarks, with an example.

/** Beyond this limit, a new watermark replaces the last one in the queue. A backlog then advances the watermark in
 *  larger steps. */
const PENDING_MAX = 16;

export interface TimedWatermark {
  /** Its writer made it at this moment of this node's clocks, or later. */
  readonly made: Instant;
  readonly watermark: Watermark;
  /** Are all its entries here? */
  isReached(): boolean;
}

export class PendingWatermarks {
  readonly #queue: TimedWatermark[] = [];

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  /** Watermarks are added in the order of `made`. */
  add(timed: TimedWatermark): void {
    if (this.#queue.length >= PENDING_MAX) this.#queue.pop();
    this.#queue.push(timed);
  }

  /** Removes and returns the newest watermark whose entries have all arrived, and drops the older ones. */
  takeReached(): TimedWatermark | undefined {
    const at = this.#queue.findLastIndex((timed) => timed.isReached());
    return at < 0 ? undefined : this.#queue.splice(0, at + 1).at(-1);
  }
}
