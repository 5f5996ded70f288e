import type { Asker } from "./asker.ts";
import type { Violations } from "./checkers/history.ts";
import { checkNamed, type SentRequest } from "./checkers/named-records.ts";
import { type Customer, PROMISED } from "./customer.ts";
import { pick } from "./workload.ts";

const KEY = "notes";
const PATH = `/v1/documents/${PROMISED}/${KEY}`;
const PLAIN = { "content-type": "text/plain" };
const THINK_MS = 1_500;

/** Puts the whole text of a document, each time another one, and reads it where a balancer leads. */
export class Texts implements Customer {
  readonly #asker: Asker;
  readonly #sent: SentRequest[] = [];
  readonly #old: string[] = [];

  constructor(asker: Asker) {
    this.#asker = asker;
  }

  async work(untilMs: number): Promise<void> {
    const { cluster, rng, nodes } = this.#asker;
    for (let i = 0; cluster.kernel.nowMs < untilMs; i++) {
      await cluster.kernel.sleep(1 + rng.below(THINK_MS));
      if (rng.below(2) === 0) await this.#put(`text.${i}`);
      else await this.#read(pick(nodes, rng));
    }
  }

  async #put(name: string): Promise<void> {
    // The text depends on what a node had: here it matters only who takes which request.
    const request = { name, effects: [] };
    this.#sent.push({ request, isDone: false });
    const body = new TextEncoder().encode(`${name}\n`);
    await this.#asker.named(name, { method: "PUT", path: PATH, headers: PLAIN, body });
  }

  /** One that has not caught up has another node answer, which says its name. */
  async #read(node: string): Promise<void> {
    const isReady = (): boolean =>
      this.#asker.isInHome ? !this.#asker.behind(KEY).includes(node) : this.#asker.isReady(node);
    let wasReady = isReady();
    // Checked when the response leaves the node, which may have crashed by the time that the response arrives.
    const onAnswered = (): void => {
      wasReady ||= isReady();
    };
    const answer = await this.#asker.once(node, { method: "GET", path: PATH }, { onAnswered });
    if (answer?.status !== 200 || wasReady) return;
    if ((answer.headers.get("starling-node") ?? node) === node)
      this.#old.push(`${node} showed a document before it had caught up, at ${this.#asker.cluster.kernel.nowMs}`);
  }

  async check(violations: Violations): Promise<void> {
    for (const text of this.#old) violations.add("documents are no older than reads", text);
    checkNamed(`${PROMISED}/${KEY}`, this.#sent, [], this.#asker.ledgerOf(KEY), violations);
  }
}
