import { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Hello, Welcome } from "../../runtime/transport/frames.ts";
import { callRpc, type Requester } from "../../runtime/transport/rpc.ts";
import type { PeerHost } from "./host.ts";
import { RUNS, SHORT_VECTORS, SYNC, VECTORS } from "./messages.ts";
import { VectorDiffRequest } from "./vector-diff.ts";
import { readsShortVectors, type WithFeatures } from "./vector-exchange.ts";

// Requests a peer's version vectors and log floors, in the shortest form that the peer's release knows.

export interface FetchedVectors {
  /** `floor` is empty unless floors were requested. */
  readonly items: readonly {
    readonly partition: number;
    readonly vector: VersionVector;
    readonly floor: VersionVector;
  }[];
  /** Does the peer's replica count towards a read's consistency level? Always true for a peer of an older version. */
  readonly isCaughtUp: boolean;
}

/** In the long form, an entry and its floor have at most some 120 bytes, so a page fills about an eighth of a frame. */
const ENTRIES_PER_PAGE = 16_384;

const NO_FLOOR = new VersionVector();

type Host = Pick<PeerHost, "vectors" | "partitions" | "partition" | "hasVectorDiffs">;

/** All methods reject with LinkError and InputError. */
export class PeerVectors {
  readonly #host: Host;
  readonly #peer: WithFeatures & { readonly node: NodeId };

  constructor(host: Host, peer: WithFeatures & { readonly node: NodeId }) {
    this.#host = host;
    this.#peer = peer;
  }

  /** Returns what to add to a hello, and the function that reads all vectors from the welcome. */
  forHandshake(): {
    readonly hello: Pick<Hello, "runs">;
    readonly read: (link: Requester, welcome: Welcome) => Promise<VersionVector[]>;
  } {
    const { vectors, hasVectorDiffs } = this.#host;
    const request = hasVectorDiffs ? new VectorDiffRequest(vectors.runs) : null;
    const read = async (link: Requester, { runs, vectors: long }: Welcome): Promise<VersionVector[]> => {
      if (runs && readsShortVectors(this.#peer)) return this.#decodeShort(link, this.#allPartitions, runs);
      return runs && request ? request.read([runs]) : long.map((bytes) => vectors.decodeLong(bytes));
    };
    return { hello: request ? { runs: request.bytes } : {}, read };
  }

  get #allPartitions(): number[] {
    return this.#host.partitions.map(({ id }) => id);
  }

  #decodeShort(link: Requester, partitions: readonly number[], bytes: Uint8Array): Promise<VersionVector[]> {
    return this.#host.vectors.decodeShort({ node: this.#peer.node, bulk: async () => link }, partitions, bytes);
  }

  /** The vectors of all partitions. */
  async all(link: Requester, timeoutMs: number): Promise<VersionVector[]> {
    const { vectors, hasVectorDiffs } = this.#host;
    if (readsShortVectors(this.#peer))
      return (await this.some(link, this.#allPartitions, false, timeoutMs)).items.map(({ vector }) => vector);
    if (!hasVectorDiffs)
      return (await callRpc(link, VECTORS, null, timeoutMs)).vectors.map((bytes) => vectors.decodeLong(bytes));
    const request = new VectorDiffRequest(vectors.runs);
    return request.read([await callRpc(link, RUNS, request.bytes, timeoutMs)]);
  }

  async some(link: Requester, partitions: number[], withFloors: boolean, timeoutMs: number): Promise<FetchedVectors> {
    if (partitions.length === 0 || !readsShortVectors(this.#peer)) return this.#inLongForm(link, partitions, timeoutMs);
    const response = await callRpc(link, SHORT_VECTORS, { partitions, withFloors }, timeoutMs);
    if (withFloors && !response.floors) throw new InputError("bad-frame", "expected floors");
    const vectors = await this.#decodeShort(link, partitions, response.vectors);
    const floors = response.floors ? this.#host.vectors.decodeFloors(response.floors, vectors) : [];
    const items = vectors.map((vector, at) => ({
      partition: partitions[at] as number,
      vector,
      floor: floors[at] ?? NO_FLOOR,
    }));
    return { items, isCaughtUp: response.levelled };
  }

  /** In an old cluster, the long forms of all partitions don't fit into one frame. A cluster with fewer than 256 runs
   *  needs one page. */
  async #inLongForm(link: Requester, partitions: readonly number[], timeoutMs: number): Promise<FetchedVectors> {
    const { vectors } = this.#host;
    const items: FetchedVectors["items"][number][] = [];
    let isCaughtUp = true;
    for (const page of this.#pagesOf(partitions)) {
      const response = await callRpc(link, SYNC, { kind: "want-vectors", partitions: page }, timeoutMs);
      if (response.kind !== "vectors") throw new InputError("bad-frame", "expected vectors");
      for (const { partition, vector, floor } of response.items)
        items.push({ partition, vector: vectors.decodeLong(vector), floor: vectors.decodeLong(floor) });
      isCaughtUp &&= response.levelled ?? true;
    }
    return { items, isCaughtUp };
  }

  #pagesOf(partitions: readonly number[]): number[][] {
    const pages: number[][] = [];
    let entries = Number.POSITIVE_INFINITY;
    for (const partition of partitions) {
      const { state, acks } = this.#host.partition(partition);
      // An empty node knows the size of the peer's vectors from the handshake.
      const size = Math.max(state.vector.size, acks.get(this.#peer.node)?.size ?? 0);
      if (entries + size > ENTRIES_PER_PAGE) {
        pages.push([]);
        entries = 0;
      }
      pages.at(-1)?.push(partition);
      entries += size;
    }
    return pages;
  }
}
