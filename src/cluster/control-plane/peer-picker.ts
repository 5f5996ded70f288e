import type { Env } from "../../runtime/env/env.ts";
import type { PeerTags } from "./gossip-tags.ts";

// Peer selection with failover, for requests to the control plane.

/** Chooses which node to ask next. Gossip says which nodes are alive, but only a request shows whether this node reaches them:
 *  the connection to a single node may be cut, and that node may be the leader. */
export class PeerPicker {
  readonly #clock: Env["clock"];
  /** When each node last failed to answer. */
  readonly #failedAtMs = new Map<string, number>();

  constructor(clock: Env["clock"]) {
    this.#clock = clock;
  }

  failed(node: string): void {
    this.#failedAtMs.set(node, this.#clock.monotonicMs());
  }

  answered(node: string): void {
    this.#failedAtMs.delete(node);
  }

  /** Keeps the given order, but moves nodes that failed to the end; the latest failure comes last. */
  sorted(neighbours: readonly PeerTags[]): PeerTags[] {
    const failedAtMs = ({ id }: PeerTags): number => this.#failedAtMs.get(id) ?? -1;
    return [...neighbours].sort((a, b) => failedAtMs(a) - failedAtMs(b));
  }

  /** Forgets the failures of nodes that died, so that they start afresh when they return. */
  keepOnly(neighbours: readonly PeerTags[]): void {
    const living = new Set(neighbours.filter(({ isAlive }) => isAlive).map(({ id }) => id));
    for (const id of this.#failedAtMs.keys()) if (!living.has(id)) this.#failedAtMs.delete(id);
  }
}
