import { describe, expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { SimCluster } from "../cluster.ts";
import { founded, nodesIn } from "../homes.ts";

const JSON_TYPE = { "content-type": "application/json" };

async function put(cluster: SimCluster, node: string, path: string, value: unknown): Promise<void> {
  const response = await cluster.request(node, {
    method: "PUT",
    path,
    headers: JSON_TYPE,
    body: JSON.stringify(value),
  });
  expect([path, response.status < 300]).toEqual([path, true]);
}

async function open(cluster: SimCluster, node: string): Promise<number> {
  return ((await cluster.getJson(node, "/v1/conflicts/summary")) as { open: number }).open;
}

async function until(cluster: SimCluster, holds: () => Promise<boolean>): Promise<void> {
  for (let i = 0; i < 600; i++) {
    if (await holds()) return;
    await cluster.kernel.sleep(100);
  }
  throw new Error("it never came true");
}

it("json-merge joins by fields what both sides of a cut wrote, on every node", async () => {
  const cluster = new SimCluster({ seed: 13 });
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    await cluster.converged();
    await put(cluster, "eu", "/v1/policies/b", { show: "json-merge" });
    await put(cluster, "us", "/v1/kv/b/k", { a: 0, b: 0, c: 0 });
    await cluster.converged();
    cluster.cutRegion("eu");
    for (const a of [1, 2]) await put(cluster, "eu", "/v1/kv/b/k", { a, b: 0, c: 0 });
    await put(cluster, "us", "/v1/kv/b/k", { a: 0, b: 3, c: 0 });
    cluster.heal();
    await cluster.converged(10_000);
    for (const node of cluster.names) expect(await cluster.getJson(node, "/v1/kv/b/k")).toEqual({ a: 2, b: 3, c: 0 });
  });
});

describe("a policy that settles", () => {
  it("lets a write replace the winner if it had read the whole conflict, and not if it had read a part", async () => {
    const cluster = new SimCluster({ seed: 19 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      const contextOf = async (key: string): Promise<string> =>
        (await cluster.request("eu", { method: "GET", path: `/v1/kv/b/${key}?siblings` })).headers.get(
          "starling-context",
        ) ?? "";
      cluster.cutRegion("eu");
      for (const key of ["whole", "part"]) {
        await put(cluster, "eu", `/v1/kv/b/${key}`, 5);
        await put(cluster, "us", `/v1/kv/b/${key}`, 3);
      }
      const part = await contextOf("part");
      cluster.heal();
      await cluster.converged();
      const contexts = { part, whole: await contextOf("whole") };
      await put(cluster, "eu", "/v1/policies/b", { show: "max", settle: true });
      await cluster.kernel.sleep(30_000);
      expect(await open(cluster, "eu")).toBe(0);
      for (const [key, context] of Object.entries(contexts)) {
        const headers = { ...JSON_TYPE, "starling-context": context };
        await cluster.request("eu", { method: "PUT", path: `/v1/kv/b/${key}`, headers, body: "2" });
      }
      await cluster.kernel.sleep(30_000);
      expect([await cluster.getJson("us", "/v1/kv/b/whole"), await cluster.getJson("us", "/v1/kv/b/part")]).toEqual([
        2, 5,
      ]);
    });
  });

  it("ends conflicts of a healed cut by one write each, and what was written meanwhile stays", async () => {
    const cluster = new SimCluster({ seed: 11 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      await put(cluster, "eu", "/v1/policies/b", { show: "max", settle: true });
      const writes = async (keys: readonly string[], eu: unknown, us: unknown): Promise<void> => {
        cluster.cutRegion("eu");
        for (const key of keys) {
          await put(cluster, "eu", `/v1/kv/b/${key}`, eu);
          await put(cluster, "us", `/v1/kv/b/${key}`, us);
        }
        cluster.heal();
        await cluster.converged(10_000);
      };
      await writes(["a", "b", "c", "d", "e"], 9, 1);
      await put(cluster, "eu", "/v1/kv/other/k", 0);
      expect(await open(cluster, "eu")).toBe(5);
      // While they wait to be settled, a person decides one of them, by a lower value.
      await put(cluster, "ap", "/v1/kv/b/a", 3);
      await until(cluster, async () => (await open(cluster, "us")) === 0);
      await cluster.converged(10_000);
      for (const node of cluster.names) {
        const { items } = (await cluster.getJson(node, "/v1/kv/b?values")) as { items: { value: unknown }[] };
        expect(items.map(({ value }) => value)).toEqual([3, 9, 9, 9, 9]);
        const { dots } = (await cluster.getJson(node, "/v1/explain/b/b")) as { dots: unknown[] };
        expect(dots).toMatchObject([{ author: "policy max", reason: expect.stringContaining("version") }]);
      }
    });
  });

  it("leaves a value its time: one that comes from behind a longer cut is judged against it, not against the settling", async () => {
    const cluster = new SimCluster({ seed: 12 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      await put(cluster, "eu", "/v1/policies/b", { show: "lww", settle: true });
      await cluster.kernel.sleep(1_000);
      for (const region of ["eu", "ap"]) cluster.cutRegion(region);
      await put(cluster, "eu", "/v1/kv/b/k", "first");
      await cluster.kernel.sleep(1_000);
      await put(cluster, "us", "/v1/kv/b/k", "second");
      await cluster.kernel.sleep(1_000);
      await put(cluster, "ap", "/v1/kv/b/k", "third");
      cluster.heal();
      cluster.cutRegion("ap");
      await until(cluster, async () => (await open(cluster, "us")) === 1);
      await until(cluster, async () => (await open(cluster, "us")) === 0 && (await open(cluster, "eu")) === 0);
      cluster.heal();
      await until(cluster, async () => (await open(cluster, "ap")) === 1);
      await until(cluster, async () => (await open(cluster, "ap")) === 0);
      await cluster.converged(10_000);
      for (const node of cluster.names) expect(await cluster.getJson(node, "/v1/kv/b/k")).toBe("third");
    });
  });
});

