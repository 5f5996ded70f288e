import { expect, it } from "vitest";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { seedsFor } from "../../seed.ts";
import { SimCluster } from "../cluster.ts";
import { allReady, del, Follower, json, ops, put, shownAt } from "./kit.ts";

// Readers of `/v1/changes` that change nodes at random, while records are written, deleted and end, the policy changes, a region is cut
// off, a node is restarted, in every other run with an older disk that lacks some of its writes, and another one is down at the end. Each reader must end with exactly
// what GET shows.

const STEPS = 400;
const TTL_MAX_MS = 30_000;

/** Each key is written by several nodes within a short time, and never again: what a reader wasn't told then stays wrong. */
async function write(cluster: SimCluster, rng: Rng, i: number): Promise<void> {
  const node = cluster.names[rng.below(3)] ?? "";
  const key = `${Math.floor(i / 20)}-${rng.below(8)}`;
  const chance = rng.below(10);
  const ttl = `?ttl=${1_000 + rng.below(TTL_MAX_MS - 1_000)}ms`;
  if (chance < 4) await put(cluster, node, key, rng.below(1_000));
  else if (chance < 5) await put(cluster, node, key, i, ttl);
  else if (chance < 6) await del(cluster, node, key);
  else await ops(cluster, node, `n${key}`, [{ op: "increment" }], chance < 9 ? "" : ttl);
}

/** This seed finds the planted bug `promise-reader-that-moves-keeps-old-values`. */
const REGRESSION_SEEDS = [1];
const SEEDS = seedsFor("moving readers", { regression: REGRESSION_SEEDS, gate: 2, all: 3 });

it.each(SEEDS)("readers of changes that move at random end with what GET shows (seed %i)", async (seed) => {
  const cluster = new SimCluster({ seed: 300 + seed });
  const rng = seededRng(seed);
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    const readers = Array.from({ length: 5 }, () => new Follower());
    let over = false;
    const wandering = readers.map((reader, i) => reader.wander(cluster, seededRng(100 * seed + i), () => over));
    const [cut = "", restarted = "", down = ""] = [...cluster.names, ...cluster.names].slice(seed % 3);
    let image = cluster.image(restarted);
    for (let i = 0; i < STEPS; i++) {
      if (i === 60) cluster.cutRegion(cut);
      if (i === 180) cluster.heal();
      if (i === 205) image = cluster.image(restarted);
      if (i === 260) cluster.crash(restarted);
      if (i === 280 && seed % 2 === 0 && image) cluster.restoreImage(restarted, image);
      if (i === 300) cluster.start(restarted);
      // A node may be down: nobody waits for its answer.
      await Promise.race([write(cluster, rng, i).catch(() => {}), cluster.kernel.sleep(1_000)]);
      await cluster.kernel.sleep(rng.below(150));
    }
    await cluster.until(() => cluster.names.every((name) => cluster.member(name).running), 20_000, "all are up");
    await cluster.converged();
    over = true;
    await Promise.all(wandering);
    const path = "/v1/policies/b";
    const set = await cluster.request(cut, { method: "PUT", path, headers: json, body: '{"show":"max"}' });
    expect(set.status).toBe(200);
    // The readers are away while the last records end, which nobody removes before all nodes were heard.
    cluster.crash(down);
    await cluster.kernel.sleep(TTL_MAX_MS + 5_000);
    const shown = await shownAt(cluster, cut);
    if (REGRESSION_SEEDS.includes(seed)) expect(shown.size).toBeGreaterThan(50);
    for (const reader of readers) {
      await reader.follow(cluster, rng.below(2) === 0 ? cut : restarted, 2_000);
      expect([...reader.records].sort()).toEqual([...shown].sort());
    }
  });
});
