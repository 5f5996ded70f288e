import { afterAll, beforeAll, describe, it } from "vitest";
import { RealCluster, type RealNode, until } from "./cluster.ts";
import { pause, ROUNDS, someNode, underLoad } from "./faults.ts";

/** Up to 30 s in a long run; a default run has no time for that. */
const FROZEN_MAX_MS = ROUNDS > 2 ? 30_000 : 4_000;

let cluster: RealCluster;
beforeAll(async () => {
  cluster = await RealCluster.make(["eu", "us", "ap"]);
  await cluster.startAll();
});
afterAll(() => cluster.stopAll());

/** Whom all of these take for the leader; null: not one, or not the same. */
async function leaderOf(nodes: readonly RealNode[]): Promise<string | null> {
  const answers = await Promise.all(nodes.map(async ({ url }) => (await fetch(`${url}/cluster/leader`)).json()));
  const [first, ...others] = new Set(answers.map((answer) => (answer as { leader?: string }).leader ?? null));
  return others.length > 0 ? null : (first ?? null);
}

describe("a new cluster whose nodes are ready", () => {
  it("does without the one that founded it, at once and after a restart of the others", async () => {
    const [founder] = cluster.nodes.filter(({ name }) => cluster.log(name).includes("cluster.founded"));
    const others = cluster.nodes.filter((node) => node !== founder);
    const hasLeader = async (): Promise<boolean> => {
      const leader = await leaderOf(others);
      return leader !== null && leader !== founder?.name;
    };
    await cluster.kill(founder?.name ?? "");
    await until("another one leads", hasLeader, 20_000);
    for (const { name } of others) await cluster.kill(name);
    for (const { name } of others) await cluster.start(name);
    await until("one leads again", hasLeader, 20_000);
    await cluster.start(founder?.name ?? "");
  });
});

describe("processes that die or freeze under load lose no acknowledged write", () => {
  it("kill -9 of any node, and its restart", { timeout: 60_000 + ROUNDS * 90_000 }, async () => {
    await underLoad("kill -9", cluster, async ({ rng }) => {
      for (let kill = 0; kill < 2; kill++) {
        const { name } = someNode(cluster, rng);
        await cluster.kill(name);
        await pause(rng.below(2_000));
        await cluster.start(name);
        await pause(rng.below(700));
      }
    });
  });

  it("SIGSTOP of any node for a second and more", { timeout: 60_000 + ROUNDS * 120_000 }, async () => {
    await underLoad("SIGSTOP", cluster, async ({ rng }) => {
      const { name } = someNode(cluster, rng);
      cluster.signal(name, "SIGSTOP");
      await pause(1_000 + rng.below(FROZEN_MAX_MS - 1_000));
      cluster.signal(name, "SIGCONT");
      await pause(rng.below(1_000));
    });
  });
});
