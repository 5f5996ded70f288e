import type { Asker } from "./asker.ts";
import type { DiskState, Written } from "./checkers/disk-state.ts";
import type { Violations } from "./checkers/history.ts";
import { type Customer, opsPath, recordPath } from "./customer.ts";
import { pick } from "./workload.ts";

const THINK_MS = 1_200;
const KEY = "minutes";

/** True if every node that had the write when it was confirmed has lost it, and none had it back when the read began. The write may
 *  survive elsewhere, for example at a holder whose joining was cancelled. */
export function isLostByItsQuorum(
  write: Written,
  diskOf: (node: string) => Pick<DiskState, "takenAway" | "regainedMs">,
  { confirmedMs, beganMs }: { readonly confirmedMs: number; readonly beganMs: number },
): boolean {
  const quorum = [...write.everAt].filter(([, sinceMs]) => sinceMs <= confirmedMs).map(([node]) => diskOf(node));
  return quorum.every(({ takenAway, regainedMs }) => takenAway.has(write) || (regainedMs.get(write) ?? 0) > beganMs);
}

/** Adds at `w=quorum`, and reads at `r=quorum`: what was answered before is there, from whichever side of a cut. */
export class Quorums implements Customer {
  readonly #asker: Asker;
  /** When each write was confirmed. */
  readonly #confirmedMs = new Map<string, number>();
  readonly #missing: { readonly name: string; readonly text: string }[] = [];

  constructor(asker: Asker) {
    this.#asker = asker;
  }

  async work(untilMs: number): Promise<void> {
    const { cluster, rng, nodes } = this.#asker;
    for (let i = 0; cluster.kernel.nowMs < untilMs; i++) {
      await cluster.kernel.sleep(1 + rng.below(THINK_MS));
      if (rng.below(2) === 0) {
        const name = `minute.${i}`;
        const ask = { method: "POST", path: `${opsPath(KEY)}?w=quorum`, headers: { "starling-reason": name } };
        const body = { ops: [{ op: "add", elements: [name] }] };
        const answer = await this.#asker.once(pick(nodes, rng), { ...ask, body });
        if (answer?.status === 200) this.#confirmedMs.set(name, cluster.kernel.nowMs);
      } else await this.#read(pick(nodes, rng), [...this.#confirmedMs.keys()]);
    }
  }

  async #read(node: string, before: readonly string[]): Promise<void> {
    const beganMs = this.#asker.cluster.kernel.nowMs;
    const answer = await this.#asker.once(node, { method: "GET", path: `${recordPath(KEY)}?r=quorum` });
    if (!answer || (answer.status !== 200 && answer.status !== 404)) return;
    const has = new Set(answer.status === 200 ? (JSON.parse(answer.text) as string[]) : []);
    const text = `at ${node}, ${Math.round(this.#asker.cluster.kernel.nowMs)} ms`;
    for (const name of before)
      if (!has.has(name) && !this.#isWithoutHolder(name) && !this.#isLostByAll(name, beganMs))
        this.#missing.push({ name, text });
  }

  #isLostByAll(name: string, beganMs: number): boolean {
    const { ledger } = this.#asker.replicaOf(KEY);
    const [write] = ledger.byTag.get(name) ?? [];
    const times = { confirmedMs: this.#confirmedMs.get(name) ?? 0, beganMs };
    if (!write || !isLostByItsQuorum(write, (node) => ledger.disk(node), times)) return false;
    return this.#asker.replicas.excuses.forLostCopy("quorum-read-misses", write, write.node, Number.POSITIVE_INFINITY);
  }

  /** True if a holder that had confirmed this write has been given up. Fewer than half of the holders may then have the write. */
  #isWithoutHolder(name: string): boolean {
    const { ledger, isShard } = this.#asker.replicaOf(KEY);
    const [write] = ledger.byTag.get(name) ?? [];
    if (!isShard || !write) return false;
    const hadConfirmed = (node: string): boolean =>
      (write.everAt.get(node) ?? Number.POSITIVE_INFINITY) <= (this.#confirmedMs.get(name) ?? 0);
    const { excuses } = this.#asker.replicas;
    return [...ledger.disks.givenUp].some(hadConfirmed) && excuses.forLimit("quorum-read-without-holder", write);
  }

  async check(violations: Violations): Promise<void> {
    for (const { name, text } of this.#missing)
      if (!this.#asker.replicas.excuseRequest("quorum-read-misses", name))
        violations.add("quorum reads are new", `${text}: ${name} was answered at w=quorum, and r=quorum lacks it`);
  }
}
