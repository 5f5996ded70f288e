import type { Rng } from "../../src/kernel/rng.ts";
import type { SimCluster } from "./cluster.ts";
import { hasDamage } from "./disk-faults.ts";
import type { Replicas } from "./replicas.ts";
import { pick } from "./workload.ts";

/** Fewer can't do without one. */
const NODES_MIN = 4;
const TRY_MS = 1_000;
const LEAVES_WITHIN_MS = 240_000;

/** Members that go for good: in peace, once others have all that they had, or by force. One in each run. */
export class Departures {
  readonly #cluster: SimCluster;
  readonly #replicas: Replicas;
  readonly #rng: Rng;
  #going: Promise<void> | null = null;

  constructor(cluster: SimCluster, replicas: Replicas, rng: Rng) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    this.#rng = rng;
    cluster.onNodeLeft = (name) => this.#leave(name);
  }

  begin(how: "leave" | "remove", name: string): void {
    if (this.#going || this.#cluster.names.length < NODES_MIN || (how === "remove" && !this.#canGo(name))) return;
    if (this.#isNeededByHome(how, name)) return;
    this.#going = how === "leave" ? this.#decommission(name) : this.#remove(name);
  }

  /** A home can't do without the last node of its regions, nor a damaged shard without the holder that is to heal it. And the cluster
   *  refuses a drain that would leave a region with fewer nodes than copies. */
  #isNeededByHome(how: "leave" | "remove", name: string): boolean {
    const { home, shards } = this.#replicas;
    const regionOf = (node: string): string => this.#cluster.member(node).spec.region;
    const others = this.#cluster.names.filter((other) => other !== name);
    const copies = home?.regions[regionOf(name)] ?? 0;
    const left = others.filter((other) => regionOf(other) === regionOf(name)).length;
    if (how === "leave" && left < (copies === "all" ? 1 : copies)) return true;
    const isLast = !others.some((other) => this.#replicas.isInside(other));
    return shards.some((replica) => isLast || hasDamage(replica, name));
  }

  /** A group that has lost its majority can't agree that a member is removed. Until three members vote, each may be the one too many: the
   *  next vote may be given to a member that has just died. */
  #canGo(name: string): boolean {
    const planes = [...this.#cluster.members.values()].flatMap(({ running }) => running?.plane ?? []);
    return planes.every((plane) => {
      const { voters } = plane.status();
      return voters.length > 2 && 2 * voters.filter((id) => id !== name).length > voters.length;
    });
  }

  /** Faults are over: who is on the way out has gone by then. */
  async end(): Promise<void> {
    await this.#going;
  }

  async #decommission(name: string): Promise<void> {
    await this.#ask(name, "decommission", 202);
    void this.#acceptLostShards(name);
    await this.#cluster.until(() => this.#isGone(name), LEAVES_WITHIN_MS, `${name} has left`);
    // One that was started anew meanwhile waits for somebody to stop it.
    await this.#cluster.kernel.sleep(TRY_MS);
    if (this.#cluster.isAlive(name)) this.#cluster.crash(name);
    this.#leave(name);
  }

  /** No node copies a lost shard, so its holder can't leave until an operator accepts the loss. Losses at other nodes
   *  must not delay the departure, and stay until the end of the run. The ledgers still report each missing write. */
  async #acceptLostShards(name: string): Promise<void> {
    const member = this.#cluster.member(name);
    while (!member.hasLeft) {
      // A disk fault may fail the commit. The next round tries again.
      void member.running?.placement.shards.acceptLoss(false).catch(() => null);
      await this.#cluster.kernel.sleep(TRY_MS);
    }
  }

  /** By what the others have agreed on. */
  #isGone(name: string): boolean {
    const others = this.#cluster.names.filter((other) => other !== name);
    return others.some((other) => this.#cluster.member(other).running?.plane.state?.members.has(name) === false);
  }

  /** Its disk is gone, and with it what nobody else had. */
  async #remove(name: string): Promise<void> {
    this.#cluster.crash(name, "machine");
    this.#leave(name);
    await this.#ask(name, "remove?evenAlive", 200);
  }

  #leave(name: string): void {
    const member = this.#cluster.member(name);
    if (member.hasLeft) return;
    member.hasLeft = true;
    for (const { ledger } of this.#replicas.all) {
      ledger.disks.givenUp.add(name);
      ledger.left(name);
    }
  }

  async #ask(name: string, what: string, status: number): Promise<void> {
    const headers = { "content-type": "application/json" };
    const request = { method: "POST", path: `/cluster/nodes/${name}/${what}`, headers, body: '{"cluster":"test"}' };
    const untilMs = this.#cluster.kernel.nowMs + LEAVES_WITHIN_MS;
    for (;;) {
      const others = this.#cluster.names.filter((other) => other !== name);
      const answer = await this.#cluster
        .request(pick(others, this.#rng), request, { timeoutMs: 10_000 })
        .catch(() => null);
      // Who asks again after a lost answer is told that it is gone already.
      if (answer?.status === status || answer?.status === 404) return;
      if (this.#cluster.kernel.nowMs > untilMs) throw new Error(`${request.path}: ${await answer?.text()}`);
      await this.#cluster.kernel.sleep(TRY_MS);
    }
  }
}
