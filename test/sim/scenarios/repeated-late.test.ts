import { describe, expect, it } from "vitest";
import { SimCluster } from "../cluster.ts";
import { allReady, del, everywhere, get, json, ops, put, said } from "./kit.ts";

const named = { "idempotency-key": "order-17" };
const HOUR_MS = 3_600_000;

it("a request counts once, though one of the nodes that took it was off for 40 hours", {
  timeout: 600_000,
}, async () => {
  const cluster = new SimCluster({ seed: 10 });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    cluster.cutRegion("eu");
    expect((await ops(cluster, "eu", "sold", [{ op: "increment" }], "", named)).status).toBe(200);
    cluster.crash("eu");
    cluster.heal();
    expect((await ops(cluster, "us", "sold", [{ op: "increment" }], "", named)).status).toBe(200);
    await cluster.kernel.sleep(5_000);
    // The other nodes are off, too, to make the run short: the age of what they remember is what matters.
    for (const name of ["us", "ap"]) await cluster.stop(name);
    await cluster.kernel.sleep(40 * HOUR_MS);
    await cluster.startAll();
    await cluster.converged();
    await cluster.kernel.sleep(60_000);
    expect(await everywhere(cluster, "sold")).toEqual([1, 1, 1]);
  });
});

it("a request counts once, though one of the nodes that took it has left before the cut healed", async () => {
  const nodes = ["ap", "eu", "me", "us"].map((name) => ({ name, region: name }));
  const cluster = new SimCluster({ seed: 17, nodes });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await cluster.kernel.sleep(20_000);
    cluster.cutRegion("eu");
    for (const node of ["eu", "us"])
      expect((await ops(cluster, node, "sold", [{ op: "increment" }], "", named)).status).toBe(200);
    await cluster.kernel.sleep(3_000);
    const path = "/cluster/nodes/us/decommission";
    const going = await cluster.request("ap", { method: "POST", path, headers: json, body: '{"cluster":"test"}' });
    expect(going.status).toBe(202);
    await cluster.until(() => !cluster.isAlive("us"), 300_000, "us has left");
    expect(cluster.member("us").failure).toBeNull();
    cluster.heal();
    await cluster.kernel.sleep(120_000);
    for (const node of ["ap", "eu", "me"]) expect(await get(cluster, node, "sold")).toBe(1);
  });
});

describe("a request that was taken while a node was cut off for longer than replication.history", () => {
  const withShortHistory = (): SimCluster =>
    new SimCluster({
      seed: 12,
      config: (config) => ({ ...config, replication: { ...config.replication, historyMs: 60_000 } }),
    });

  it("is known to that node, though its value was deleted before the node came back", async () => {
    const cluster = withShortHistory();
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      cluster.cutRegion("us");
      expect((await put(cluster, "eu", "order", "placed", "", named)).status).toBe(204);
      await cluster.kernel.sleep(1_000);
      expect((await del(cluster, "ap", "order")).status).toBe(204);
      await cluster.kernel.sleep(300_000);
      cluster.heal();
      await cluster.converged();
      await cluster.kernel.sleep(10_000);
      const again = await put(cluster, "us", "order", "placed", "", named);
      expect([again.status, again.headers.get("idempotent-replayed")]).toEqual([204, "true"]);
      await cluster.converged();
      expect(await everywhere(cluster, "order")).toEqual([404, 404, 404]);
    });
  });

  it("is answered, also an atomic batch of which one record is gone since", async () => {
    const cluster = withShortHistory();
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      const items = ["order", "invoice"].map((key) => ({ action: "put", bucket: "b", key, value: "placed" }));
      const headers = { ...json, ...named };
      const batch = (node: string) =>
        cluster.request(node, { method: "POST", path: "/v1/batch?atomic", headers, body: JSON.stringify({ items }) });
      cluster.cutRegion("us");
      expect((await batch("eu")).status).toBe(200);
      await cluster.kernel.sleep(1_000);
      await del(cluster, "ap", "order");
      await cluster.kernel.sleep(300_000);
      cluster.heal();
      await cluster.converged();
      expect(await said(await batch("us"))).toContain("200 ");
      expect(await everywhere(cluster, "order")).toEqual([404, 404, 404]);
    });
  });
});

it("a merge patch that is repeated changes nothing that came after it", async () => {
  const cluster = new SimCluster({ seed: 11 });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await put(cluster, "eu", "order", { status: "placed" });
    const patch = (node: string, status: string, name: string) =>
      cluster.request(node, {
        method: "PATCH",
        path: "/v1/kv/b/order",
        headers: { "content-type": "application/merge-patch+json", "idempotency-key": name },
        body: JSON.stringify({ status }),
      });
    expect((await patch("eu", "paid", "one")).status).toBe(200);
    expect((await patch("eu", "shipped", "two")).status).toBe(200);
    await cluster.converged();
    for (const node of ["eu", "us"]) {
      const again = await patch(node, "paid", "one");
      expect([again.status, again.headers.get("idempotent-replayed")]).toEqual([200, "true"]);
    }
    await cluster.converged();
    expect(await get(cluster, "ap", "order")).toEqual({ status: "shipped" });
    expect((await patch("us", "returned", "one")).status).toBe(422);
  });
});

it("a reset of one duplicate holds for the other, though a rolled-back node writes its earlier sums again", async () => {
  const cluster = new SimCluster({ seed: 10 });
  const add = async (node: string, by: number, headers = {}): Promise<void> =>
    expect((await ops(cluster, node, "sold", [{ op: "increment", by }], "", headers)).status).toBe(200);
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    cluster.cutRegion("eu");
    await add("us", 2);
    const image = cluster.wholeImage("us");
    for (const node of ["eu", "us"]) await add(node, 60, named);
    expect((await ops(cluster, "us", "sold", [{ op: "reset" }])).status).toBe(200);
    // The next run drops the sums that the reset has cancelled.
    await cluster.stop("us");
    cluster.start("us");
    await cluster.kernel.sleep(20_000);
    await add("us", 9);
    await cluster.kernel.sleep(3_000);

    cluster.cutRegion("us");
    cluster.crash("us");
    cluster.restoreImage("us", image.data);
    cluster.start("us");
    await cluster.kernel.sleep(20_000);
    await add("us", 3);
    cluster.heal();
    await cluster.converged();
    expect(await everywhere(cluster, "sold")).toEqual([12, 12, 12]);
  });
});
