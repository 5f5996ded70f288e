import { Unavailable } from "./unavailable.ts";

// A startup gate that keeps a new node from serving before it knows where buckets live.

/** A node with a new data directory has no agreed state yet. Once a peer has said that the cluster has homes, the node serves no client
 *  until it knows them: it would spread a home's records to all regions, and say that existing ones are missing. */
export class AwaitedHomes {
  /** True once this node has a state in which some home was made. */
  areKnown = false;
  readonly #toldBy = new Set<string>();

  told(peer: string, hasHomes = false): void {
    if (hasHomes) this.#toldBy.add(peer);
    else this.#toldBy.delete(peer);
  }

  get areLacking(): boolean {
    return this.#toldBy.size > 0 && !this.areKnown;
  }

  /** Throws Unavailable while this node lacks the homes. */
  mustBeKnown(): void {
    if (this.areLacking)
      throw new Unavailable("not-serving", "this node waits to hear where buckets live; ask again, or another node");
  }
}
