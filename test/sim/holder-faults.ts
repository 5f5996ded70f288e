import type { Step } from "../../src/control/holder-commands.ts";
import type { Holders } from "../../src/control/homes.ts";
import { InputError } from "../../src/kernel/assert.ts";
import { type Rng, shuffle } from "../../src/kernel/rng.ts";
import { holdersOf } from "../../src/placement/map.ts";
import { OutcomeUnknown } from "../../src/plane/api.ts";
import type { SimCluster } from "./cluster.ts";
import { hasDamage } from "./disk-faults.ts";
import type { Replicas, SimReplica } from "./replicas.ts";
import { pick } from "./workload.ts";

const AGREE_MS = 3_000;
/** So long one holder misses writes before a node comes, and so long that node then reaches only this holder: it waits 15 s for
 *  holders that gossip reports as alive. */
const BEHIND_MS = 2_000;
const APART_MS = 18_000;

/** Lets holders come and go at random, whatever the home's settings ask for: the rules must hold for any steward. */
export class HolderTrouble {
  readonly #cluster: SimCluster;
  readonly #replicas: Replicas;
  readonly #rng: Rng;

  constructor(cluster: SimCluster, replicas: Replicas, rng: Rng) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    this.#rng = rng;
  }

  /** Proposes one step at this node, by the table that the node knows. */
  async strike(name: string): Promise<void> {
    if (this.#replicas.shards.length === 0) return;
    const replica = pick(this.#replicas.shards, this.#rng);
    const state = this.#cluster.member(name).running?.plane.state;
    const holders = state && holdersOf(state, replica.shard);
    const step = holders && this.#draw(replica, holders);
    if (!step) return;
    if (step.step === "give-up") replica.ledger.disks.givenUp.add(step.node);
    const isApart = step.step === "come" && holders.holds.length > 2 && this.#rng.below(3) === 0;
    if (isApart) await this.#comeApart(name, replica, step, holders.holds);
    else await this.#propose(name, step);
  }

  /** Lets a node take the place of one holder while another holder is cut off. */
  async replaceWhileAbsent(name: string): Promise<void> {
    const { kernel, names } = this.#cluster;
    const [shard, state] = [this.#replicas.shards[0]?.shard, this.#cluster.member(name).running?.plane.state];
    const holds = (shard && state && holdersOf(state, shard)?.holds) ?? [];
    const [absent, instead] = shuffle(
      holds.filter((node) => node !== name),
      this.#rng,
    );
    const node = names.find((other) => !holds.includes(other) && this.#replicas.isInside(other));
    if (!shard || !absent || !instead || !node) return;
    for (const other of [...holds, node]) if (other !== absent) kernel.cut(absent, other);
    await kernel.sleep(BEHIND_MS);
    void this.#propose(name, { step: "come", shard: shard.number, node, instead });
    await kernel.sleep(2 * APART_MS);
    for (const other of [...holds, node]) if (other !== absent) kernel.heal(absent, other);
  }

  #draw(replica: SimReplica, { holds, change }: Holders): Step | null {
    const [shard, percent] = [replica.shard.number, this.#rng.below(100)];
    const others = this.#cluster.names.filter((node) => !holds.includes(node));
    // The cluster has to refuse a node outside the home's regions.
    const spare = percent % 5 === 0 ? others : others.filter((node) => this.#replicas.isInside(node));
    // What is damaged at one holder may be sound only at the one that would go.
    const mayGo = holds.length > 1 && !hasDamage(replica);
    if (percent < 15 && mayGo) return { step: "give-up", shard, node: pick(holds, this.#rng) };
    if (change) return percent < 60 ? { step: "cancel", shard, node: change.node } : null;
    if (spare.length > 0 && percent < 85) {
      const instead = holds.length > 0 && this.#rng.below(3) > 0 ? pick(holds, this.#rng) : null;
      return { step: "come", shard, node: pick(spare, this.#rng), instead };
    }
    return mayGo ? { step: "go", shard, node: pick(holds, this.#rng) } : null;
  }

  /** Of all holders, the node that comes reaches only one that is behind. Random cuts hardly ever bring this about. */
  async #comeApart(name: string, { shard }: SimReplica, step: Step, holds: readonly string[]): Promise<void> {
    const { kernel } = this.#cluster;
    const [late = "", ...most] = shuffle([...holds], this.#rng);
    for (const node of most) kernel.cut(late, node);
    await kernel.sleep(BEHIND_MS);
    const plane = this.#cluster.member(step.node).running?.plane;
    const stop = plane?.onChange(() => {
      if (!plane.state || holdersOf(plane.state, shard)?.change?.node !== step.node) return;
      for (const node of most) kernel.cut(step.node, node);
    });
    void this.#propose(name, step);
    await kernel.sleep(APART_MS);
    stop?.();
    for (const node of most) for (const other of [late, step.node]) kernel.heal(other, node);
  }

  /** The step may be refused, or agreed long after its time. */
  async #propose(name: string, step: Step): Promise<void> {
    const { kernel } = this.#cluster;
    kernel.note("fault", JSON.stringify(step), name);
    const wish = { kind: "change-holders", by: "tester", reason: null, ifVersion: null } as const;
    const proposed = this.#cluster.member(name).running?.plane.propose({ ...wish, steps: [step] }, AGREE_MS);
    const ended = proposed?.catch((error: unknown) => {
      if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
    });
    // The promises of a process that is killed never resolve.
    await Promise.race([ended, kernel.sleep(AGREE_MS)]);
  }
}
