import { type Counter, connect, type Register, StarlingError } from "../../src/client/index.ts";
import { ANSWER_MS, until } from "./cluster.ts";
import { pause } from "./faults.ts";
import { BUCKET, Ledger } from "./ledger.ts";

interface Records {
  readonly [value: `value/${string}`]: Register<string>;
  readonly [count: `count/${string}`]: Counter;
}

/** Between two rounds of one client. */
const PAUSE_MS = 1_500;

/** Applications that write, count and delete all the time with the client library, and note what was acknowledged. Each prefers another node. */
export class UpgradeLoad {
  readonly ledger = new Ledger();
  /** Requests that the client library gave up. */
  readonly failed: string[] = [];
  /** Writes that were acknowledged. */
  confirmed = 0;
  readonly #rounds: number[];
  readonly #running: Promise<void>[];
  #isStopping = false;

  constructor(urls: readonly string[], token: string) {
    this.#rounds = urls.map(() => 0);
    this.#running = urls.map((url, i) => this.#write(i, [url, ...urls.filter((other) => other !== url)], token));
  }

  async #write(client: number, nodes: readonly string[], token: string): Promise<void> {
    const bucket = connect({ nodes, token, timeoutMs: ANSWER_MS }).bucket<Records>(BUCKET);
    for (let round = 0; !this.#isStopping; round++) {
      const key = `value/${client}-${round}` as const;
      try {
        await bucket.at(key).set(key);
        this.ledger.set(key, key);
        this.confirmed += 1;
        await bucket.at("count/all").edit((count) => count.increment());
        this.ledger.count("count/all", 1);
        this.confirmed += 1;
        if (round % 3 === 0) {
          await deleteOnceSeen(bucket.at(key));
          this.ledger.set(key, null);
          this.confirmed += 1;
        }
      } catch (error) {
        this.failed.push(`${key}: ${error}`);
      }
      this.#rounds[client] = round + 1;
      await pause(PAUSE_MS);
    }
  }

  /** Resolves once each client has made so many further rounds. */
  async rounds(count: number): Promise<void> {
    const wanted = this.#rounds.map((done) => done + count);
    await until("clients write", async () => this.#rounds.every((done, i) => done >= (wanted[i] ?? 0)), 30_000);
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#running);
  }
}

/** A delete removes what its node has seen, and the client may have changed to a node that the value has not reached yet. */
async function deleteOnceSeen(record: { delete(options: { onlyIf: "present" }): Promise<void> }): Promise<void> {
  const isDeleted = (): Promise<boolean> =>
    record.delete({ onlyIf: "present" }).then(
      () => true,
      (error: unknown) => {
        if (error instanceof StarlingError && error.status === 412) return false;
        throw error;
      },
    );
  await until("the record is deleted", isDeleted, 30_000);
}
