import { ActorIndex, packTable, ShortVectors, unpackTable, type VersionVector } from "../../../../crdt/index.ts";
import { present } from "../../../kernel/assert.ts";
import { fromUtf8, utf8 } from "../../../kernel/bytes.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { Replica } from "../../../replica/replica.ts";
import { Mutex } from "../../../storage/mutex.ts";
import type { Shard } from "../shard-map.ts";
import { holding } from "./homes.ts";
import type { Replicas } from "./replicas.ts";
import type { EncodedVectors, MigrationRequest, MigrationResponse, Vectors } from "./rpc-messages.ts";

// Encodes the vectors in the calls of a move. They travel in the short form. A coordinator may not hold the shard,
// and the vectors may be of an earlier moment, so a receiver that can't fill them in fetches exactly these vectors from their sender.

/** How many vectors with different earlier runs are kept for a partition. Usually all nodes have the same earlier runs. */
const BASES_MAX = 8;
/** One response has about this many seqs, which take 1 to 3 bytes each. */
const SEQS_AT_ONCE = 2 ** 21;

export interface VectorCodecOptions {
  readonly self: string;
  readonly replicas: Pick<Replicas, "state" | "all">;
  readonly fetch: (node: string, request: MigrationRequest<"runs">) => Promise<MigrationResponse<"runs">>;
}

/** What this node knows of the runs of one shard. */
class KnownRuns {
  readonly replica: Replica | undefined;
  readonly actors: ActorIndex;
  /** All holders send their vectors at once, and usually the runs of one fill in the others. */
  readonly fetching = new Mutex();
  /** By partition: vectors that were sent or fetched, the newest first. */
  readonly #bases: VersionVector[][] = [];

  constructor(replica: Replica | undefined) {
    this.replica = replica;
    this.actors = replica?.vectors.runs.actors ?? new ActorIndex();
  }

  /** Null for each partition whose earlier runs aren't known here. */
  expand(short: ShortVectors): (VersionVector | null)[] {
    const own = this.replica?.vectors.runs.vectors() ?? [];
    return short.digests.map((_, at) =>
      short.expand(this.actors, at, [...own.slice(at, at + 1), ...(this.#bases[at] ?? [])]),
    );
  }

  /** Makes sure that this vector can be filled in later, whatever the local replica receives meanwhile. */
  keep(short: ShortVectors, partition: number, vector: VersionVector): void {
    const bases = this.#bases[partition] ?? [];
    if (!short.expand(this.actors, partition, bases))
      this.#bases[partition] = [vector.indexedBy(this.actors).copy(), ...bases].slice(0, BASES_MAX);
  }
}

export class VectorCodec {
  readonly #options: VectorCodecOptions;
  /** By the number of the shard. */
  readonly #known = new Map<number, KnownRuns>();

  constructor(options: VectorCodecOptions) {
    this.#options = options;
  }

  /** Frees the memory. The next move fetches what it needs. */
  forget(): void {
    this.#known.clear();
  }

  encode(shard: Shard, vectors: Vectors): EncodedVectors {
    const { state } = this.#options.replicas;
    const known = this.#knownOf(shard.number);
    const short = ShortVectors.of(known.actors, vectors, holding(state, shard));
    for (const [partition, vector] of vectors.entries()) known.keep(short, partition, vector);
    return [short.encode(), utf8(this.#options.self)];
  }

  /** The result is exactly what the sender has encoded. Rejects with Unavailable if its earlier runs can't be fetched. */
  async decode(shard: number, [bytes, sender]: EncodedVectors): Promise<Vectors> {
    const known = this.#knownOf(shard);
    const short = ShortVectors.decode(bytes);
    const vectors = known.expand(short);
    if (isComplete(vectors)) return vectors;
    return known.fetching.run(() => this.#fetch(fromUtf8(sender), shard, known, short));
  }

  async #fetch(node: string, shard: number, known: KnownRuns, short: ShortVectors): Promise<Vectors> {
    const vectors = known.expand(short);
    while (!isComplete(vectors)) {
      const partitions = [...vectors.keys()].filter((partition) => vectors[partition] === null);
      const table = await this.#options.fetch(node, { shard, short: short.encode(), partitions });
      const fetched = unpackTable(known.actors, table);
      for (const [at, partition] of partitions.slice(0, Math.max(1, fetched.length)).entries()) {
        const vector = short.expand(known.actors, partition, fetched.slice(at, at + 1));
        if (!vector) throw new Unavailable("move-waits", `the runs that ${node} has sent don't match their digest`);
        known.keep(short, partition, vector);
        vectors[partition] = vector;
      }
    }
    return vectors;
  }

  /** The whole vectors of a short form that this node has sent: of the first of these partitions, and of as many more as fit. */
  async runs({ shard, short, partitions }: MigrationRequest<"runs">): Promise<MigrationResponse<"runs">> {
    const known = this.#knownOf(shard);
    const all = known.expand(ShortVectors.decode(short));
    const vectors = partitions.slice(0, Math.ceil(SEQS_AT_ONCE / known.actors.size)).map((at) => all[at] ?? null);
    if (!isComplete(vectors)) throw new Unavailable("move-waits", "it no longer has the vectors that it has sent");
    return packTable(known.actors, vectors);
  }

  #knownOf(shard: number): KnownRuns {
    const replica = this.#options.replicas.all.find((local) => local.shard.number === shard)?.replica;
    const known = this.#known.get(shard);
    if (!known || known.replica !== replica) this.#known.set(shard, new KnownRuns(replica));
    return present(this.#known.get(shard), "it was set");
  }
}

function isComplete(vectors: (VersionVector | null)[]): vectors is VersionVector[] {
  return !vectors.includes(null);
}
