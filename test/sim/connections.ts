import type { Rng } from "../../src/kernel/rng.ts";

export interface Breakable {
  breakOff(): void;
}

/** A new one lives for so long at most until it breaks, when it is its turn: some are closed again soon. */
const NEW_MS_MAX = 500;

/** All connections that are open: links between nodes, of each class of traffic, gossip's streams, requests of clients. A single
 *  one can break, as when something on the way forgets it. */
export class Connections {
  readonly #open = new Set<Breakable>();
  /** Calls after a while. */
  #breakNext: ((breakOff: () => void) => void) | null = null;

  opened(connection: Breakable): void {
    this.#open.add(connection);
    this.#breakNext?.(() => this.#break(connection));
    this.#breakNext = null;
  }

  closed(connection: Breakable): void {
    this.#open.delete(connection);
  }

  /** One that is open now, or the next to open.
   *  @param after calls once virtual time has passed */
  breakOne(rng: Rng, after: (ms: number, call: () => void) => void): void {
    const open = [...this.#open];
    const chosen = rng.below(2) === 0 ? open[rng.below(Math.max(1, open.length))] : undefined;
    const ms = rng.unit() * NEW_MS_MAX;
    if (chosen) this.#break(chosen);
    else this.#breakNext = (breakOff) => after(ms, breakOff);
  }

  #break(connection: Breakable): void {
    if (this.#open.delete(connection)) connection.breakOff();
  }
}
