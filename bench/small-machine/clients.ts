import { ClientLoops } from "../client-loops.ts";
import { type Member, sleep } from "../member.ts";
import { progress } from "../plan.ts";
import type { StarlingClient } from "../starling.ts";
import { newKey, newValue, storedKey } from "../workloads.ts";

// Clients that read and write as fast as the nodes respond, and count what happens.

const PAUSE_MS = 100;
const FAILURES_SHOWN = 5;

export class Clients {
  succeeded = 0;
  refused = 0;
  failed = 0;
  /** Reads of a stored record that got 404. */
  missing = 0;
  /** New records that were acknowledged. */
  added = 0;
  readonly #records: number;
  readonly #loops: ClientLoops;

  /** Spreads `count` clients over the nodes. @param records how many records were imported */
  constructor(nodes: readonly Member[], count: number, records: number) {
    this.#records = records;
    this.#loops = new ClientLoops(
      Array.from({ length: count }, (_, i) => (nodes[i % nodes.length] as Member).url),
      (client) => this.#send(client),
      (error) => this.#fail(error),
    );
  }

  stop(): Promise<void> {
    return this.#loops.stop();
  }

  async #send(client: StarlingClient): Promise<void> {
    const [kind, key] = [100 * Math.random(), storedKey(Math.floor(Math.random() * this.#records))];
    if (kind < 49) await client.get(key);
    else if (kind < 89) await client.put(key, newValue());
    else if (kind < 90) await client.scan(key.slice(0, 2), 100);
    else {
      await client.put(newKey(), newValue());
      this.added += 1;
    }
    this.succeeded += 1;
  }

  async #fail(error: unknown): Promise<void> {
    const status = /: HTTP\/1\.1 (\d+)/.exec(String(error))?.[1];
    if (status === "503") this.refused += 1;
    else if (status === "404") this.missing += 1;
    else this.failed += 1;
    if (this.refused + this.missing + this.failed <= FAILURES_SHOWN) progress(`a request failed: ${error}`);
    await sleep(PAUSE_MS);
  }
}
