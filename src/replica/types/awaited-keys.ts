import { Unavailable } from "./unavailable.ts";

// A gate that holds back replication until this node knows which buckets are encrypted.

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
