import { VersionVector } from "../../../crdt/index.ts";
import { compareText } from "../../core/kernel/bytes.ts";
import { type ActorId, nodeOfActor } from "../../core/kernel/ids.ts";
import type { Partition } from "../rows/partitions.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { ownersHashOf, type Risen, WATERMARKS_LEVEL, WatermarkCodec } from "./codec.ts";

// Makes this node's watermarks. They cover its own entries of all runs. They also cover those of nodes that are no owners any more,
// because nobody else speaks for them.

const EMPTY = new VersionVector();

interface Covered {
  /** The partition's vector when `vector` was made. A commit replaces that object. */
  readonly of: VersionVector;
  readonly vector: VersionVector;
}

export class WatermarkSender {
  readonly #partitions: readonly Pick<Partition, "state">[];
  readonly #owners: ReplicaSet;
  /** By partition. All links share it, so that a vector is searched once for each change. */
  #covered: Covered[] = [];
  #ownersHash: number;

  constructor(partitions: readonly Pick<Partition, "state">[], owners: ReplicaSet) {
    this.#partitions = partitions;
    this.#owners = owners;
    this.#ownersHash = ownersHashOf(owners.all);
    owners.onChange(() => {
      this.#ownersHash = ownersHashOf(owners.all);
      this.#covered = [];
    });
  }

  /** Returns the function that makes each next watermark of a new link. It makes none below WATERMARKS_LEVEL. */
  open(): () => Uint8Array | undefined {
    const codec = new WatermarkCodec();
    const told: VersionVector[] = [];
    return () => {
      if (this.#owners.featureLevel < WATERMARKS_LEVEL) return undefined;
      const risen: Risen[] = [];
      for (const [partition, { state }] of this.#partitions.entries()) {
        const vector = this.#coveredOf(partition, state.vector);
        if (vector === told[partition]) continue;
        for (const { actor, to } of vector.missingFrom(told[partition] ?? EMPTY))
          risen.push({ partition, actor, seq: to });
        told[partition] = vector;
      }
      return codec.encode({ ownersHash: this.#ownersHash, risen: risen.sort((a, b) => compareText(a.actor, b.actor)) });
    };
  }

  #coveredOf(partition: number, whole: VersionVector): VersionVector {
    const before = this.#covered[partition] ?? { of: EMPTY, vector: EMPTY };
    if (before.of === whole) return before.vector;
    const risen = whole.missingFrom(before.of).filter(({ actor }) => this.#covers(actor));
    const vector = risen.length === 0 ? before.vector : before.vector.copy();
    for (const { actor, to } of risen) vector.rise(actor, to);
    this.#covered[partition] = { of: whole, vector };
    return vector;
  }

  #covers(actor: ActorId): boolean {
    const node = nodeOfActor(actor);
    return node === this.#owners.self || !this.#owners.regions.has(node);
  }
}
