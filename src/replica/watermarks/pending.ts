import type { Instant } from "../../runtime/transport/link.ts";
import type { Risen } from "./codec.ts";

// The watermarks of one link that wait for their entries. Each names only what has risen since the one before, so they count in order.

/** Beyond this, the newest takes the place of the one before it. A backlog then moves the watermark in larger steps. */
const PENDING_MAX = 16;

interface Pending {
  /** When this node asked for it. Null if it proves nothing, and only leads to the next one. */
  asked: Instant | null;
  /** What was not here at the last look. */
  lacking: Risen[];
}

export class PendingWatermarks {
  readonly #queue: Pending[] = [];

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  /** When the newest one was asked for. */
  get lastAsked(): Instant | null {
    return this.#queue.at(-1)?.asked ?? null;
  }

  add(asked: Instant | null, risen: readonly Risen[]): void {
    const before = this.#queue.length >= PENDING_MAX ? this.#queue.pop() : undefined;
    if (!before) {
      this.#queue.push({ asked, lacking: [...risen] });
      return;
    }
    const newest = new Map([...before.lacking, ...risen].map((one) => [`${one.partition} ${one.actor}`, one]));
    this.#queue.push({ asked: asked ?? before.asked, lacking: [...newest.values()] });
  }

  /** Those that wait now prove nothing any more. */
  distrust(): void {
    for (const pending of this.#queue) pending.asked = null;
  }

  /** Takes out those whose entries are all here. Returns when the newest of them was asked for. */
  takeReached(isHere: (risen: Risen) => boolean): Instant | null {
    let reached: Instant | null = null;
    for (let [first] = this.#queue; first; [first] = this.#queue) {
      const { lacking } = first;
      while (lacking.length > 0 && isHere(lacking.at(-1) as Risen)) lacking.pop();
      if (lacking.length > 0) break;
      reached = first.asked ?? reached;
      this.#queue.shift();
    }
    return reached;
  }
}
