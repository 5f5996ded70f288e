import { describe, expect, it } from "vitest";
import type { SimCluster } from "../../sim/cluster.ts";
import { foldersAt, founded, nodesIn, runningAt, setHome, settled } from "../../sim/homes.ts";
import { everywhere, get, json, ops, put } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";

const nodes = nodesIn({ eu: 2, us: 1, ap: 1 });
const EU = { buckets: ["b"], regions: { eu: "all" }, shards: 4 };

function withHome(seed: number, settings: object, run: (c: SimCluster) => Promise<void>): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { ...EU, ...settings });
    await run(c);
  };
  return inCluster(seed, inHome, { nodes });
}

describe("a bucket in a home", () => {
  it("is written and read at any node, and lies only on the disks of its regions", () =>
    withHome(1, {}, async (c) => {
      for (const node of c.names) expect((await put(c, node, `from-${node}`, node)).status).toBe(204);
      expect((await ops(c, "us1", "visits", [{ op: "increment", by: 3 }])).status).toBe(200);
      await settled(c);
      for (const node of c.names) expect(await everywhere(c, `from-${node}`)).toEqual(c.names.map(() => node));
      expect(await get(c, "ap1", "visits")).toBe(3);
      expect(c.names.map((node) => foldersAt(c, node).length)).toEqual([4, 4, 0, 0]);
      for (const node of c.names) expect(await c.replica(node).buckets()).toEqual([]);
    }));

  it("takes a body that is too large to be kept as a stream, and refuses one above the limit as a holder does", () =>
    withHome(2, {}, async (c) => {
      const { valueBytes } = c.config("us1").limits;
      const send = async (node: string, bytes: number): Promise<unknown> => {
        const response = await c.request(node, { method: "PUT", path: "/v1/kv/b/large", body: "x".repeat(bytes) });
        return response.status === 204 ? 204 : JSON.parse(await response.text()).detail;
      };
      expect(await send("us1", valueBytes)).toBe(204);
      expect((await (await c.request("ap1", { method: "GET", path: "/v1/kv/b/large" })).text()).length).toBe(
        valueBytes,
      );
      expect(await send("us1", valueBytes + 2 ** 20)).toBe(await send("eu1", valueBytes + 2 ** 20));
      // Without a length, the holder gives up in the middle of the body.
      const body = new ReadableStream({ pull: (controller) => controller.enqueue(new Uint8Array(2 ** 16)) });
      const endless = new Request("http://localhost/v1/kv/b/large", { method: "PUT", body, duplex: "half" });
      const refused = await c.kernel.httpFetch({ host: c.member("us1").host, port: 7001 }, endless);
      expect([refused.status, JSON.parse(await refused.text()).type]).toEqual([413, "value-too-large"]);
    }));

  it("is refused outside with the addresses of the nodes inside, if the home says so", () =>
    withHome(3, { outside: "refuse" }, async (c) => {
      const refused = await put(c, "us1", "k", 1);
      const addresses = ["eu1", "eu2"].map((node) => `http://${c.member(node).host}:7001`);
      expect([refused.status, JSON.parse(await refused.text())]).toMatchObject([
        421,
        { type: "lives-elsewhere", addresses },
      ]);
      expect((await put(c, "eu2", "k", 1)).status).toBe(204);
      expect(await get(c, "us1", "k")).toBe(421);
    }));

  it("is served inside while its region is cut off, and outside the error names the holders", () =>
    withHome(4, {}, async (c) => {
      await put(c, "us1", "k", "before");
      c.cutRegion("eu");
      expect((await put(c, "eu1", "k", "during")).status).toBe(204);
      await c.kernel.sleep(8_000);
      const refused = await put(c, "us1", "k", "outside");
      expect([refused.status, await refused.text()]).toEqual([503, expect.stringMatching(/no-holder.*eu1, eu2/)]);
      c.heal();
      await c.kernel.sleep(3_000);
      expect(await get(c, "us1", "k")).toBe("during");
    }));

  it("counts a named request once when its holder dies and the next one is asked", () =>
    withHome(5, { shards: 1 }, async (c) => {
      const count = () => ops(c, "us1", "n", [{ op: "increment", by: 1 }], "?w=all", { "idempotency-key": "once" });
      const first = await count();
      c.crash(first.headers.get("starling-node") ?? "", "machine");
      const again = await ops(c, "us1", "n", [{ op: "increment", by: 1 }], "", { "idempotency-key": "once" });
      expect([again.status, await again.text(), again.headers.get("idempotent-replayed")]).toEqual([200, "1", "true"]);
    }));

  it("keeps a session that goes from a shard to other data and back, at a holder that lacks the write", () =>
    withHome(6, {}, async (c) => {
      c.kernel.cut("eu1", "eu2");
      const session = async (node: string, method: string, path: string, token: string | null) => {
        const headers = { ...json, ...(token && { "starling-session": token }) };
        const response = await c.request(node, { method, path, headers, ...(method === "PUT" && { body: "1" }) });
        return { status: response.status, token: response.headers.get("starling-session") };
      };
      const inShard = await session("eu1", "PUT", "/v1/kv/b/k", null);
      const { token } = await session("us1", "PUT", "/v1/kv/other/k", inShard.token);
      expect((await session("eu2", "GET", "/v1/kv/b/k?r=session", token)).status).toBe(504);
      c.heal();
      expect((await session("eu2", "GET", "/v1/kv/b/k?r=session&timeoutMs=20000", token)).status).toBe(200);
    }));

  it("accepts a context from before it had this home", () =>
    inCluster(7, async (c) => {
      await founded(c);
      const context =
        (await c.request("eu", { method: "GET", path: "/v1/kv/b/k" })).headers.get("starling-context") ?? "";
      await setHome(c, "eu", EU);
      const response = await put(c, "us", "k", 1, "", { "starling-context": context });
      expect([response.status, await response.text()]).toEqual([204, ""]);
    }));

  it("is refused by the data that every node holds, whichever way a write takes there", () =>
    withHome(8, {}, async (c) => {
      const write = { bucket: "b", key: "k", ops: [], seen: "blind", author: "tester" } as const;
      await expect(runningAt(c, "us1").replica.write(write)).rejects.toMatchObject({ slug: "moved" });
    }));
});
