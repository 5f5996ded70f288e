import { InputError } from "../../kernel/assert.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { ReadRequest, ReplicaApi } from "../api.ts";

// Lists the peers from which chunks can be fetched, and sends requests to them.

/** No path of the HTTP API has this prefix, and clients can't send requests over the links between nodes. */
export const PREFIX = "/$chunks/";
/** A chunk shares its link with other traffic, and bandwidth between regions may be limited. A broken link fails
 *  sooner. */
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

  /** The owners that respond, those of this region first. */
  get live(): NodeId[] {
    const near = this.near;
    return [...near, ...this.#responsive().flatMap(({ node }) => (near.includes(node) ? [] : [node]))];
  }

  /** The owners in this region that respond. */
  get near(): NodeId[] {
    return this.#responsive().flatMap(({ node, region }) => (region === this.#replica.region ? [node] : []));
  }

  #responsive(): ReturnType<ReplicaApi["heard"]> {
    return this.#replica.heard().filter(({ isSilent }) => !isSilent);
  }

  /** Null if the node did not carry out the request, and undefined if no response came. */
  async ask(
    node: NodeId,
    path: string,
    sent?: Uint8Array,
    timeoutMs: number = TIMEOUT_MS,
  ): Promise<Uint8Array | null | undefined> {
    try {
      const { status, body } = await this.#askNode(node, { target: PREFIX + path, headers: {}, body: sent }, timeoutMs);
      return status === 200 && body instanceof Uint8Array ? body : null;
    } catch (error) {
      if (error instanceof LinkError || error instanceof InputError) return undefined;
      throw error;
    }
  }
}
