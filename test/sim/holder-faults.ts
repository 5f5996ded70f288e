import { holdersOf } from "../../src/cluster/placement/shard-map.ts";
import type { Step } from "../../src/core/metadata/holder-commands.ts";
import type { Holders } from "../../src/core/metadata/homes.ts";
import type { Move } from "../../src/core/metadata/moves.ts";
import { type Rng, shuffle } from "../../src/kernel/rng.ts";
import type { SimCluster } from "./cluster.ts";
import { hasDamage } from "./disk-faults.ts";
import { newestState, proposeAt, sendJson } from "./homes.ts";
import type { Replicas, SimReplica } from "./replicas.ts";
import { pick } from "./workload.ts";

const AGREE_MS = 3_000;
/** So long one holder misses writes before a node comes, and so long that node then reaches only this holder: it waits 15 s for
 *  holders that gossip reports as alive. */
const BEHIND_MS = 2_000;
const APART_MS = 18_000;
/** So long a mover writes what no other holder gets, and so long these writes are still away after the mover was given up. */
const MOVER_ALONE_MS = 1_500;
const MOVER_GONE_MS = 3_000;
const AGAIN_MS = 200;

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

  /** Cuts the first mover of a shard off from the other holders, and gives it up a little later. The coordinator reaches all of them,
   *  so the next mover goes on while the entries of the first are still to come. Null if the new home has no such shard. */
  loseMover({ to, coordinator }: Move): Promise<void> | null {
    const { kernel } = this.#cluster;
    for (const replica of coordinator === null ? [] : this.#replicas.shardsOf(to)) {
      const holds = holdersOf(newestState(this.#cluster), replica.shard)?.holds ?? [];
      const [mover, ...others] = holds;
      if (!coordinator || !mover || others.length === 0 || holds.includes(coordinator) || hasDamage(replica)) continue;
      for (const other of others) kernel.cut(mover, other);
      // The steward would let a holder come at once, and the move would wait for that.
      void this.#order(coordinator, "pause");
      return kernel.sleep(MOVER_ALONE_MS).then(async () => {
        replica.ledger.disks.givenUp.add(mover);
        const step = { step: "give-up", shard: replica.shard.number, node: mover } as const;
        if (!hasDamage(replica)) void this.#propose(coordinator, step);
        await kernel.sleep(MOVER_GONE_MS);
        for (const other of others) kernel.heal(mover, other);
      });
    }
    return null;
  }

  async resumeSteward(withinMs: number): Promise<void> {
    const { kernel, names } = this.#cluster;
    const untilMs = kernel.nowMs + withinMs;
    do {
      await this.#order(pick(names, this.#rng), "resume");
      await kernel.sleep(AGAIN_MS);
    } while (newestState(this.#cluster).sharding?.halt && kernel.nowMs < untilMs);
  }

  #order(name: string, what: "pause" | "resume"): Promise<void> {
    const wish = { kind: "rebalance", order: { what }, by: "tester", reason: null, ifVersion: null } as const;
    return proposeAt(this.#cluster, name, wish, AGREE_MS);
  }

  /** Asks for other numbers of copies in the regions of a home. */
  async changeCopies(name: string): Promise<void> {
    const { homes, shards } = this.#replicas;
    if (homes.size === 0 || shards.some((replica) => hasDamage(replica))) return;
    const [home, plan] = pick([...homes], this.#rng);
    const copiesIn = (region: string): number | "all" => {
      const nodes = this.#cluster.names.filter((node) => this.#cluster.member(node).spec.region === region);
      return this.#rng.below(nodes.length + 1) || "all";
    };
    const regions = Object.fromEntries(Object.keys(plan.regions).map((region) => [region, copiesIn(region)]));
    const asked = sendJson(this.#cluster, name, "PUT", `/cluster/homes/${home}`, { regions }).catch(() => null);
    await Promise.race([asked, this.#cluster.kernel.sleep(AGREE_MS)]);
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
    await proposeAt(this.#cluster, name, { ...wish, steps: [step] }, AGREE_MS);
  }
}
