import { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { EMPTY_BYTES, utf8 } from "../../core/kernel/bytes.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { callRpc, type RequestOf, type ResponseOf } from "../../runtime/transport/rpc.ts";
import type { Replica } from "../replica.ts";
import { READ_HTTP } from "../sync/messages.ts";
import { ANSWER_BYTES_MAX, type ReadRequest } from "../types/records.ts";

// Read forwarding, so that clients get answers from a node that is still catching up.

/** How long the asked node waits for what this node has and it lacks: pushes arrive in a moment. */
const LEVEL_MS = 500;
const TIMEOUT_MS = 5_000;

/** Sends reads that this node can't answer to a node that is ready. A read goes one hop, never two. */
export class ReadForwarder {
  readonly #replica: Replica;
  readonly #answerHere: (request: ReadRequest, from: string) => Promise<BufferedResponse>;

  /** @param answerHere answers a request as this node does for its own clients */
  constructor(replica: Replica, answerHere: (request: ReadRequest, from: string) => Promise<BufferedResponse>) {
    this.#replica = replica;
    this.#answerHere = answerHere;
    replica.peerListener.rpc.handle(READ_HTTP, (request, { node }) => this.#answer(request, node));
  }

  /** Asks any ready node, or a certain one. */
  asOthers(): { readonly read: ReadForwarder["ask"]; readonly askNode: ReadForwarder["askNode"] } {
    return { read: (request) => this.ask(request), askNode: (...asked) => this.askNode(...asked) };
  }

  /** Null if no node that can be reached is ready. */
  async ask(request: ReadRequest): Promise<BufferedResponse | null> {
    for (const peer of this.#replica.readiness.peers()) {
      if (!peer.isUp) continue;
      const vectors = this.#replica.written().map((vector) => vector.encode());
      try {
        // Pushes must not wait behind answers, which may be long.
        const link = await peer.bulk();
        const answer = await callRpc(link, READ_HTTP, { ...request, vectors }, TIMEOUT_MS);
        if (answer) return { ...answer, body: answer.body.length === 0 ? null : answer.body };
      } catch (error) {
        // The next one may be better to reach, or know this question.
        if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      }
    }
    return null;
  }

  /** Asks one node, or this one, about itself, also if it isn't ready. Rejects with LinkError if it can't be reached or can't answer. */
  async askNode(node: string, request: ReadRequest, timeoutMs: number = TIMEOUT_MS): Promise<BufferedResponse> {
    if (node === this.#replica.node) return this.#answerHere(request, node);
    const peer = this.#replica.readiness.peers().find((one) => one.node === node);
    if (!peer?.isUp) throw new LinkError(`there is no link to ${node}`);
    const link = await peer.bulk();
    const answer = await callRpc(link, READ_HTTP, { ...request, vectors: [] }, timeoutMs);
    if (!answer) throw new LinkError(`${node} can't answer now`);
    return answer;
  }

  async #answer(
    { vectors, ...request }: RequestOf<typeof READ_HTTP>,
    from: string,
  ): Promise<ResponseOf<typeof READ_HTTP>> {
    // Who sends no vectors asks about this node, and not for its data.
    if (vectors.length > 0 && !this.#replica.readiness.check().ready) return null;
    const theirs = vectors.map((vector, partition) => ({ partition, vector: VersionVector.decode(vector) }));
    if ((await this.#replica.waitFor(theirs, LEVEL_MS)).length > 0) return null;
    const whole = await this.#answerHere(request, from);
    const sent = typeof whole.body === "string" ? utf8(whole.body) : (whole.body ?? EMPTY_BYTES);
    return sent.length > ANSWER_BYTES_MAX ? null : { ...whole, body: sent };
  }
}
