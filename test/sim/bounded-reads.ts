import type { Answer, Asker } from "./asker.ts";
import type { Violations } from "./checkers/history.ts";
import { type Customer, opsPath, PROMISED, recordPath } from "./customer.ts";
import { pick } from "./workload.ts";

const THINK_MS = 700;
const KEYS = ["news.0", "news.1"];
const BOUNDS_MS = [0, 300, 2_000, 5_000];
/** The clocks of simulated machines run fast or slow by less than this. */
const DRIFT = 0.001;

interface Confirmed {
  readonly name: string;
  readonly key: string;
  readonly atMs: number;
}

/** Adds elements at `w=node`, and reads with `maxStaleness`: what was confirmed longer ago is there, or its writer is named as late. */
export class BoundedReads implements Customer {
  readonly #asker: Asker;
  readonly #confirmed: Confirmed[] = [];
  readonly #missing: { readonly name: string; readonly text: string }[] = [];

  constructor(asker: Asker) {
    this.#asker = asker;
  }

  async work(untilMs: number): Promise<void> {
    const { cluster, rng } = this.#asker;
    const repeat = async (step: (i: number) => Promise<void>): Promise<void> => {
      for (let i = 0; cluster.kernel.nowMs < untilMs; i++) {
        await cluster.kernel.sleep(1 + rng.below(THINK_MS));
        await step(i);
      }
    };
    await Promise.all([repeat((i) => this.#write(`item.${i}`)), repeat(() => this.#read())]);
  }

  async #write(name: string): Promise<void> {
    const { cluster, rng, nodes } = this.#asker;
    const key = pick(KEYS, rng);
    const ask = { method: "POST", path: `${opsPath(key)}?w=node`, headers: { "starling-reason": name } };
    const answer = await this.#asker.once(pick(nodes, rng), {
      ...ask,
      body: { ops: [{ op: "add", elements: [name] }] },
    });
    if (answer?.status === 200) this.#confirmed.push({ name, key, atMs: cluster.kernel.nowMs });
  }

  async #read(): Promise<void> {
    const { cluster, rng, nodes } = this.#asker;
    const [node, maxMs, without] = [pick(nodes, rng), pick(BOUNDS_MS, rng), rng.below(2)];
    const key = rng.below(3) === 0 ? null : pick(KEYS, rng);
    const target = key === null ? `/v1/kv/${PROMISED}?prefix=news.&values&` : `${recordPath(key)}?`;
    const dueMs = cluster.kernel.nowMs - maxMs * (1 + DRIFT);
    const due = this.#confirmed.filter((one) => one.atMs < dueMs && (key ?? one.key) === one.key);
    const path = `${target}maxStaleness=${maxMs}ms&without=${without}`;
    const answer = await this.#asker.once(node, { method: "GET", path });
    if (!answer || (answer.status !== 200 && answer.status !== 404)) return;
    const late = answer.headers.get("starling-late")?.split(", ") ?? [];
    const text = `GET ${path} at ${node}, ${Math.round(cluster.kernel.nowMs)} ms`;
    if (key !== null && late.length > without) this.#missing.push({ name: late.join(), text });
    for (const one of due)
      if (!answer.text.includes(`"${one.name}"`) && !this.#isExcused(one, answer, late))
        this.#missing.push({ name: one.name, text });
  }

  /** The promise covers the writes of present owners that still have them. */
  #isExcused({ name, key }: Confirmed, answer: Answer, late: readonly string[]): boolean {
    const { cluster, replicas } = this.#asker;
    const replica = this.#asker.replicaOf(key);
    const [write] = replicas.all.flatMap(({ ledger }) => ledger.byTag.get(name) ?? []);
    if (!write) return false;
    const { node: writer } = write;
    if (late.includes(writer)) return true;
    if (replicas.excuses.forLostCopy("bounded-read-misses", write, writer, cluster.kernel.nowMs)) return true;
    const owners = replica.at(answer.headers.get("starling-node") ?? answer.node)?.owners;
    const isOwner = !replica.ledger.disks.givenUp.has(writer) && (owners?.all.some(({ id }) => id === writer) ?? true);
    return !isOwner && replicas.excuses.forLimit("bounded-read-without-writer", write);
  }

  async check(violations: Violations): Promise<void> {
    for (const { name, text } of this.#missing)
      if (!this.#asker.replicas.excuseRequest("bounded-read-misses", name))
        violations.add("bounded reads are new", `${text}: it lacks ${name}`);
  }
}
