import { describe, expect, it } from "vitest";
import * as Y from "yjs";
// Loaded before virtual time begins: nodes load it when they first need it.
import "../../../src/replica/documents/yjs.ts";
import { SimCluster } from "../cluster.ts";
import type { ClientResponse, PlainRequest } from "../http.ts";

// Who asks a node that was away gets no answer from before: another node's, or a refusal. And nobody waits for those who
// can't know more.

const KEYS = 40;
const json = { "content-type": "application/json" };

async function write(cluster: SimCluster, node: string, value: string): Promise<void> {
  const items = Array.from({ length: KEYS }, (_, i) => ({ action: "put", bucket: "b", key: `k${i}`, value }));
  const body = JSON.stringify({ items });
  expect((await cluster.request(node, { method: "POST", path: "/v1/batch", headers: json, body })).status).toBe(200);
}

/** Tries until the node is up. */
async function ask(cluster: SimCluster, node: string, request: string | PlainRequest): Promise<ClientResponse> {
  const plain = typeof request === "string" ? { method: "GET", path: request } : request;
  for (;;) {
    const response = await cluster.request(node, plain).catch(() => null);
    if (response) return response;
    await cluster.kernel.sleep(1);
  }
}

const isReady = async (cluster: SimCluster, node: string): Promise<boolean> =>
  (await ask(cluster, node, "/health/ready")).status === 200;

/** ap was down while all values were written anew, and starts. */
async function withReturning(seed: number, run: (cluster: SimCluster) => Promise<void>): Promise<void> {
  const cluster = new SimCluster({ seed });
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    await write(cluster, "eu", "old");
    await cluster.converged();
    cluster.crash("ap");
    for (let i = 0; i < 30; i++) await write(cluster, i % 2 ? "eu" : "us", `new ${i}`);
    cluster.start("ap");
    await run(cluster);
  });
}

describe("a node that comes back with old data", () => {
  it("has another one answer reads until it is ready, and its clients read their own writes meanwhile", async () => {
    await withReturning(51, async (cluster) => {
      const answeredBy = new Set<string>();
      for (let i = 0; !(await isReady(cluster, "ap")); i++) {
        const read = await ask(cluster, "ap", `/v1/kv/b/k${i % KEYS}`);
        expect([read.status, await read.text()]).toEqual([200, '"new 29"']);
        answeredBy.add(read.headers.get("starling-node") ?? "");
        const put = { method: "PUT", path: `/v1/kv/b/own${i}`, headers: json, body: `"mine ${i}"` };
        expect((await ask(cluster, "ap", put)).status).toBe(204);
        expect(await (await ask(cluster, "ap", `/v1/kv/b/own${i}`)).text()).toBe(`"mine ${i}"`);
      }
      expect([...answeredBy]).toContain("eu");
      expect((await ask(cluster, "ap", "/v1/kv/b/k1")).headers.get("starling-node")).toBe("ap");
    });
  });

  it("lets its clients replace, delete and reset what they read there, though another one answered", async () => {
    await withReturning(56, async (cluster) => {
      const count = { method: "POST", path: "/v1/ops/b/visits", headers: json, body: '{"ops":[{"op":"increment"}]}' };
      expect((await ask(cluster, "eu", count)).status).toBe(200);
      const keys = ["k1", "k2", "visits"];
      const reads = await Promise.all(keys.map((key) => ask(cluster, "ap", `/v1/kv/b/${key}`)));
      expect(reads.map(({ headers }) => headers.get("starling-node"))).not.toContain("ap");
      const writes = [
        { method: "PUT", path: "/v1/kv/b/k1", headers: json, body: '"mine"' },
        { method: "DELETE", path: "/v1/kv/b/k2" },
        { ...count, body: '{"ops":[{"op":"reset"}]}' },
      ];
      await Promise.all(writes.map((write) => ask(cluster, "ap", write)));
      await cluster.converged();
      const shown = await Promise.all(keys.map((key) => ask(cluster, "eu", `/v1/kv/b/${key}`)));
      expect(
        await Promise.all(shown.map(async (read) => [read.status, read.headers.get("starling-conflict")])),
      ).toEqual([
        [200, null],
        [404, null],
        [200, null],
      ]);
      expect([await shown[0]?.text(), await shown[2]?.text()]).toEqual(['"mine"', "0"]);
    });
  });

  it("lists, exports, explains and compares nothing old either", async () => {
    await withReturning(52, async (cluster) => {
      const [{ etag }, listed, explained, exported] = await Promise.all([
        ask(cluster, "eu", "/v1/kv/b/k1").then(({ headers }) => ({ etag: headers.get("etag") ?? "" })),
        ask(cluster, "ap", "/v1/kv/b?values"),
        ask(cluster, "ap", "/v1/explain/b/k1"),
        ask(cluster, "ap", "/v1/export?bucket=b"),
      ]);
      for (const response of [listed, explained, exported]) {
        expect(response.status).toBe(200);
        expect(await response.text()).not.toContain('"old"');
      }
      cluster.crash("ap");
      await write(cluster, "us", "newest");
      cluster.start("ap");
      const late = { method: "PUT", path: "/v1/kv/b/k1", headers: { ...json, "if-match": etag }, body: '"late"' };
      expect((await ask(cluster, "ap", late)).status).toBe(412);
    });
  });
});

