import { Unavailable } from "./unavailable.ts";

// Gates that keep a node from serving until it has the metadata that its peers report: which buckets are encrypted, and
// where buckets live. Without it, the node would store values in plain text, or in the wrong regions.

/** Compares the number of bucket keys that this node has with the numbers that its peers report. Until it has all keys,
 *  the node accepts no data: it would store some in plain text, not knowing that the bucket is encrypted. */
export class AwaitedKeys {
  /** Bucket keys that were agreed on and that this node knows of, destroyed and released ones included. It never
   *  falls. */
  here = 0;
  readonly #reportedBy = new Map<string, number>();
  /** The largest number that a peer reported. It is cached because each client write needs it. */
  #mostReported = 0;

  /** @param keys nodes of versions before encrypted buckets don't report a number */
  recordReport(peer: string, keys = 0): void {
    this.#reportedBy.set(peer, keys);
    this.#count();
  }

  forget(peer: string): void {
    this.#reportedBy.delete(peer);
    this.#count();
  }

  #count(): void {
    this.#mostReported = Math.max(0, ...this.#reportedBy.values());
  }

  get areMissing(): boolean {
    return this.#mostReported > this.here;
  }

  /** Throws Unavailable while this node is missing a key. */
  mustBeHere(): void {
    if (this.areMissing)
      throw new Unavailable(
        "not-serving",
        "this node is waiting for the keys of encrypted buckets; retry, or use another node",
      );
  }

  /** Called for client writes. Throws Unavailable only while this node has no key at all, so that a node that is
   *  already serving continues while it receives one more key. */
  mustHaveSome(): void {
    if (this.here === 0) this.mustBeHere();
  }
}

/** A node with a new data directory has no agreed state. Once a peer reports that the cluster has homes, the node
 *  serves no client until it knows them: it would spread a home's records to all regions, and report existing records
 *  as missing. */
export class AwaitedHomes {
  /** True once this node has a state in which some home was made. */
  areKnown = false;
  readonly #reportedBy = new Set<string>();

  recordReport(peer: string, hasHomes = false): void {
    if (hasHomes) this.#reportedBy.add(peer);
    else this.#reportedBy.delete(peer);
  }

  get areMissing(): boolean {
    return this.#reportedBy.size > 0 && !this.areKnown;
  }

  /** Throws Unavailable while this node doesn't know the homes. */
  mustBeKnown(): void {
    if (this.areMissing)
      throw new Unavailable(
        "not-serving",
        "this node is waiting to learn where buckets live; retry, or use another node",
      );
  }
}
