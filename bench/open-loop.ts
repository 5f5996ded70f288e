import { Agent, request } from "node:http";
import { sleep } from "./member.ts";
import { newKey, newValue, Session } from "./workloads.ts";

export interface OpenLoop {
  /** Of nodes; they take turns. */
  readonly urls: readonly string[];
  readonly perSecond: number;
  readonly seconds: number;
}

/** Half of the requests PUT a new key, and half GET the last key that their node has acknowledged. */
class Client {
  readonly #agent: Agent;
  readonly #url: string;
  readonly #session = new Session();
  #written: string | undefined;

  constructor(agent: Agent, url: string) {
    this.#agent = agent;
    this.#url = url;
  }

  async put(): Promise<boolean> {
    const key = newKey();
    const isOk = await this.#ask("PUT", key, this.#session.writeHeaders(), newValue());
    if (isOk) this.#written = key;
    return isOk;
  }

  /** Writes instead while there is nothing to read. */
  get(): Promise<boolean> {
    if (this.#written === undefined) return this.put();
    return this.#ask("GET", `${this.#written}?r=session`, this.#session.readHeaders());
  }

  #ask(method: string, path: string, headers: Record<string, string>, body?: string): Promise<boolean> {
    return new Promise((resolve) => {
      const asked = request(`${this.#url}/v1/kv/bench/${path}`, { agent: this.#agent, method, headers }, (response) => {
        this.#session.keep(response.headers["starling-session"]);
        response.resume();
        response.once("end", () => resolve((response.statusCode ?? 500) < 300));
      });
      asked.once("error", () => resolve(false));
      asked.end(body);
    });
  }
}

/** Sends each request at its time, whether those before were answered or not. Latencies in ms, from when each was due, so that
 *  one that had to wait counts in full; Infinity for a failure. */
export async function openLoop({ urls, perSecond, seconds }: OpenLoop): Promise<number[]> {
  const agent = new Agent({ keepAlive: true });
  const clients = urls.map((url) => new Client(agent, url));
  const startMs = performance.now();
  const running: Promise<number>[] = [];
  for (let n = 0; n < seconds * perSecond; n++) {
    const dueMs = startMs + (1000 * n) / perSecond;
    const waitMs = dueMs - performance.now();
    if (waitMs > 0) await sleep(waitMs);
    const client = clients[(n >> 1) % clients.length] as Client;
    const asked = n % 2 === 0 ? client.put() : client.get();
    running.push(asked.then((ok) => (ok ? performance.now() - dueMs : Number.POSITIVE_INFINITY)));
  }
  const latenciesMs = await Promise.all(running);
  agent.destroy();
  return latenciesMs;
}