describe("a document at a node that comes back with old data", () => {
  const path = "/v1/documents/notes/plan";
  const doc = new Y.Doc();
  /** What an editor sends that puts this text in the place of what was there. */
  const edit = (text: string): PlainRequest => {
    const before = Y.encodeStateVector(doc);
    const shown = doc.getText("text");
    shown.delete(0, shown.length);
    shown.insert(0, text);
    const headers = { "content-type": "application/vnd.yjs.update" };
    return { method: "POST", path, headers, body: new Uint8Array(Y.encodeStateAsUpdate(doc, before)) };
  };

  it("is read at another one until that node is ready", async () => {
    const [first, second] = [edit("The offer is 100."), edit("We withdraw our offer.")];
    const cluster = new SimCluster({ seed: 55 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      expect((await ask(cluster, "eu", first)).status).toBe(204);
      await cluster.converged();
      cluster.crash("ap");
      expect((await ask(cluster, "eu", second)).status).toBe(204);
      for (let i = 0; i < 30; i++) await write(cluster, i % 2 ? "eu" : "us", `new ${i}`);
      cluster.start("ap");
      let reads = 0;
      for (; !(await isReady(cluster, "ap")); reads++) {
        const headers = { accept: "text/plain" };
        const read = await ask(cluster, "ap", { method: "GET", path: `${path}?field=text`, headers });
        expect([read.status, await read.text()]).toEqual([200, "We withdraw our offer."]);
      }
      expect(reads).toBeGreaterThan(0);
    });
  });
});

describe("a node whose data directory was emptied", () => {
  it("counts a request once that it had taken before, however soon it is repeated", async () => {
    const cluster = new SimCluster({ seed: 54 });
    /** 503 before it has heard of its cluster. */
    const count = async (name: string): Promise<void> => {
      const request: PlainRequest = {
        method: "POST",
        path: "/v1/ops/b/visits?w=2",
        headers: { ...json, "idempotency-key": name },
        body: '{"ops":[{"op":"increment"}]}',
      };
      while ((await ask(cluster, "us", request)).status !== 200) await cluster.kernel.sleep(5);
    };
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      for (const name of ["first", "second", "third"]) {
        await count(name);
        cluster.crash("us");
        cluster.wipe("us");
        cluster.start("us");
        await count(name);
        await cluster.converged();
      }
      expect(await cluster.getJson("eu", "/v1/kv/b/visits")).toBe(3);
    });
  });
});

describe("nobody waits for what nobody can know", () => {
  /** How long after the start the first read is answered. */
  async function firstAnswerMs(cluster: SimCluster, node: string): Promise<number> {
    const sinceMs = cluster.kernel.nowMs;
    const read = await ask(cluster, node, "/v1/kv/b/k1");
    expect([read.status, await read.text(), read.headers.get("starling-node")]).toEqual([200, '"old"', node]);
    return cluster.kernel.nowMs - sinceMs;
  }

  it("all nodes that start at once answer at once, and so does one whose others are down or cut off", async () => {
    const cluster = new SimCluster({ seed: 53 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await write(cluster, "eu", "old");
      await cluster.converged();
      for (const name of cluster.names) cluster.crash(name);
      for (const name of cluster.names) cluster.start(name);
      const together = await Promise.all(cluster.names.map((name) => firstAnswerMs(cluster, name)));
      expect(Math.max(...together)).toBeLessThan(500);

      for (const name of cluster.names) cluster.crash(name);
      // Gossip that is still on its way would report its sender as alive.
      await cluster.kernel.sleep(500);
      cluster.start("us");
      expect(await firstAnswerMs(cluster, "us")).toBeLessThan(4_000);
      await cluster.startAll();
      cluster.crash("eu");
      cluster.cutRegion("eu");
      cluster.start("eu");
      expect(await firstAnswerMs(cluster, "eu")).toBeLessThan(4_000);
    });
  });
});
