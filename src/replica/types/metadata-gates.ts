import { Unavailable } from "./unavailable.ts";

// Gates that keep a node from serving until it has the metadata that its peers report: which buckets are encrypted, and where buckets
// live. Without it, the node would store values in plain text, or in the wrong regions.

/** Compares how many bucket keys this node has with how many its peers report. Until this node has all of them, it takes no data: it
 *  would store some in plain text, not knowing that their bucket is encrypted. */
export class AwaitedKeys {
  /** Bucket keys that were agreed on and that this node knows of, destroyed ones included. */
  here = 0;
  readonly #toldBy = new Map<string, number>();
  /** The largest number that a peer reported. It is kept because each write of a client asks for it. */
  #most = 0;

  /** @param keys nodes of versions before encrypted buckets don't report a number */
  told(peer: string, keys = 0): void {
    this.#toldBy.set(peer, keys);
    this.#count();
  }

  forget(peer: string): void {
    this.#toldBy.delete(peer);
    this.#count();
  }

  #count(): void {
    this.#most = Math.max(0, ...this.#toldBy.values());
  }

  get areLacking(): boolean {
    return this.#most > this.here;
  }

  /** Throws Unavailable while this node lacks a key. */
  mustBeHere(): void {
    if (this.areLacking)
      throw new Unavailable(
        "not-serving",
        "this node waits for the keys of encrypted buckets; ask again, or another node",
      );
  }

  /** Clients' writes call this. It throws Unavailable only while this node has no key at all: a node that has served for long goes on
   *  while it gets one more. */
  mustHaveSome(): void {
    if (this.here === 0) this.mustBeHere();
  }
}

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
