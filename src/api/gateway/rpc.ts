import type { Database } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import type { ReadRequest } from "../../replica/api.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";

export { ANSWER_BYTES_MAX } from "../../replica/api.ts";

// Lets a gateway call the same gateway on another node, over the links between nodes. The calling node has checked its client's rights.

/** No path of the HTTP API has this prefix, and clients can't send requests over these links. */
const PREFIX = "/$gateway/";
/** The header that marks a gateway's response. A node that doesn't run the gateway returns 404, as for any unknown path. */
const GATEWAY_HEADER = "starling-gateway";

/** Handles a request from another node. If it returns null, the calling node proceeds as if it had got no response. */
export type RpcHandler = (path: string, headers: ReadRequest["headers"]) => Promise<BufferedResponse | null>;

/** The links to other nodes. */
export interface Peers {
  /** Sends the request to any node that is ready; null if no such node is reachable. */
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

  /** Returns the response of a node that is ready, or null as soon as this node can respond itself. Throws 503 `catching-up`. */
  whileBehind(path: string, headers: ReadRequest["headers"] = {}): Promise<BufferedResponse | null> {
    const request = this.#requestOf(path, headers);
    return this.#db.rows.everywhere.untilReadable(async () => withoutGatewayHeader(await this.#others.read(request)));
  }

  /** Null if the node can't be reached, or doesn't run this gateway. */
  async call(
    node: string,
    path: string,
    headers: ReadRequest["headers"] = {},
    timeoutMs?: number,
  ): Promise<BufferedResponse | null> {
    try {
      return withoutGatewayHeader(await this.#others.askNode(node, this.#requestOf(path, headers), timeoutMs));
    } catch (error) {
      if (error instanceof LinkError || error instanceof InputError) return null;
      throw error;
    }
  }

  #requestOf(path: string, headers: ReadRequest["headers"]): ReadRequest {
    return { target: `${PREFIX}${this.#gateway}/${path}`, headers };
  }
}

function withoutGatewayHeader(response: BufferedResponse | null): BufferedResponse | null {
  if (response?.headers[GATEWAY_HEADER] === undefined) return null;
  const { [GATEWAY_HEADER]: _, ...headers } = response.headers;
  return { ...response, headers };
}

/** Null if the request is not for one of these gateways. */
export function answerOthers(
  handlers: ReadonlyMap<string, RpcHandler>,
  { target, headers }: ReadRequest,
): Promise<BufferedResponse> | null {
  if (!target.startsWith(PREFIX)) return null;
  const [gateway = ""] = target.slice(PREFIX.length).split("/", 1);
  const response = handlers.get(gateway)?.(target.slice(PREFIX.length + gateway.length + 1), headers);
  const withGatewayHeader = (buffered: BufferedResponse): BufferedResponse => ({
    ...buffered,
    headers: { ...buffered.headers, [GATEWAY_HEADER]: gateway },
  });
  return (
    response?.then((buffered) => (buffered ? withGatewayHeader(buffered) : { status: 503, headers: {}, body: null })) ??
    null
  );
}
