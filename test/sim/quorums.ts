import type { Asker } from "./asker.ts";
import type { Violations } from "./checkers/history.ts";
import { type Customer, opsPath, recordPath } from "./customer.ts";
import { pick } from "./workload.ts";

const THINK_MS = 1_200;
const KEY = "minutes";

/** Adds at `w=quorum`, and reads at `r=quorum`: what was answered before is there, from whichever side of a cut. */
export class Quorums implements Customer {
  readonly #asker: Asker;
  readonly #missing: { readonly names: readonly string[]; readonly text: string }[] = [];

  constructor(asker: Asker) {
    this.#asker = asker;
  }

  async work(untilMs: number): Promise<void> {
    const { cluster, rng, nodes } = this.#asker;
    const answered: string[] = [];
    for (let i = 0; cluster.kernel.nowMs < untilMs; i++) {
      await cluster.kernel.sleep(1 + rng.below(THINK_MS));
      if (rng.below(2) === 0) {
        const name = `minute.${i}`;
        const ask = { method: "POST", path: `${opsPath(KEY)}?w=quorum`, headers: { "starling-reason": name } };
        const body = { ops: [{ op: "add", elements: [name] }] };
        const answer = await this.#asker.once(pick(nodes, rng), { ...ask, body });
        if (answer?.status === 200) answered.push(name);
      } else await this.#read(pick(nodes, rng), [...answered]);
    }
  }

  async #read(node: string, before: readonly string[]): Promise<void> {
    const answer = await this.#asker.once(node, { method: "GET", path: `${recordPath(KEY)}?r=quorum` });
    if (!answer || (answer.status !== 200 && answer.status !== 404)) return;
    const has = new Set(answer.status === 200 ? (JSON.parse(answer.text) as string[]) : []);
    const names = before.filter((name) => !has.has(name));
    const text = `at ${node}, ${Math.round(this.#asker.cluster.kernel.nowMs)} ms`;
    if (names.length > 0) this.#missing.push({ names, text });
  }

  async check(violations: Violations): Promise<void> {
    const { replicas } = this.#asker;
    const { ledger, isShard } = this.#asker.replicaOf(KEY);
    // Without a holder that was given up, fewer than half of the holders may have a write.
    const isGivenUp = (name: string): boolean =>
      isShard && [...ledger.disks.givenUp].some((node) => ledger.byTag.get(name)?.[0]?.everAt.has(node));
    for (const { names, text } of this.#missing)
      for (const name of names)
        if (!replicas.isLost(name) && !isGivenUp(name))
          violations.add("quorum reads are new", `${text}: ${name} was answered at w=quorum, and r=quorum lacks it`);
  }
}
