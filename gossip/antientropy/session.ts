import { assertNever } from "../../src/kernel/assert.ts";
import { equalBytes } from "../../src/kernel/bytes.ts";
import type { LeafSums } from "./merkle.ts";
import { differingChildren } from "./merkle.ts";

// The anti-entropy protocol, as a state machine without I/O.

/** What a host knows about its own partitions. The machine compares hashes and sums; the host compares the version vectors, which
 *  only it can read. `Vector` is their form. */
export interface SyncHost<Vector = Uint8Array> {
  readonly partitions: number;
  /** One hash over all vectors and one over all sums, 16 bytes each. */
  summary(): { vectors: Uint8Array; sums: Uint8Array };
  /** For each partition, HASH_BYTES of its vector's hash, then of its sum's hash. */
  hashes(): Uint8Array;
  /** Compares the local vector with the vector of a peer whose log begins at `floor`. */
  compare(partition: number, vector: Vector, floor: Vector): Standing;
  tree(partition: number): LeafSums;
}

/** "behind": the peer's log has entries that are missing here. "below-floor": the peer's log no longer has all the missing entries.
 *  "even": the vectors are equal, or the local vector is ahead. */
export type Standing = "even" | "behind" | "below-floor";

export const HASH_BYTES = 8;

export type SyncMessage<Vector = Uint8Array> =
  | { readonly kind: "start"; readonly vectors: Uint8Array; readonly sums: Uint8Array }
  | { readonly kind: "same" }
  | { readonly kind: "hashes"; readonly hashes: Uint8Array }
  | { readonly kind: "want-vectors"; readonly partitions: readonly number[] }
  | {
      readonly kind: "vectors";
      readonly items: readonly {
        readonly partition: number;
        readonly vector: Vector;
        readonly floor: Vector;
      }[];
    }
  | { readonly kind: "want-sums"; readonly partition: number; readonly level: number; readonly index: number }
  | {
      readonly kind: "sums";
      readonly partition: number;
      readonly level: number;
      readonly index: number;
      readonly sums: Uint8Array;
    };

export type SyncEvent<Vector = Uint8Array> =
  { readonly kind: "begin" } | { readonly kind: "message"; readonly message: SyncMessage<Vector> };

/** The messages of the initiating side, which have no vectors. */
export type SyncRequest = Extract<SyncMessage, { kind: "start" | "want-vectors" | "want-sums" }>;

export type SyncEffect<Vector = Uint8Array> =
  | { readonly kind: "send"; readonly message: SyncRequest }
  /** The peer's vectors of these partitions equal the local vectors at the beginning of the round. */
  | { readonly kind: "even"; readonly partitions: readonly number[] | "all" }
  /** The peer sent this vector. */
  | { readonly kind: "showed"; readonly partition: number; readonly vector: Vector }
  /** Fetch the entries of the peer's log that the local vector doesn't cover. */
  | { readonly kind: "level"; readonly partition: number; readonly vector: Vector }
  /** Fetch a snapshot: the peer's log begins at `floor`, above the local vector. */
  | { readonly kind: "catch-up"; readonly partition: number; readonly floor: Vector }
  /** The vectors are equal but the sums differ: compare these leaves row by row. */
  | { readonly kind: "compare-leaves"; readonly partition: number; readonly leaves: readonly number[] }
  | { readonly kind: "done"; readonly vectorDifferences: number; readonly sumDifferences: number };

/** One round of anti-entropy, on the initiating side. It compares vectors first. Where these are equal but the sums differ, it
 *  descends the Merkle tree to the leaves that differ. It is pure, and has at most one outstanding request. A message that
 *  isn't the response to that request ends the round, and the host logs it. */
export class SyncSession<Vector = Uint8Array> {
  readonly #host: SyncHost<Vector>;
  /** The local hashes at the beginning of the round. The peer's hashes are compared with them. */
  #localHashes: Uint8Array = new Uint8Array(0);
  #pendingRequest: SyncMessage["kind"] | null = null;
  #sumSuspects: number[] = [];
  #nodes: { partition: number; level: number; index: number }[] = [];
  readonly #leaves = new Map<number, number[]>();
  #vectorDifferences = 0;
  #sumDifferences = 0;

  constructor(host: SyncHost<Vector>) {
    this.#host = host;
  }

  step(event: SyncEvent<Vector>): SyncEffect<Vector>[] {
    if (event.kind === "begin") {
      this.#localHashes = this.#host.hashes();
      return this.#request({ kind: "start", ...this.#host.summary() });
    }
    const { message } = event;
    switch (message.kind) {
      case "same":
        return this.#pendingRequest === "start"
          ? this.#done([{ kind: "even", partitions: "all" }])
          : this.#onUnexpected();
      case "hashes":
        return this.#pendingRequest === "start" ? this.#onHashes(message.hashes) : this.#onUnexpected();
      case "vectors":
        return this.#pendingRequest === "want-vectors" ? this.#onVectors(message.items) : this.#onUnexpected();
      case "sums":
        return this.#pendingRequest === "want-sums" ? this.#onSums(message) : this.#onUnexpected();
      case "start":
      case "want-vectors":
      case "want-sums":
        return this.#onUnexpected();
      default:
        return assertNever(message);
    }
  }

