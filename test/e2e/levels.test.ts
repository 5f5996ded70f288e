import { afterAll, beforeAll, expect, it } from "vitest";
import { connect } from "../../src/client/index.ts";
import { query } from "../../src/client/query.ts";
import { json, RealCluster, until } from "./cluster.ts";

interface Told {
  readonly have: string[];
  readonly missing: string[];
  readonly receipt: string;
}

let cluster: RealCluster;
beforeAll(async () => {
  cluster = await RealCluster.make(["eu", "us", "ap"]);
  await cluster.startAll();
});
afterAll(() => cluster.stopAll());

const at = (name: string, path: string, init: RequestInit = {}): Promise<Response> =>
  fetch(cluster.node(name).url + path, init);

it("what a majority has is read by any majority; what it hasn't is told, kept, and asked for again", async () => {
  const { headers, status } = await at("eu", "/v1/kv/b/k?w=quorum", { method: "PUT", body: "of all" });
  const owners = (headers.get("starling-durable") ?? "").match(/\d/g) ?? [];
  expect([status, owners.length, owners.filter((count) => count === "1").length >= 2]).toEqual([204, 3, true]);

  await cluster.network({
    cut: [
      ["eu", "us"],
      ["eu", "ap"],
    ],
  });
  const once = json("POST", { ops: [{ op: "increment" }] }, { "idempotency-key": "one" });
  const late = await at("eu", "/v1/ops/b/n?w=quorum&timeoutMs=500", once);
  const told = (await late.json()) as Told;
  expect([late.status, told.have, told.missing]).toEqual([504, ["eu"], ["us", "ap"]]);
  expect((await at("us", "/v1/kv/b/k?w=quorum", { method: "PUT", body: "of us and ap" })).status).toBe(204);
  const alone = await at("eu", "/v1/kv/b/k?r=quorum&timeoutMs=500");
  expect([alone.status, ((await alone.json()) as Told).missing]).toEqual([504, ["us", "ap"]]);

  // eu hears of what us wrote from ap alone.
  await cluster.network({ cut: [["eu", "us"]] });
  await until("a majority answers eu", async () => (await at("eu", "/v1/kv/b/k?r=quorum")).ok, 20_000);
  expect(await (await at("eu", "/v1/kv/b/k?r=quorum")).text()).toBe("of us and ap");
  const again = await at("eu", "/v1/ops/b/n?w=quorum", once);
  expect([again.status, await again.json()]).toEqual([200, 1]);
  await cluster.network({});
  await until(
    "all have it",
    async () => {
      const { missing } = (await (await at("us", `/v1/receipts/${told.receipt}`)).json()) as Told;
      return missing.length === 0;
    },
    20_000,
  );
});

it("the client library's reads with maxStaleness have what another region has just confirmed, or go to a node that has it", async () => {
  const clientOf = (...names: string[]) => connect({ nodes: names.map((name) => cluster.node(name).url) });
  await at("eu", "/v1/tables/news", json("PUT", { bucket: "news", columns: [], indexes: [] }));
  const eu = clientOf("eu");
  await until("the table is built", () => query(eu, "SELECT key FROM news").then(Boolean, () => false), 30_000);
  const [writer, news, now] = [clientOf("us").bucket("news"), eu.bucket("news"), { maxStaleness: "0s" }];
  const reads = {
    get: async (key: string) => (await news.at(key).get(now)) !== undefined,
    getAll: async (key: string) => (await news.getAll([key], now)).has(key),
    entries: async (key: string) => !(await news.entries(key, now)[Symbol.asyncIterator]().next()).done,
    query: async (key: string) => (await query(eu, "SELECT key FROM news WHERE key = ?", [key], now)).length === 1,
  };
  await cluster.network({ delayMs: { "eu-us": 50 } });
  for (const [key, has] of Object.entries(reads)) {
    await writer.at(`of-${key}.`).set(1, { durable: "node" });
    expect([key, await has(`of-${key}.`)]).toEqual([key, true]);
  }

  await cluster.network({ cut: [["eu", "us"]] });
  await writer.at("apart").set(2);
  const refused = { slug: "staleness-not-met", problem: { late: [{ node: "us", region: "us" }] } };
  await expect(news.at("apart").get(now)).rejects.toMatchObject(refused);
  expect(await clientOf("eu", "ap").bucket("news").at("apart").get(now)).toBe(2);
  await cluster.network({});
});
