import { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Welcome } from "../../runtime/transport/frames.ts";
import { callRpc, type Requester } from "../../runtime/transport/rpc.ts";
import type { PeerHost } from "./host.ts";
import { SHORT_VECTORS } from "./messages.ts";

// Requests a peer's version vectors and log floors.

export interface FetchedVectors {
  /** `floor` is empty unless floors were requested. */
  readonly items: readonly {
    readonly partition: number;
    readonly vector: VersionVector;
    readonly floor: VersionVector;
  }[];
  /** Does the peer's replica count towards a read's consistency level? */
  readonly isCaughtUp: boolean;
}

const NO_FLOOR = new VersionVector();

type Host = Pick<PeerHost, "vectors" | "partitions">;

/** All methods reject with LinkError and InputError. */
export class PeerVectors {
  readonly #host: Host;
  readonly #node: NodeId;

  constructor(host: Host, node: NodeId) {
    this.#host = host;
    this.#node = node;
  }

  /** The vectors of all partitions, which the peer has sent in the handshake. */
  async inWelcome(link: Requester, { runs }: Welcome): Promise<VersionVector[]> {
    if (!runs) throw new InputError("bad-frame", "expected vectors");
    return this.#decode(link, this.#allPartitions, runs);
  }

  get #allPartitions(): number[] {
    return this.#host.partitions.map(({ id }) => id);
  }

  #decode(link: Requester, partitions: readonly number[], bytes: Uint8Array): Promise<VersionVector[]> {
    return this.#host.vectors.decodeShort({ node: this.#node, bulk: async () => link }, partitions, bytes);
  }

  /** The vectors of all partitions. */
  async all(link: Requester, timeoutMs: number): Promise<VersionVector[]> {
    return (await this.some(link, this.#allPartitions, false, timeoutMs)).items.map(({ vector }) => vector);
  }

  async some(link: Requester, partitions: number[], withFloors: boolean, timeoutMs: number): Promise<FetchedVectors> {
    if (partitions.length === 0) return { items: [], isCaughtUp: true };
    const response = await callRpc(link, SHORT_VECTORS, { partitions, withFloors }, timeoutMs);
    if (withFloors && !response.floors) throw new InputError("bad-frame", "expected floors");
    const vectors = await this.#decode(link, partitions, response.vectors);
    const floors = response.floors ? this.#host.vectors.decodeFloors(response.floors, vectors) : [];
    const items = vectors.map((vector, at) => ({
      partition: partitions[at] as number,
      vector,
      floor: floors[at] ?? NO_FLOOR,
    }));
    return { items, isCaughtUp: response.levelled };
  }
}
