import { type Bucket, type Counter, connect, type Register, StarlingError } from "../../src/client/index.ts";
import { rngFor } from "../seed.ts";
import { ANSWER_MS, until } from "./cluster.ts";
import { pause } from "./faults.ts";
import { BUCKET, Ledger } from "./ledger.ts";

const rng = rngFor("failover");

interface Records {
  readonly [value: `value/${string}`]: Register<string>;
  readonly [count: `count/${string}`]: Counter;
}

/** Of all clients together, while answers come at once. */
interface Rate {
  readonly requestsPerSecond: number;
  readonly writesPerSecond: number;
}

const ROUND_WRITES = 3;

/** Applications that use the client library with its default time-out. They count each request that the library gives up. */
export class FailoverLoad {
  readonly ledger = new Ledger();
  readonly lost: string[] = [];
  /** One for each request, until the library answered or gave up. */
  readonly latenciesMs: number[] = [];
  /** Attempts at another node than the client's first. */
  failovers = 0;
  /** Reads that lacked the client's own write, as `evenIfOlder` allows. */
  olderReads = 0;
  /** Rejects as soon as one client can't go on. */
  readonly running: Promise<unknown>;
  readonly #intervalMs: number;
  /** In a round, on average. */
  readonly #counterReads: number;
  #isStopping = false;

  /** @param clients the URLs of each client, the nearest first */
  constructor(clients: readonly (readonly string[])[], { requestsPerSecond, writesPerSecond }: Rate) {
    this.#counterReads = ROUND_WRITES * (requestsPerSecond / writesPerSecond - 1) - 1;
    this.#intervalMs = (1_000 * clients.length) / requestsPerSecond;
    this.running = Promise.all(clients.map((nodes, client) => this.#run(client, nodes)));
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.running;
  }

  async #run(client: number, nodes: readonly string[]): Promise<void> {
    const counting: typeof fetch = (url, init) => {
      if (!String(url).startsWith(`${nodes[0]}/`)) this.failovers += 1;
      return fetch(url, init);
    };
    // A node that is killed may have the only copy of a session's last write until it is back.
    const bucket = connect({ nodes, evenIfOlder: true, fetch: counting }).bucket<Records>(BUCKET);
    for (let round = 0; !this.#isStopping; round++) await this.#round(bucket, `value/${client}-${round}`, round);
  }

  /** Reads a shared counter, creates a record and counts it. Then it reads the record, and replaces or deletes it. */
  async #round(bucket: Bucket<Records>, key: `value/${string}`, round: number): Promise<void> {
    const counter = `count/${round % 10}` as const;
    // A random number of reads keeps the clients from writing in step.
    for (let left = Math.round(2 * rng.unit() * this.#counterReads); left > 0 && !this.#isStopping; left--)
      await this.#request(`get-${left}:${key}`, () => bucket.at(counter).get());
    if (this.#isStopping) return;
    const record = bucket.at(key);
    await this.#request(`create:${key}`, (idempotencyKey) => record.set("first", { idempotencyKey }));
    this.ledger.set(key, "first");
    await this.#request(`count:${key}`, (idempotencyKey) =>
      bucket.at(counter).edit((count) => count.increment(), { idempotencyKey }),
    );
    this.ledger.count(counter, 1);
    const seen = await this.#request(`read:${key}`, () => record.read());
    if (seen.value === undefined) this.olderReads += 1;
    else if (round % 3 > 0) {
      await this.#request(`replace:${key}`, (idempotencyKey) => seen.set("second", { idempotencyKey, durable: 2 }));
      this.ledger.set(key, "second");
    } else {
      // A delete removes only what its node has, so the ledger needs the condition.
      await this.#request(`delete:${key}`, (idempotencyKey) => record.delete({ idempotencyKey, onlyIf: "present" }));
      this.ledger.set(key, null);
    }
  }

  /** A lost request is repeated under its name until it is answered, because the ledger must know its outcome. */
  async #request<T>(name: string, send: (idempotencyKey: string) => Promise<T>): Promise<T> {
    const due = pause(2 * rng.unit() * this.#intervalMs);
    const startedMs = this.ledger.nowMs();
    const answer = await send(name)
      .finally(() => this.latenciesMs.push(this.ledger.nowMs() - startedMs))
      .catch((error: unknown) => {
        this.lost.push(`${(startedMs / 1_000).toFixed(2)} s ${name}: ${error}`);
        return repeat(name, send);
      });
    await due;
    return answer;
  }
}

async function repeat<T>(name: string, send: (idempotencyKey: string) => Promise<T>): Promise<T> {
  let answer: T | undefined;
  const isAnswered = async (): Promise<boolean> => {
    try {
      answer = await send(name);
      return true;
    } catch (error) {
      if (error instanceof StarlingError) return false;
      throw error;
    }
  };
  await until(`${name} is answered`, isAnswered, 3 * ANSWER_MS);
  return answer as T;
}
