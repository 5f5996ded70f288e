import { describe, expect, it } from "vitest";
import { startOne } from "../../cluster/control-plane/clusters.ts";
import { SimCluster } from "../cluster.ts";
import { allReady, del, everywhere, get, ops, said } from "./kit.ts";

// A client gets no answer from a region that is cut off, and repeats its request at another one. Both take it. Of a counter with bounds
// that must not sell anything twice.

const named = { "idempotency-key": "delivery-17" };
const bound = (value: number, more: object = {}) => ({ op: "bound", value, min: 0, ...more });

async function duringCut(run: (cluster: SimCluster) => Promise<unknown>, seed = 13): Promise<SimCluster> {
  const cluster = new SimCluster({ seed });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await ops(cluster, "eu", "tickets", [bound(0)]);
    await cluster.converged();
    cluster.cutRegion("eu");
    await run(cluster);
    cluster.heal();
    await cluster.converged();
    await cluster.kernel.sleep(5_000);
  });
  return cluster;
}

/** How many were sold, one after the other, until one is refused. */
async function sellOut(c: SimCluster, node: string, key: string, most = 200): Promise<number> {
  for (let sold = 0; ; sold++)
    if (sold === most || (await ops(c, node, key, [{ op: "decrement" }])).status !== 200) return sold;
}

describe("what two nodes took for one request of a counter with bounds", () => {
  it("is sold once: a delivery", async () => {
    let sold = 0;
    const cluster = await duringCut(async (c) => {
      for (const node of ["eu", "us"])
        expect((await ops(c, node, "tickets", [{ op: "increment", by: 50 }], "", named)).status).toBe(200);
      expect([await get(c, "eu", "tickets"), await get(c, "us", "tickets")]).toEqual([50, 50]);
      for (const node of ["eu", "us"]) sold += await sellOut(c, node, "tickets");
      expect(JSON.parse(await (await ops(c, "us", "tickets", [{ op: "decrement" }])).text())).toMatchObject({
        detail: expect.stringContaining("the rest is held by us 50 until all nodes have heard of it"),
        waitsForReplication: true,
      });
    });
    await cluster.kernel.run(async () => {
      expect([sold, ...(await everywhere(cluster, "tickets"))]).toEqual([0, 50, 50, 50]);
      for (const node of ["us", "ap", "eu"]) sold += await sellOut(cluster, node, "tickets");
      await cluster.converged();
      expect([sold, ...(await everywhere(cluster, "tickets"))]).toEqual([50, 0, 0, 0]);
    });
  });

  it("is sold once: a delivery, by requests with several operations", async () => {
    const cluster = await duringCut(async (c) => {
      for (const node of ["eu", "us"]) {
        await ops(c, node, "tickets", [{ op: "increment", by: 5 }], "", named);
        await ops(c, node, "tickets", [{ op: "increment", by: 1 }]);
      }
    });
    await cluster.kernel.run(async () => {
      const sale = [1, 5].map((by) => ({ op: "decrement", by }));
      const statuses: number[] = [];
      for (const node of ["eu", "us"]) statuses.push((await ops(cluster, node, "tickets", sale)).status);
      await cluster.converged();
      expect([...statuses, ...(await everywhere(cluster, "tickets"))]).toEqual([200, 409, 1, 1, 1]);
    });
  });

  it("is sold once: the counter's beginning", async () => {
    let sold = 0;
    const cluster = await duringCut(async (c) => {
      for (const node of ["eu", "us"]) {
        expect((await ops(c, node, "seats", [bound(10)], "", named)).status).toBe(200);
        sold += await sellOut(c, node, "seats", 4);
      }
    }, 20);
    await cluster.kernel.run(async () => {
      // Only the majority's side could open the counter.
      expect([sold, ...(await everywhere(cluster, "seats"))]).toEqual([4, 6, 6, 6]);
      for (const node of ["us", "ap", "eu"]) sold += await sellOut(cluster, node, "seats");
      expect(sold).toBe(10);
    });
  });

  it("takes one of it: a sale", async () => {
    const cluster = await duringCut(async (c) => {
      c.heal();
      await ops(c, "eu", "tickets", [{ op: "increment", by: 30 }]);
      for (const node of ["us", "ap"]) await ops(c, node, "tickets", [{ op: "increment", by: 0 }]);
      await c.converged();
      await c.kernel.sleep(3_000);
      c.cutRegion("eu");
      for (const node of ["eu", "us"])
        expect((await ops(c, node, "tickets", [{ op: "decrement", by: 4 }], "", named)).status).toBe(200);
    });
    await cluster.kernel.run(async () => {
      expect(await everywhere(cluster, "tickets")).toEqual([26, 26, 26]);
      let sold = 0;
      for (const node of ["us", "ap", "eu"]) sold += await sellOut(cluster, node, "tickets");
      expect(sold).toBe(26);
    });
  });

  it("stays deleted", async () => {
    const cluster = await duringCut(async (c) => {
      for (const node of ["eu", "us"]) await ops(c, node, "seats", [bound(10)], "", named);
      expect((await del(c, "us", "seats")).status).toBe(204);
    });
    await cluster.kernel.run(async () => {
      expect(await everywhere(cluster, "seats")).toEqual([404, 404, 404]);
      expect((await ops(cluster, "eu", "seats", [bound(7)])).status).toBe(200);
      await cluster.converged();
      expect(await everywhere(cluster, "seats")).toEqual([7, 7, 7]);
    });
  });
});

