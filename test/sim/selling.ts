import type { Rng } from "../../src/kernel/rng.ts";
import type { Asker } from "./asker.ts";
import type { Violations } from "./checkers/history.ts";
import { forkOfShare } from "./checkers/lost-shares.ts";
import type { NamedRequest } from "./checkers/named.ts";
import { checkNamed, keptSum, keptWrites, type SentRequest, type ShownRecord } from "./checkers/named-records.ts";
import { type Customer, opsPath, PROMISED, recordPath } from "./customer.ts";

const TICKETS = "tickets";
const FIRST = 8;
const THINK_MS = 800;

/** Sells from a counter with bounds, and books deliveries that are repeated until answered: there are as many as were delivered. */
export class Selling implements Customer {
  readonly #asker: Asker;
  readonly #sent: (SentRequest & { isDone: boolean })[] = [];

  constructor(asker: Asker) {
    this.#asker = asker;
  }

  async prepare(): Promise<void> {
    const begin = { op: "bound", value: FIRST, min: 0 };
    await this.#ask({ name: "tickets", effects: [{ kind: "count", by: FIRST }] }, begin, "?w=all");
  }

  async work(untilMs: number): Promise<void> {
    const { rng } = this.#asker;
    await Promise.all([0, 1].map((seller) => this.#sell(`seller${seller}`, rng.fork(), untilMs)));
  }

  async #sell(seller: string, rng: Rng, untilMs: number): Promise<void> {
    const { kernel } = this.#asker.cluster;
    for (let i = 0; ; i++) {
      await kernel.sleep(1 + rng.below(THINK_MS));
      if (kernel.nowMs >= untilMs) return;
      const by = rng.below(6) === 0 ? 5 : -1 - rng.below(3);
      const op = by > 0 ? { op: "giveBack", by } : { op: "take", by: -by };
      await this.#ask({ name: `${seller}.${i}`, effects: [{ kind: "count", by }] }, op);
    }
  }

  async #ask(request: NamedRequest, op: object, query = ""): Promise<void> {
    const sent = { request, isDone: false };
    this.#sent.push(sent);
    const ask = { method: "POST", path: opsPath(TICKETS) + query, body: { ops: [op] } };
    const answer = await this.#asker.named(request.name, ask);
    sent.isDone = answer !== null && answer.status < 300;
  }

  async check(violations: Violations): Promise<void> {
    const { cluster, nodes } = this.#asker;
    const ledger = this.#asker.ledgerOf(TICKETS);
    const id = `${PROMISED}/${TICKETS}`;
    const fork = forkOfShare(keptWrites(id, nodes[0] ?? "", ledger));
    if (violations.excuses.forLost("share-forked", fork)) return checkNamed(id, this.#sent, [], ledger, violations);
    const left = keptSum(id, this.#sent, nodes[0] ?? "", ledger, violations.excuses);
    if (left < 0) violations.add("nothing is oversold", `${-left} tickets more were sold than there were`);
    const read = async (node: string): Promise<ShownRecord> => {
      const value = await cluster.getJsonIfAny(node, recordPath(TICKETS));
      return { node, values: value === null ? [] : [value] };
    };
    const shown = await Promise.all(nodes.map(read));
    checkNamed(id, this.#sent, shown, ledger, violations);
  }
}
