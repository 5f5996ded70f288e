import { equalBytes } from "../../kernel/bytes.ts";
import type { Commit, StoreState } from "../../storage/store.ts";
import type { Peers } from "../peers/peers.ts";
import type { Partition } from "../rows/partitions.ts";
import { encodeAck } from "../rows/stored-vectors.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { type Pipeline, SUMS_TOGETHER } from "../write/pipeline.ts";

// The checkpoint of a replica: state that the next start would otherwise have to recompute, or to ask its peers for.

/** A start reads the log from the oldest saved sums on. So unchanged sums are saved again once they are this many
 *  records behind. */
const REPLAY_RECORDS_MAX = 20_000;

export interface CheckpointOptions {
  readonly partitions: readonly Partition[];
  readonly pipeline: Pipeline;
  readonly owners: Pick<ReplicaSet, "regions">;
  readonly peers: Pick<Peers, "isRelayed">;
  readonly saved: Pick<StoreState, "acks">;
}

type Ack = Commit["acks"][number];

/** Saves the sums with the log position that they include, and the peers' acknowledgements, as far as they have
 *  changed. */
export class Checkpoint {
  readonly #options: CheckpointOptions;
  readonly #savedAcks: Map<string, Ack["vector"]>;

  constructor(options: CheckpointOptions) {
    this.#options = options;
    this.#savedAcks = new Map(options.saved.acks.map((ack) => [nameOf(ack), ack.vector]));
  }

  /** Saves a few partitions at a time, and lets writes continue in between. */
  async saveInSteps(): Promise<void> {
    const { partitions, pipeline } = this.#options;
    for (let at = 0; at < partitions.length; at += SUMS_TOGETHER)
      await pipeline.alone(() => this.save(partitions.slice(at, at + SUMS_TOGETHER)));
  }

  /** Must be called inside `pipeline.alone`. */
  async save(partitions: readonly Partition[] = this.#options.partitions): Promise<void> {
    const { pipeline } = this.#options;
    const oldestPos = pipeline.tail.lastPos - REPLAY_RECORDS_MAX;
    const due = partitions.filter(({ sums }) => sums.changedSinceSave > 0 || sums.savedPos < oldestPos);
    const acks = this.#acksOf(partitions).filter((ack) => !this.#isSaved(ack));
    // Include every damaged leaf: recomputed sums must never be loaded without the list of these leaves.
    const damaged = partitions.flatMap(({ id, damaged: leaves }) =>
      [...leaves].map(([leaf, { vector }]) => ({ partition: id, leaf, vector: vector.encode() })),
    );
    if (due.length + acks.length + damaged.length === 0) return;
    if (await pipeline.saveSums(due, { acks, damaged }))
      for (const ack of acks) this.#savedAcks.set(nameOf(ack), ack.vector);
  }

  #acksOf(partitions: readonly Partition[]): Ack[] {
    const { peers, owners } = this.#options;
    const writers = [...owners.regions.keys()];
    // Saving the acks of all regions would grow with the square of the number of owners, and nothing needs them before
    // their links are up. The ack of a peer that is far ahead isn't saved either: it would list every past run that
    // this node is missing.
    return partitions.flatMap((p) =>
      [...p.acks].map(([peer, vector]) => ({
        peer,
        partition: p.id,
        vector: peers.isRelayed(peer) || vector.isFarAheadOf(p.state.vector) ? null : encodeAck(p, vector, writers),
      })),
    );
  }

  #isSaved(ack: Ack): boolean {
    const saved = this.#savedAcks.get(nameOf(ack)) ?? null;
    return saved && ack.vector ? equalBytes(saved, ack.vector) : saved === ack.vector;
  }
}

function nameOf({ peer, partition }: Ack): string {
  return `${peer} ${partition}`;
}
