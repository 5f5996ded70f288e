import { type ActorIndex, ShortVectors, type VersionVector } from "../../../crdt/index.ts";
import { InputError, present } from "../../kernel/assert.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { callRpc, type Requester } from "../../runtime/transport/rpc.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { Partition } from "../rows/partitions.ts";
import { RunTable } from "../rows/run-table.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { RUNS_PAGE, type RunsPage } from "./messages.ts";
import { VectorDiffRequest } from "./vector-diff.ts";

// Encodes the version vectors that a replica sends, and decodes those that it receives. Nodes send each other the short
// form (crdt/vectors/short-vectors.ts).

/** The feature with which a node announces in the handshake that it reads the short form. Without it, 0.2.0 would
 *  use calls that no longer exist. */
export const READS_SHORT_VECTORS = "short-vectors";

const PAGE_TIMEOUT_MS = 30_000;

/** The node that sent vectors. */
export interface Sender {
  readonly node: NodeId;
  /** A link on which to request its runs. Rejects with LinkError. */
  bulk(): Promise<Requester>;
}

export class VectorExchange {
  readonly runs: RunTable;
  readonly #actors: ActorIndex;
  readonly #partitions: readonly Pick<Partition, "state">[];
  readonly #owners: Pick<ReplicaSet, "regions">;
  /** By peer: its vectors when its runs were last fetched. They fill in what the peer leaves out, until this node has
   *  that itself. */
  readonly #fetched = new Map<NodeId, readonly VersionVector[]>();
  /** A new node meets all peers at once, and needs the runs of only one. */
  readonly #fetching = new Mutex();

  constructor(partitions: readonly Pick<Partition, "state" | "actors">[], owners: Pick<ReplicaSet, "regions">) {
    this.runs = new RunTable(partitions);
    this.#actors = this.runs.actors;
    this.#partitions = partitions;
    this.#owners = owners;
  }

  forget(node: NodeId): void {
    this.#fetched.delete(node);
  }

  /** @param bases see `ShortVectors.of` */
  encodeShort(vectors: readonly VersionVector[], bases?: readonly VersionVector[]): Uint8Array {
    return ShortVectors.of(this.#actors, vectors, [...this.#owners.regions.keys()], bases).encode();
  }

  encode(vector: VersionVector, base?: VersionVector): Uint8Array {
    return this.encodeShort([vector], base && [base]);
  }

  /** One vector. Rejects like `decodeShort`. */
  async decode(sender: Sender, partition: number, bytes: Uint8Array): Promise<VersionVector> {
    const [vector] = await this.decodeShort(sender, [partition], bytes);
    return present(vector, "there is a vector for each partition");
  }

  /** The vectors of these partitions. If they leave out runs that this node doesn't know, it fetches these runs first.
   *  Rejects with InputError if the bytes are malformed, and with LinkError if the fetch fails or the sender's earlier
   *  runs change meanwhile. */
  async decodeShort(sender: Sender, partitions: readonly number[], bytes: Uint8Array): Promise<VersionVector[]> {
    const short = decodeFor(partitions.length, bytes);
    const vectors =
      this.#expandAll(short, partitions) ??
      (await this.#fetching.run(async () => {
        const meanwhile = this.#expandAll(short, partitions);
        if (meanwhile) return meanwhile;
        this.#fetched.set(sender.node, await this.#fetchRuns(await sender.bulk()));
        return this.#expandAll(short, partitions);
      }));
    if (!vectors) throw new LinkError(`${sender.node} is receiving entries of earlier runs`);
    return vectors;
  }

  /** The floors that were sent together with these vectors. Throws InputError. */
  decodeFloors(bytes: Uint8Array, vectors: readonly VersionVector[]): VersionVector[] {
    const short = decodeFor(vectors.length, bytes);
    return vectors.map((vector, at) => {
      const floor = short.expand(this.#actors, at, [vector]);
      if (!floor) throw new InputError("bad-frame", "a floor doesn't match its digest");
      return floor;
    });
  }

  /** One vector, without the earlier runs if this node doesn't know them. Throws InputError. */
  decodeAtLeast(partition: number, bytes: Uint8Array): VersionVector {
    const short = decodeFor(1, bytes);
    return this.#expandAll(short, [partition])?.[0] ?? short.listedOf(this.#actors, 0);
  }

  /** The vector at a position of `short`, which is of this partition. Null if neither this node nor `base` has the runs
   *  that it leaves out. */
  expand(short: ShortVectors, at: number, partition: number, base?: VersionVector | null): VersionVector | null {
    return short.expand(this.#actors, at, this.#basesOf(partition, base));
  }

  #expandAll(short: ShortVectors, partitions: readonly number[]): VersionVector[] | null {
    const vectors: VersionVector[] = [];
    for (const [at, partition] of partitions.entries()) {
      const vector = this.expand(short, at, partition);
      if (!vector) return null;
      vectors.push(vector);
    }
    return vectors;
  }

  *#basesOf(partition: number, first?: VersionVector | null): Iterable<VersionVector> {
    const own = this.#partitions[partition];
    if (!own) throw new InputError("bad-frame", "there is no such partition");
    if (first) yield first;
    yield own.state.vector;
    for (const vectors of this.#fetched.values()) yield vectors[partition] as VersionVector;
  }

  async #fetchRuns(link: Requester): Promise<VersionVector[]> {
    const request = new VectorDiffRequest(this.runs);
    const pages: Uint8Array[] = [];
    for (let fromMs: number | null = 0; fromMs !== null;) {
      const { page, nextMs }: RunsPage = await callRpc(
        link,
        RUNS_PAGE,
        { digests: request.bytes, fromMs },
        PAGE_TIMEOUT_MS,
      );
      if (nextMs !== null && nextMs <= fromMs) throw new InputError("bad-frame", "the pages of runs don't advance");
      pages.push(page);
      fromMs = nextMs;
    }
    return request.read(pages);
  }
}

function decodeFor(count: number, bytes: Uint8Array): ShortVectors {
  const short = ShortVectors.decode(bytes);
  if (short.length !== count) throw new InputError("bad-frame", `expected ${count} vectors, not ${short.length}`);
  return short;
}
