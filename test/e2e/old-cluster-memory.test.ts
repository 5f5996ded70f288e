import { expect, test } from "vitest";
import { SimCluster } from "../sim/cluster.ts";
import { founded, sendJson, setHome } from "../sim/homes.ts";
import { age } from "../sim/past-runs.ts";
import { withRealLayout } from "../sim/real-layout.ts";
import { get, put } from "../sim/scenarios/kit.ts";

// What past runs add to the memory of a node. The nodes are simulated, but the test needs a process of its own. The figures include the
// simulated disks, which take about 4 MB for 26,000 runs.

/** OLD_NODES=9 is the full size. */
const NODES = Number(process.env.OLD_NODES ?? 3);

withRealLayout();

function megabytes(): number {
  if (!globalThis.gc) throw new Error("Node runs without --expose-gc: nothing can be measured");
  // The first collection only queues the buffers for release.
  globalThis.gc();
  globalThis.gc();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return (heapUsed + arrayBuffers) / 1e6;
}

/** Restarts the nodes with so many past runs, lets each of them serve requests, and returns the memory of a node. */
async function memoryWith(c: SimCluster, runs: number): Promise<number> {
  await age(c, { runs, former: Math.floor(runs / 13) });
  await c.kernel.sleep(3_000);
  for (const node of c.names) {
    await put(c, node, "k1", runs, "?w=all");
    expect(await get(c, node, "k1", "?r=quorum")).toBe(runs);
    expect((await c.request(node, { method: "GET", path: "/v1/kv/b?limit=100" })).status).toBe(200);
  }
  return megabytes() / c.names.length;
}

test.each([
  { where: "without a home", nodes: NODES, shards: 0, runs: 26_000, limit: 15 },
  { where: "with 16 shards", nodes: 3, shards: 16, runs: 3_000, limit: 25 },
])(
  "$runs past runs add at most $limit MB to each of $nodes nodes $where",
  { timeout: 600_000 },
  ({ nodes, shards, runs, limit }) => {
    const specs = Array.from({ length: nodes }, (_, at) => ({ name: `starling-${at}`, region: "eu" }));
    const c = new SimCluster({ seed: 1, nodes: specs });
    return c.kernel.run(async () => {
      await founded(c);
      if (shards > 0) await setHome(c, "eu", { buckets: ["b"], regions: { eu: nodes }, shards });
      const items = Array.from({ length: 300 }, (_, k) => ({ action: "put", bucket: "b", key: `k${k}`, value: 1 }));
      for (const node of c.names) expect((await sendJson(c, node, "POST", "/v1/batch", { items })).status).toBe(200);
      const young = await memoryWith(c, 0);
      const more = (await memoryWith(c, runs)) - young;
      console.log(`${runs} runs, ${nodes} nodes, ${shards} shards: ${more.toFixed(1)} MB more for each node`);
      expect(more).toBeLessThanOrEqual(limit);
    });
  },
);
