import { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { EMPTY_BYTES, utf8 } from "../../kernel/bytes.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { callRpc, type RequestOf, type ResponseOf } from "../../runtime/transport/rpc.ts";
import type { Replica } from "../replica.ts";
import { READ_HTTP } from "../sync/messages.ts";
import { ANSWER_BYTES_MAX, type ReadRequest } from "../types/records.ts";

// Read forwarding, so that clients get responses from a node that is still catching up.

/** How long the receiving node waits for entries that the forwarding node has and it is missing. Pushes arrive
 *  quickly. */
const CATCH_UP_MS = 500;
const TIMEOUT_MS = 5_000;

/** Sends reads that this node can't answer to a node that is ready. A read goes one hop, never two. */
export class ReadForwarder {
  readonly #replica: Replica;
  readonly #handleLocally: (request: ReadRequest, from: string) => Promise<BufferedResponse>;

  /** @param answerHere answers a request as this node does for its own clients */
  constructor(replica: Replica, answerHere: (request: ReadRequest, from: string) => Promise<BufferedResponse>) {
    this.#replica = replica;
    this.#handleLocally = answerHere;
    replica.peerListener.rpc.handle(READ_HTTP, (request, { node }) => this.#handleForwarded(request, node));
  }

  /** The calls to any ready node and to a specific node, as bound functions. */
  asOthers(): { readonly read: ReadForwarder["ask"]; readonly askNode: ReadForwarder["askNode"] } {
    return { read: (request) => this.ask(request), askNode: (...args) => this.askNode(...args) };
  }

  /** Null if no node that can be reached is ready. */
  async ask(request: ReadRequest): Promise<BufferedResponse | null> {
    for (const peer of this.#replica.readiness.peers()) {
      if (!peer.isUp) continue;
      const vectors = this.#replica
        .written()
        .map((vector, partition) => this.#replica.durability.unacknowledged(peer.node, { partition, vector }).encode());
      try {
        // Use the bulk link, so that pushes don't wait behind large responses.
        const link = await peer.bulk();
        const response = await callRpc(link, READ_HTTP, { ...request, vectors }, TIMEOUT_MS);
        if (response) return { ...response, body: response.body.length === 0 ? null : response.body };
      } catch (error) {
        // The next peer may be reachable, or support this call.
        if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      }
    }
    return null;
  }

  /** Sends a request about a node (or this one) to that node, even if it isn't ready. Rejects with LinkError if the
   *  node is unreachable or can't respond. */
  async askNode(node: string, request: ReadRequest, timeoutMs: number = TIMEOUT_MS): Promise<BufferedResponse> {
    if (node === this.#replica.node) return this.#handleLocally(request, node);
    const peer = this.#replica.readiness.peers().find((candidate) => candidate.node === node);
    if (!peer?.isUp) throw new LinkError(`there is no link to ${node}`);
    const link = await peer.bulk();
    const response = await callRpc(link, READ_HTTP, { ...request, vectors: [] }, timeoutMs);
    if (!response) throw new LinkError(`${node} can't answer now`);
    return response;
  }

  async #handleForwarded(
    { vectors, ...request }: RequestOf<typeof READ_HTTP>,
    from: string,
  ): Promise<ResponseOf<typeof READ_HTTP>> {
    // A request without vectors is about this node, not about its data.
    if (vectors.length > 0 && !this.#replica.readiness.check().ready) return null;
    const required = vectors.map((vector, partition) => ({ partition, vector: VersionVector.decode(vector) }));
    if ((await this.#replica.waitFor(required, CATCH_UP_MS)).length > 0) return null;
    const response = await this.#handleLocally(request, from);
    const sent = typeof response.body === "string" ? utf8(response.body) : (response.body ?? EMPTY_BYTES);
    return sent.length > ANSWER_BYTES_MAX ? null : { ...response, body: sent };
  }
}
