import type { Chunks } from "../chunks/chunks.ts";
import type { Api } from "../http/api/api.ts";
import type { ReadRequest } from "../replication/api.ts";
import type { Closer } from "../storage/closing.ts";
import type { WholeAnswer, World } from "../world/world.ts";
import { KeyServer } from "./hkp/key-server.ts";
import { type Answerer, answerOthers } from "./port/elsewhere.ts";
import type { Gateway } from "./port/gateway.ts";
import { Records } from "./port/records.ts";
import { ObjectStore } from "./s3/object-store.ts";
import { Services } from "./services/services.ts";

/** The gateways that have a port of their own. A gateway whose port is off does nothing until another node asks it. */
export class Gateways {
  readonly services: Services;
  readonly #all: ReadonlyMap<string, Gateway>;
  readonly #answerers: ReadonlyMap<string, Answerer>;

  constructor(api: Api, world: World, chunks: Chunks) {
    const parts = { api, world, records: new Records(api) };
    this.services = new Services(parts);
    this.#all = new Map<string, Gateway>([
      ["hkp", new KeyServer(parts)],
      ["services", this.services],
      ["s3", new ObjectStore({ ...parts, chunks })],
    ]);
    this.#answerers = new Map([...this.#all].map(([name, gateway]) => [name, gateway.answerOthers]));
  }

  /** Returns the tags that gossip should tell other members. */
  async open(closers: Closer[]): Promise<[string, string][]> {
    const tags: [string, string][] = [];
    for (const gateway of this.#all.values()) tags.push(...Object.entries(await gateway.open(closers)));
    return tags;
  }

  /** Null if the request of another node is not for a gateway. */
  answer(request: ReadRequest): Promise<WholeAnswer> | null {
    return answerOthers(this.#answerers, request);
  }
}
