import { InputError } from "../../core/kernel/assert.ts";
import type { NodeId } from "../../core/kernel/ids.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { ReadRequest, ReplicaApi } from "../api.ts";

// The peers to ask for chunks, and the way to ask them.

/** No path of the HTTP API begins so, and clients can't send requests over the links between nodes. */
export const PREFIX = "/$chunks/";
/** A chunk shares its link with others, and the bytes between regions may be limited. A link that is cut ends sooner. */
const TIMEOUT_MS = 60_000;

export type AskNode = (node: string, request: ReadRequest, timeoutMs?: number) => Promise<BufferedResponse>;

/** The other nodes, as far as chunks are concerned. */
export class ChunkPeers {
  readonly #replica: Pick<ReplicaApi, "heard" | "region">;
  readonly #askNode: AskNode;

  constructor(replica: Pick<ReplicaApi, "heard" | "region">, askNode: AskNode) {
    this.#replica = replica;
    this.#askNode = askNode;
  }

  /** The owners that answer, those of this region first. */
  get live(): NodeId[] {
    const near = this.near;
    return [...near, ...this.#answering().flatMap(({ node }) => (near.includes(node) ? [] : [node]))];
  }

  /** The owners of this region that answer. */
  get near(): NodeId[] {
    return this.#answering().flatMap(({ node, region }) => (region === this.#replica.region ? [node] : []));
  }

  #answering(): ReturnType<ReplicaApi["heard"]> {
    return this.#replica.heard().filter(({ isSilent }) => !isSilent);
  }

  /** Null if the node has not done what it was asked, and undefined if no answer came. A node of an earlier version answers 404. */
  async ask(
    node: NodeId,
    question: string,
    sent?: Uint8Array,
    timeoutMs: number = TIMEOUT_MS,
  ): Promise<Uint8Array | null | undefined> {
    try {
      const { status, body } = await this.#askNode(
        node,
        { target: PREFIX + question, headers: {}, body: sent },
        timeoutMs,
      );
      return status === 200 && body instanceof Uint8Array ? body : null;
    } catch (error) {
      if (error instanceof LinkError || error instanceof InputError) return undefined;
      throw error;
    }
  }
}
