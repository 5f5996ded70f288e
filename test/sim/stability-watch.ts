import type { Stable } from "../../src/replica/rows/partitions.ts";
import type { Violations } from "./checkers/history.ts";
import { checkProof, type Proof } from "./checkers/stability.ts";
import type { SimCluster } from "./cluster.ts";
import type { Replicas, SimReplica } from "./replicas.ts";

/** A node proves at most four times in a heartbeat, so each proof is seen. */
const LOOKS_PER_HEARTBEAT = 8;
/** The clocks of simulated machines run fast or slow by less than this. */
const DRIFT = 0.001;

/** How many proofs were checked, and how many of them were made after a disk went back, a log was cut, or the owners changed. */
export type ProofCounts = Record<"all" | "afterSetback" | "afterLogCut" | "afterNewOwners", number>;

/** Shows the checker what each node takes as stable, and counts the cases that a run has reached. */
export class StabilityWatch {
  readonly counts: ProofCounts = { all: 0, afterSetback: 0, afterLogCut: 0, afterNewOwners: 0 };
  readonly #cluster: SimCluster;
  readonly #replicas: Replicas;
  readonly #violations: Violations;
  /** For which owners each proof was checked. */
  readonly #checked = new WeakMap<Stable, string>();
  readonly #firstOwners = new Map<SimReplica, string>();

  constructor(cluster: SimCluster, replicas: Replicas, violations: Violations) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    this.#violations = violations;
  }

  /** Goes on until the simulation ends. */
  async run(heartbeatMs: number): Promise<void> {
    for (;;) {
      for (const replica of this.#replicas.all) for (const node of this.#cluster.names) this.#look(replica, node);
      await this.#cluster.kernel.sleep(heartbeatMs / LOOKS_PER_HEARTBEAT);
    }
  }

  #look(replica: SimReplica, node: string): void {
    const [held, machine] = [replica.at(node), this.#cluster.member(node).node];
    if (!held || !machine?.alive) return;
    const others = held.owners.others.map(({ id }) => id);
    const owners = String(held.owners.all.map(({ id }) => id).sort());
    if (!this.#firstOwners.has(replica)) this.#firstOwners.set(replica, owners);
    const stables = held.stable();
    const [first] = stables;
    if (!first || this.#checked.get(first) === owners) return;
    this.#checked.set(first, owners);
    const completeMs = this.#cluster.kernel.nowMs - (machine.clock.monotonicMs() - first.completeMs) * (1 + DRIFT);
    const proof = { node, others, completeMs, vectors: stables.map((stable) => stable?.vector) };
    checkProof(proof, replica.ledger, this.#violations);
    this.#count(proof, replica, owners);
  }

  #count({ node, others, vectors, completeMs }: Proof, replica: SimReplica, owners: string): void {
    if (!vectors.some((vector) => vector?.entries().length)) return;
    const { ledger } = replica;
    const disks = [node, ...others].filter((name) => ledger.hasDisk(name)).map((name) => ledger.disk(name));
    this.counts.all += 1;
    if (disks.some(({ setbacks, setbackMs }) => setbacks > 0 && setbackMs < completeMs)) this.counts.afterSetback += 1;
    if (disks.some(({ floors }) => floors.size > 0)) this.counts.afterLogCut += 1;
    if (this.#firstOwners.get(replica) !== owners) this.counts.afterNewOwners += 1;
  }
}