// The names of the shares decide which duplicate counts: the retry's at "eu", and the sold one otherwise.
it.each([
  { seller: "us", rolledBack: "eu" },
  { seller: "eu", rolledBack: "us" },
])("a delivery that $seller has sold isn't sold again after a retry at the rolled-back $rolledBack", async (nodes) => {
  const { seller, rolledBack } = nodes;
  const c = new SimCluster({ seed: 23 });
  const deliver = (node: string) => ops(c, node, "tickets", [{ op: "increment", by: 5 }], "", named);
  await c.kernel.run(async () => {
    await allReady(c);
    await ops(c, "ap", "tickets", [bound(0)], "?w=all");
    await c.kernel.sleep(5_000);
    const image = c.wholeImage(rolledBack);
    await deliver(seller);
    expect((await ops(c, seller, "tickets", [{ op: "decrement", by: 5 }], "?w=all")).status).toBe(200);
    c.crash(rolledBack);
    c.restoreWhole(rolledBack, image);
    c.cutRegion(rolledBack);
    await startOne(c, rolledBack);
    const retry = await deliver(rolledBack);
    expect([retry.status, await get(c, rolledBack, "tickets")]).toEqual([200, 5]);
    c.heal();
    await c.converged();
    await c.kernel.sleep(5_000);
    const sellAll = async (): Promise<number> => {
      let sold = 0;
      for (const node of [rolledBack, seller, "ap"]) sold += await sellOut(c, node, "tickets");
      return sold;
    };
    expect(await sellAll(), "nothing is left").toBe(0);
    await ops(c, seller, "tickets", [{ op: "increment", by: 3 }], "?w=all");
    expect(await sellAll(), "the next delivery is sold in full").toBe(3);
  });
});

it("a delivery is applied once if a node accepts its retry, and then loses its disk", async () => {
  const cluster = await duringCut(async (c) => {
    for (const node of ["eu", "us"])
      expect((await ops(c, node, "tickets", [{ op: "increment", by: 5 }], "", named)).status).toBe(200);
    await c.kernel.sleep(1_000);
    expect(await get(c, "ap", "tickets")).toBe(5);
    c.crash("us");
    c.wipe("us");
    await startOne(c, "us");
  });
  await cluster.kernel.run(async () => {
    expect(await everywhere(cluster, "tickets")).toEqual([5, 5, 5]);
  });
});

it("a sale that was opened by a named request is sold from at once, at any node", async () => {
  const cluster = new SimCluster({ seed: 21 });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    for (const [i, node] of ["eu", "us", "ap"].entries()) {
      const key = `seats-${i}`;
      expect((await ops(cluster, "eu", key, [bound(30)], "", { "idempotency-key": key })).status).toBe(200);
      if (node !== "eu") await cluster.kernel.sleep(200);
      const beganMs = cluster.kernel.nowMs;
      expect(await said(await ops(cluster, node, key, [{ op: "decrement", by: 20 }]))).toContain("200");
      expect(cluster.kernel.nowMs - beganMs).toBeLessThan(1_000);
    }
  });
});

it.each(["us", "eu", "ap"])(
  "a stock that %s counts anew after a duplicated take has nothing of the old one",
  async (node) => {
    const c = new SimCluster({ seed: 22 });
    const stock = (op: object) => ({ op: "update", field: "stock", ops: [op] });
    const drop = { op: "removeField", field: "stock" };
    const recounts = { together: [[drop, stock(bound(3))]], apart: [[drop], [stock(bound(3))]] };
    await c.kernel.run(async () => {
      await allReady(c);
      for (const key of Object.keys(recounts)) await ops(c, "eu", key, [stock(bound(30))], "?w=all");
      await c.kernel.sleep(5_000);
      c.cutRegion("eu");
      for (const [key, edits] of Object.entries(recounts)) {
        for (const taker of ["eu", "us"])
          expect(
            (await ops(c, taker, key, [stock({ op: "take", by: 2 })], "", { "idempotency-key": key })).status,
          ).toBe(200);
        await c.kernel.sleep(1_000);
        for (const [n, edit] of edits.entries()) await ops(c, node, key, edit, "", { "idempotency-key": key + n });
      }
      await c.kernel.sleep(5_000);
      c.heal();
      await c.kernel.sleep(30_000);
      for (const key of Object.keys(recounts))
        expect(await everywhere(c, key), key).toEqual(Array(3).fill({ stock: 3 }));
    });
  },
);
