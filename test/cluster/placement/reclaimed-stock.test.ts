import { expect, it } from "vitest";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, nodesIn, sendJson, setHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { ops, said } from "../../sim/scenarios/kit.ts";
import { inCluster, startOne } from "../control-plane/clusters.ts";

// `starling stock reclaim`, and new counters in a bucket that moves.

const NODES = { nodes: nodesIn({ eu: 2, us: 1 }) };
const BOUND = [{ op: "bound", value: 30, min: 0 }];

const take = async (c: SimCluster, by: number): Promise<string> =>
  said(await ops(c, "eu2", "stock", [{ op: "take", by }], "?w=2"));
const reclaim = async (c: SimCluster, query = "", node = "eu2"): Promise<string> =>
  said(await c.request(node, { method: "POST", path: `/cluster/stock/reclaim${query}` }));
const health = async (c: SimCluster): Promise<string> =>
  (await c.request("eu2", { method: "GET", path: "/cluster/health" })).text();

/** Each node has a share of the 30, and us1 has sold 2 of its share. */
async function stocked(c: SimCluster): Promise<void> {
  await founded(c);
  await ops(c, "eu1", "stock", BOUND, "?w=all");
  await c.kernel.sleep(5_000);
  expect((await ops(c, "us1", "stock", [{ op: "take", by: 2 }], "?w=2")).status).toBe(200);
  await c.kernel.sleep(1_000);
}

async function emptyDisk(c: SimCluster): Promise<void> {
  c.crash("us1");
  c.wipe("us1");
  await startOne(c, "us1");
}

async function removeByForce(c: SimCluster): Promise<void> {
  c.crash("us1");
  await c.kernel.sleep(30_000);
  expect(await reclaim(c)).toMatch(/^503 .*catching-up.*us1/);
  expect(await said(await sendJson(c, "eu1", "POST", "/cluster/nodes/us1/remove", { cluster: "test" }))).toMatch(
    /^200 /,
  );
}

async function moveToHome(c: SimCluster): Promise<void> {
  await setHome(c, "eu", { buckets: [], regions: { eu: 2 }, shards: 2 });
  await moved(c, "eu1", "eu");
}

it.each([
  { what: "an emptied disk", lose: [emptyDisk], operator: "eu2" },
  { what: "a removed node", lose: [removeByForce], operator: "eu2" },
  { what: "an emptied disk, after a move to a home", lose: [emptyDisk, moveToHome], operator: "us1" },
])("reclaims the share of $what, and no more", ({ lose, operator }) =>
  inCluster(
    1,
    async (c) => {
      await stocked(c);
      expect(await reclaim(c)).toContain('"count":0');
      for (const step of lose) await step(c);
      await c.kernel.sleep(30_000);
      expect(await health(c)).toContain("starling stock reclaim");
      expect(await reclaim(c, "?dryRun", operator)).toMatch(/^200 .*"count":1.*"key":"stock"/);
      expect(await take(c, 28)).toMatch(/^409 /);

      const both = await Promise.all([reclaim(c, "", operator), reclaim(c, "", "eu1")]);
      expect(both).toEqual([expect.stringMatching(/^200 /), expect.stringMatching(/^200 /)]);
      await c.kernel.sleep(15_000);
      expect(await reclaim(c)).toContain('"count":0');
      expect(await health(c)).not.toContain("starling stock reclaim");
      expect(await take(c, 28)).toBe("200 0");
      expect((await ops(c, "eu1", "stock", [{ op: "take" }])).status).toBe(409);
    },
    NODES,
  ),
);

it("reclaims nothing while an owner is cut off", () =>
  inCluster(
    1,
    async (c) => {
      await stocked(c);
      await emptyDisk(c);
      await c.kernel.sleep(15_000);
      c.cutNode("eu1");
      expect(await reclaim(c, "", "us1")).toMatch(/^503 .*catching-up.*eu1/);
      c.heal();
      await c.kernel.sleep(15_000);
      expect(await reclaim(c, "?dryRun")).toContain('"count":1');
    },
    NODES,
  ));

it("keeps one initial stock of two creations through a move", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      await Promise.all(["eu1", "us1"].map((node) => ops(c, node, "stock", BOUND, "?w=all")));
      await moveToHome(c);
      await c.kernel.sleep(5_000);
      expect(await take(c, 30)).toBe("200 0");
      expect(await take(c, 1)).toMatch(/^409 /);
    },
    NODES,
  ));
