import type { ReadRequest } from "../../replica/api.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import type { Closer } from "../../storage/close-all.ts";
import { Services } from "../consul/services.ts";
import { KeyServer } from "../hkp/key-server.ts";
import { serveRedis } from "../redis/redis.ts";
import { ObjectStore } from "../s3/object-store.ts";
import type { Gateway, GatewayParts } from "./gateway.ts";
import { answerOthers, type RpcHandler } from "./rpc.ts";

/** The gateways that have a port of their own. A gateway whose port is off does nothing until another node calls it. */
export class Gateways {
  readonly services: Services;
  readonly #all: ReadonlyMap<string, Gateway>;
  readonly #handlers: ReadonlyMap<string, RpcHandler>;
  readonly #openRedis: (closers: Closer[]) => Promise<void>;

  constructor(parts: GatewayParts) {
    this.services = new Services(parts);
    this.#all = new Map<string, Gateway>([
      ["hkp", new KeyServer(parts)],
      ["services", this.services],
      ["s3", new ObjectStore({ ...parts, bodies: parts.db.bodies })],
    ]);
    this.#handlers = new Map(
      [...this.#all].flatMap(([name, { answerOthers }]) => (answerOthers ? [[name, answerOthers]] : [])),
    );
    this.#openRedis = serveRedis(parts);
  }

  /** Opens all gateways, and returns the tags to gossip to other members. */
  async open(closers: Closer[]): Promise<[string, string][]> {
    const tags: [string, string][] = [];
    for (const gateway of this.#all.values()) tags.push(...Object.entries(await gateway.open(closers)));
    await this.#openRedis(closers);
    return tags;
  }

  /** Null if the request of another node is not for a gateway. */
  answer(request: ReadRequest): Promise<BufferedResponse> | null {
    return answerOthers(this.#handlers, request);
  }
}
