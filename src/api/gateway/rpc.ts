import { InputError } from "../../core/kernel/assert.ts";
import type { Database } from "../../db/api.ts";
import type { ReadRequest } from "../../replica/api.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";

export { ANSWER_BYTES_MAX } from "../../replica/api.ts";

// A gateway asks the same gateway of another node over the links between nodes. The asking node has checked its client's rights.

/** No path of the HTTP API begins so, and clients can't send requests over these links. */
const PREFIX = "/$gateway/";
/** Marks an answer of a gateway. A node that doesn't run the gateway answers 404 like for any unknown path. */
const MARK = "starling-gateway";

/** Answers a question of another node. After null, that node does what it does without an answer. */
export type RpcHandler = (question: string, headers: ReadRequest["headers"]) => Promise<BufferedResponse | null>;

/** The links to other nodes. */
export interface Peers {
  /** Lets a node that is ready answer; null if no such node can be reached. */
  read(request: ReadRequest): Promise<BufferedResponse | null>;
  askNode(node: string, request: ReadRequest, timeoutMs?: number): Promise<BufferedResponse>;
}

export class GatewayRpc {
  readonly #db: Database;
  readonly #others: Peers;
  readonly #gateway: string;

  constructor({ db, others }: { readonly db: Database; readonly others: Peers }, gateway: string) {
    this.#db = db;
    this.#others = others;
    this.#gateway = gateway;
  }

  /** Returns the answer of a node that is ready, or null as soon as this node may answer by itself. Throws 503 `catching-up`. */
  whileBehind(question: string, headers: ReadRequest["headers"] = {}): Promise<BufferedResponse | null> {
    const request = this.#requestOf(question, headers);
    return this.#db.rows.everywhere.untilReadable(async () => ofGateway(await this.#others.read(request)));
  }

  /** Null if the node can't be reached, or doesn't run this gateway. */
  async ask(
    node: string,
    question: string,
    headers: ReadRequest["headers"] = {},
    timeoutMs?: number,
  ): Promise<BufferedResponse | null> {
    try {
      return ofGateway(await this.#others.askNode(node, this.#requestOf(question, headers), timeoutMs));
    } catch (error) {
      if (error instanceof LinkError || error instanceof InputError) return null;
      throw error;
    }
  }

  #requestOf(question: string, headers: ReadRequest["headers"]): ReadRequest {
    return { target: `${PREFIX}${this.#gateway}/${question}`, headers };
  }
}

function ofGateway(answer: BufferedResponse | null): BufferedResponse | null {
  if (answer?.headers[MARK] === undefined) return null;
  const { [MARK]: _, ...headers } = answer.headers;
  return { ...answer, headers };
}

/** Null if the request is not for one of these gateways. */
export function answerOthers(
  answerers: ReadonlyMap<string, RpcHandler>,
  { target, headers }: ReadRequest,
): Promise<BufferedResponse> | null {
  if (!target.startsWith(PREFIX)) return null;
  const [gateway = ""] = target.slice(PREFIX.length).split("/", 1);
  const answer = answerers.get(gateway)?.(target.slice(PREFIX.length + gateway.length + 1), headers);
  const marked = (whole: BufferedResponse): BufferedResponse => ({
    ...whole,
    headers: { ...whole.headers, [MARK]: gateway },
  });
  return answer?.then((whole) => (whole ? marked(whole) : { status: 503, headers: {}, body: null })) ?? null;
}
