import { describe, expect, it } from "vitest";
import { seededRng, shuffle } from "../../src/kernel/rng.ts";
import { seedsFor } from "../seed.ts";
import { SelfJoining } from "./self-joining.ts";

// Nodes that have one secret and a list of names found one cluster, grow it, and never found a second one.

/** More for campaigns: JOINING_SEEDS=50. */
const SEEDS = seedsFor("self-joining", { gate: 2, all: 4, campaign: process.env.JOINING_SEEDS });

async function put(nodes: SelfJoining, name: string, key: string): Promise<number> {
  return (await nodes.cluster.request(name, { method: "PUT", path: `/v1/kv/b/${key}`, body: "v" })).status;
}

/** All run, are of the one cluster that was founded, and have this key. */
async function areOne(nodes: SelfJoining, key: string | null): Promise<void> {
  const { cluster } = nodes;
  await cluster.until(() => nodes.areReady(), 600_000, "all are ready");
  const ids = cluster.names.map((name) => cluster.member(name).running?.plane.state?.cluster.id);
  expect(new Set(ids)).toEqual(new Set([nodes.founded.at(-1)]));
  if (key === null) return;
  await cluster.converged();
  for (const name of cluster.names)
    expect((await cluster.request(name, { method: "GET", path: `/v1/kv/b/${key}` })).status).toBe(200);
}

describe("three nodes with one secret", () => {
  it.each(SEEDS)(
    "found one cluster whatever is cut and killed meanwhile; an emptied one takes its place again (seed %i)",
    async (seed) => {
      const nodes = new SelfJoining(seed);
      const { cluster } = nodes;
      const { kernel } = cluster;
      const rng = seededRng(seed);
      await kernel.run(async () => {
        for (const name of shuffle(cluster.names, rng)) {
          nodes.start(name);
          await kernel.sleep(rng.below(4_000));
        }
        for (let trouble = 0; trouble < 4; trouble++) {
          const name = cluster.names[rng.below(3)] as string;
          if (rng.below(2) === 0) {
            cluster.cutRegion(name);
            await kernel.sleep(rng.below(8_000));
            cluster.heal();
          } else {
            nodes.crash(name);
            await kernel.sleep(rng.below(2_000));
            nodes.start(name);
          }
        }
        await areOne(nodes, null);
        expect(nodes.founded).toHaveLength(1);
        expect(await put(nodes, "eu", "before")).toBe(204);
        await cluster.converged();
        // The first on the list would found, if anybody did.
        const lost = seed % 2 === 0 ? "eu" : "ap";
        nodes.empty(lost);
        cluster.cutRegion(lost);
        nodes.start(lost);
        await kernel.sleep(100_000);
        expect([...nodes.own.keys()]).not.toContain(lost);
        cluster.heal();
        await areOne(nodes, "before");
        expect(nodes.founded).toHaveLength(1);
      });
    },
  );

  it("found nothing while one has another secret, or while a backup speaks against it", async () => {
    let secret = "another secret, which is as long as the first one";
    const nodes = new SelfJoining(9, (name) =>
      name === "us" ? secret : "a secret that all nodes of the simulation share",
    );
    await nodes.cluster.kernel.run(async () => {
      nodes.objection = "there is a backup of an earlier cluster";
      for (const name of nodes.cluster.names) nodes.start(name);
      await nodes.cluster.kernel.sleep(30_000);
      secret = "a secret that all nodes of the simulation share";
      await nodes.cluster.kernel.sleep(30_000);
      expect(nodes.founded).toEqual([]);
      nodes.objection = null;
      await areOne(nodes, null);
      expect(nodes.founded).toHaveLength(1);
    });
  });
});