// In serial order, 20 replaces 90, and 30 replaces 20. Node eu1 gets 30 before 20, so 90 and 30 look like siblings there.
it("a node that is missing a replaced value doesn't settle for the value before that one", async () => {
  const run = async (c: SimCluster) => {
    await founded(c);
    await put(c, "eu1", "/v1/policies/b", { show: "max", settle: true });
    await put(c, "eu1", "/v1/kv/b/k?w=all", 90);
    c.cutRegion("us");
    await put(c, "us1", "/v1/kv/b/k", 20);
    const read = await c.request("us1", { method: "GET", path: "/v1/kv/b/k" });
    const headers = { ...JSON_TYPE, "starling-context": read.headers.get("starling-context") ?? "" };
    expect((await c.request("eu1", { method: "PUT", path: "/v1/kv/b/k", headers, body: "30" })).ok).toBe(true);
    await c.kernel.sleep(60_000);
    c.heal();
    await c.converged();
    await c.kernel.sleep(30_000);
    expect([await c.getJson("eu1", "/v1/kv/b/k"), await open(c, "eu1")]).toEqual([30, 0]);
  };
  await inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 1 }) });
});

it("a true conflict in such a record is settled once the node has caught up", async () => {
  const run = async (c: SimCluster) => {
    await founded(c);
    await put(c, "eu1", "/v1/policies/b", { show: "max", settle: true });
    c.cutRegion("us");
    await put(c, "us1", "/v1/kv/b/k", 20);
    await put(c, "eu1", "/v1/kv/b/k", 90);
    const read = await c.request("us1", { method: "GET", path: "/v1/kv/b/k" });
    const headers = { ...JSON_TYPE, "starling-context": read.headers.get("starling-context") ?? "" };
    expect((await c.request("eu1", { method: "PUT", path: "/v1/kv/b/k", headers, body: "30" })).ok).toBe(true);
    await c.kernel.sleep(60_000);
    expect(await open(c, "eu1")).toBe(1);
    c.heal();
    await until(c, async () => (await open(c, "eu1")) === 0);
    expect(await c.getJson("eu1", "/v1/kv/b/k")).toBe(90);
  };
  await inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 1 }) });
});
