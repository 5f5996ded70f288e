import { LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { type Rng, shuffle } from "../../src/kernel/rng.ts";
import type { SimCluster } from "./cluster.ts";
import { proposeAt } from "./homes.ts";
import { pick } from "./workload.ts";

// A rolling upgrade. The nodes of the previous release run today's code, but support one feature level less. So this finds faults at
// the change of the level, and no differences between two programs: test/e2e/upgrade-from-released.test.ts looks for those.

export const PREVIOUS_LEVEL: number = LEVEL_KNOWN - 1;

/** The operator pauses for up to this share of the busy time before each step. */
const PAUSE_SHARE = 0.1;
/** The operator continues with the next node after this time, even if the last one is not ready. */
const READY_MS = 3_000;
const AGREE_MS = 2_000;
const RETRY_MS = 200;

export class Upgrade {
  readonly #cluster: SimCluster;
  readonly #rng: Rng;
  /** The members whose machines have the newest release, and those that have started it. */
  readonly #installed = new Set<string>();
  readonly #started = new Set<string>();
  #isFinalized = false;

  /** To be made before the first node starts. */
  constructor(cluster: SimCluster, rng: Rng) {
    this.#cluster = cluster;
    this.#rng = rng;
    cluster.beforeStart.push((name, launch) => {
      if (cluster.members.has(name) && !this.#installed.has(name))
        return { ...launch, extras: { ...launch.extras, levelKnown: PREVIOUS_LEVEL } };
      this.#started.add(name);
      return launch;
    });
  }

  /** @param restart stops a node that runs, and starts it again */
  async run(busyMs: number, restart: (name: string) => Promise<void>): Promise<void> {
    const { kernel } = this.#cluster;
    const pause = (): Promise<void> => kernel.sleep(this.#rng.unit() * PAUSE_SHARE * busyMs);
    await kernel.sleep(PAUSE_SHARE * busyMs);
    for (const name of shuffle(this.#cluster.names, this.#rng)) {
      await pause();
      await this.#upgrade(name, restart);
    }
    await pause();
    await this.#finalize();
  }

  /** Faults are over. Resolves when all nodes are at the newest level. */
  end(withinMs: number): Promise<void> {
    return this.#cluster.until(() => this.#isFinalized, withinMs, "the upgrade is finalized");
  }

  async #upgrade(name: string, restart: (name: string) => Promise<void>): Promise<void> {
    const { kernel } = this.#cluster;
    const member = this.#cluster.member(name);
    kernel.note("fault", `upgrade from level ${member.running?.plane.state?.featureLevel ?? "unknown"}`, name);
    this.#installed.add(name);
    for (; !member.hasLeft && !this.#started.has(name); await kernel.sleep(RETRY_MS)) await restart(name);
    const untilMs = kernel.nowMs + READY_MS;
    while (!member.running?.replica.readiness.check().ready && kernel.nowMs < untilMs) await kernel.sleep(RETRY_MS);
  }

  async #finalize(): Promise<void> {
    const cluster = this.#cluster;
    const said = { by: "tester", reason: null, ifVersion: null };
    const hasLevel = (name: string): boolean => cluster.member(name).running?.plane.state?.featureLevel === LEVEL_KNOWN;
    // The cluster refuses until each member has reported its new release.
    for (; !cluster.names.some(hasLevel); await cluster.kernel.sleep(RETRY_MS)) {
      const name = pick(cluster.names, this.#rng);
      await proposeAt(cluster, name, { kind: "finalize", featureLevel: LEVEL_KNOWN, ...said }, AGREE_MS);
    }
    cluster.kernel.note("fault", "upgrade finalized");
    while (!cluster.names.every(hasLevel)) await cluster.kernel.sleep(RETRY_MS);
    this.#isFinalized = true;
  }
}