  #request(message: SyncRequest): SyncEffect<Vector>[] {
    this.#pendingRequest = message.kind;
    return [{ kind: "send", message }];
  }

  #onUnexpected(): SyncEffect<Vector>[] {
    return this.#done([]);
  }

  #done(effects: SyncEffect<Vector>[]): SyncEffect<Vector>[] {
    this.#pendingRequest = null;
    for (const [partition, leaves] of this.#leaves) effects.push({ kind: "compare-leaves", partition, leaves });
    this.#leaves.clear();
    effects.push({ kind: "done", vectorDifferences: this.#vectorDifferences, sumDifferences: this.#sumDifferences });
    return effects;
  }

  #onHashes(remote: Uint8Array): SyncEffect<Vector>[] {
    const local = this.#localHashes;
    if (remote.length !== local.length) return this.#onUnexpected();
    const differing: number[] = [];
    const even: number[] = [];
    for (let partition = 0; partition < this.#host.partitions; partition++) {
      const at = 2 * HASH_BYTES * partition;
      const half = (bytes: Uint8Array, offset: number): Uint8Array =>
        bytes.subarray(at + offset, at + offset + HASH_BYTES);
      const isEven = equalBytes(half(local, 0), half(remote, 0));
      (isEven ? even : differing).push(partition);
      if (isEven && !equalBytes(half(local, HASH_BYTES), half(remote, HASH_BYTES))) this.#sumSuspects.push(partition);
    }
    this.#sumDifferences = this.#sumSuspects.length;
    const effects: SyncEffect<Vector>[] = [{ kind: "even", partitions: even }];
    if (differing.length > 0) return [...effects, ...this.#request({ kind: "want-vectors", partitions: differing })];
    return this.#descend(effects);
  }

  #onVectors(items: readonly { partition: number; vector: Vector; floor: Vector }[]): SyncEffect<Vector>[] {
    const effects: SyncEffect<Vector>[] = [];
    for (const { partition, vector, floor } of items) {
      if (partition >= this.#host.partitions) continue;
      const comparison = this.#host.compare(partition, vector, floor);
      this.#vectorDifferences += 1;
      effects.push({ kind: "showed", partition, vector });
      if (comparison === "behind") effects.push({ kind: "level", partition, vector });
      if (comparison === "below-floor") effects.push({ kind: "catch-up", partition, floor });
    }
    return this.#descend(effects);
  }

  /** Continues with the next node whose children may differ. */
  #descend(effects: SyncEffect<Vector>[]): SyncEffect<Vector>[] {
    const suspect = this.#sumSuspects.shift();
    if (suspect !== undefined) this.#nodes.push({ partition: suspect, level: 0, index: 0 });
    const node = this.#nodes.shift();
    if (!node) return this.#done(effects);
    return [...effects, ...this.#request({ kind: "want-sums", ...node })];
  }

  #onSums({ partition, level, index, sums }: SyncMessage & { kind: "sums" }): SyncEffect<Vector>[] {
    if (partition >= this.#host.partitions) return this.#onUnexpected();
    const { children, areLeaves } = differingChildren(this.#host.tree(partition), level, index, sums);
    if (areLeaves) this.#leaves.set(partition, [...(this.#leaves.get(partition) ?? []), ...children]);
    else this.#nodes.push(...children.map((child) => ({ partition, level: level + 1, index: child })));
    return this.#descend([]);
  }
}

/** A host's response to a message from the initiating side. Null if the message is not a request, or names a partition or tree node
 *  that doesn't exist. Keeps no state. */
export function answerSync(
  host: Omit<SyncHost, "compare"> & { vectorOf(partition: number): { vector: Uint8Array; floor: Uint8Array } },
  message: SyncMessage,
  childSumsOf: (partition: number, level: number, index: number) => Uint8Array,
): SyncMessage | null {
  switch (message.kind) {
    case "start": {
      const { vectors, sums } = host.summary();
      if (equalBytes(vectors, message.vectors) && equalBytes(sums, message.sums)) return { kind: "same" };
      return { kind: "hashes", hashes: host.hashes() };
    }
    case "want-vectors":
      return {
        kind: "vectors",
        items: message.partitions
          .filter((partition) => partition < host.partitions)
          .map((partition) => ({ partition, ...host.vectorOf(partition) })),
      };
    case "want-sums":
      if (message.partition >= host.partitions) return null;
      return { ...message, kind: "sums", sums: childSumsOf(message.partition, message.level, message.index) };
    default:
      return null;
  }
}
