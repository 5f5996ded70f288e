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

/** Starts each request at its time, whether the earlier ones have ended or not. A request gets the time at which it was
 *  due, so that its latency can include the wait. The first request that fails ends the load. */
export async function atRate<T>(
  perSecond: number,
  isOver: (n: number) => boolean,
  send: (n: number, dueMs: number) => Promise<T>,
): Promise<T[]> {
  const startMs = performance.now();
  const running: Promise<T>[] = [];
  let hasFailed = false;
  for (let n = 0; !hasFailed && !isOver(n); n++) {
    const dueMs = startMs + (1_000 * n) / perSecond;
    if (dueMs > performance.now()) await sleep(dueMs - performance.now());
    const sent = send(n, dueMs);
    sent.catch(() => {
      hasFailed = true;
    });
    running.push(sent);
  }
  return Promise.all(running);
}

/** Returns the latencies in ms, from when each request was due, and Infinity for a failure. */
export async function openLoop({ urls, perSecond, seconds }: OpenLoop): Promise<number[]> {
  const agent = new Agent({ keepAlive: true });
  const clients = urls.map((url) => new Client(agent, url));
  const send = async (n: number, dueMs: number): Promise<number> => {
    const client = clients[(n >> 1) % clients.length] as Client;
    const isOk = await (n % 2 === 0 ? client.put() : client.get());
    return isOk ? performance.now() - dueMs : Number.POSITIVE_INFINITY;
  };
  const latenciesMs = await atRate(perSecond, (n) => n >= seconds * perSecond, send);
  agent.destroy();
  return latenciesMs;
}
