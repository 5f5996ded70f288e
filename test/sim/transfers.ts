import type { TableRow } from "../../src/db/sql/rows.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import type { Answer, Asker } from "./asker.ts";
import type { Violations } from "./checkers/history.ts";
import type { Ledger } from "./checkers/ledger.ts";
import type { NamedRequest } from "./checkers/named.ts";
import { checkNamed } from "./checkers/named-records.ts";
import { type Part, tornAt } from "./checkers/torn.ts";
import { type Customer, PROMISED, recordPath } from "./customer.ts";
import { pick } from "./workload.ts";

/** Of all accounts; the tables of a run hold them, too. */
export const ACCOUNT = "account-";
const ACCOUNTS = ["a", "b", "c", "d"].map((name) => ACCOUNT + name);
const GETS = ACCOUNTS.map((key) => ({ action: "get", bucket: PROMISED, key }));
const THINK_MS = 1_500;

type Move = NamedRequest & Part;

interface Transfer {
  readonly moves: readonly Move[];
  isDone: boolean;
}

/** Moves amounts between accounts by atomic batches: whoever looks at all accounts finds that nothing came or went, but for what was
 *  lost with all disks that had it. */
export class Transfers implements Customer {
  readonly #asker: Asker;
  readonly #ledger: Ledger;
  readonly #transfers: Transfer[] = [];
  readonly #wrong: string[] = [];

  constructor(asker: Asker) {
    this.#asker = asker;
    this.#ledger = asker.ledgerOf(ACCOUNT);
  }

  async work(untilMs: number): Promise<void> {
    await Promise.all([this.#transfer(this.#asker.rng.fork(), untilMs), this.#look(this.#asker.rng.fork(), untilMs)]);
  }

  async #transfer(rng: Rng, untilMs: number): Promise<void> {
    const { kernel } = this.#asker.cluster;
    for (let i = 0; ; i++) {
      await kernel.sleep(1 + rng.below(THINK_MS));
      if (kernel.nowMs >= untilMs) return;
      const [from, by] = [rng.below(ACCOUNTS.length), 1 + rng.below(9)];
      const to = (from + 1 + rng.below(ACCOUNTS.length - 1)) % ACCOUNTS.length;
      const name = `transfer.${i}`;
      const moves = [this.#move(name, from, -by), this.#move(name, to, by)];
      const transfer = { moves, isDone: false };
      this.#transfers.push(transfer);
      const items = moves.map(({ key, by }) => {
        return { action: "ops", bucket: PROMISED, key, ops: [{ op: "increment", by }] };
      });
      const answer = await this.#asker.named(name, { method: "POST", path: "/v1/batch?atomic", body: { items } });
      transfer.isDone = answer?.status === 200;
    }
  }

  #move(name: string, account: number, by: number): Move {
    return { name, key: ACCOUNTS[account] ?? "", by, effects: [{ kind: "count", by }] };
  }

  /** Is this what a node may show now? */
  #isWhole(node: string, values: readonly number[]): boolean {
    const sum = sumOf(values);
    if (sum === 0) return true;
    const batches = this.#transfers.map(({ moves }) => moves);
    const holders = this.#asker.isInHome ? this.#ledger.disks.ever : [node];
    const torn = holders.map((holder) => tornAt(batches, holder, this.#ledger)).find((one) => one.sum === sum);
    return torn?.lost.every((write) => this.#asker.replicas.excuses.forLost("batch-torn", write)) ?? false;
  }

  async #look(rng: Rng, untilMs: number): Promise<void> {
    const { kernel } = this.#asker.cluster;
    while (kernel.nowMs < untilMs) {
      await kernel.sleep(1 + rng.below(THINK_MS));
      const node = pick(this.#asker.nodes, rng);
      const answer = await this.#asker.once(node, { method: "POST", path: "/v1/batch", body: { items: GETS } });
      if (answer?.status === 200) this.#add(answer);
    }
  }

  #add({ node, text }: Answer): void {
    const { results } = JSON.parse(text) as { results: readonly { status: number; value?: number }[] };
    if (results.some(({ status }) => status !== 200 && status !== 404)) return;
    const values = results.map(({ value = 0 }) => value);
    if (!this.#isWhole(node, values))
      this.#wrong.push(`${node} showed the accounts ${values} at ${Math.round(this.#asker.cluster.kernel.nowMs)} ms`);
  }

  /** What SQL may show at some moment. */
  sawTable(node: string, rows: ReadonlyMap<string, TableRow>): void {
    const values = ACCOUNTS.map((key) => Number(rows.get(key)?.values[0] ?? 0));
    const { nowMs } = this.#asker.cluster.kernel;
    if (!this.#isWhole(node, values))
      this.#wrong.push(`${node} had the accounts ${values} in its table at ${Math.round(nowMs)} ms`);
  }

  async check(violations: Violations): Promise<void> {
    for (const text of this.#wrong) violations.add("batches show whole", text);
    for (const node of this.#asker.nodes) {
      const shown = await Promise.all(ACCOUNTS.map((key) => this.#asker.cluster.getJsonIfAny(node, recordPath(key))));
      const values = shown.map((value) => Number(value ?? 0));
      if (!this.#isWhole(node, values))
        violations.add("batches show whole", `the accounts at ${node} are ${values} in the end`);
      for (const [i, key] of ACCOUNTS.entries()) {
        const sent = this.#transfers.flatMap(({ moves, isDone }) =>
          moves.filter((move) => move.key === key).map((request) => ({ request, isDone })),
        );
        checkNamed(`${PROMISED}/${key}`, sent, [{ node, values: [values[i]] }], this.#ledger, violations);
      }
    }
  }
}

export const sumOf = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0);
