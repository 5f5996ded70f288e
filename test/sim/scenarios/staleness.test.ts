import { describe, expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { type Ask, clientAt, numbered, type Reply } from "../../cluster/placement/records-kit.ts";
import { withTables } from "../../cluster/placement/tables-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";

// Reads with `maxStaleness`, on whole simulated nodes.

function withRegions(run: (c: SimCluster, at: (node: string) => Ask) => Promise<void>): Promise<void> {
  const inRegions = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await c.kernel.sleep(3_000);
    await run(c, (node) => clientAt(c, node));
  };
  return inCluster(1, inRegions, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) });
}

const lateIn = ({ json }: Reply): string[] => json.late.map(({ node }: { node: string }) => node);

describe("a read with maxStaleness", () => {
  it("waits for nobody while all is calm, and says how old it can be", () =>
    withRegions(async (c, at) => {
      await at("us1")("PUT /v1/kv/b/k", 1);
      await c.kernel.sleep(2_000);
      for (let i = 0; i < 200; i++) {
        void at(i % 2 === 0 ? "us1" : "ap1")(`PUT /v1/kv/b/k${i}`, i);
        await c.kernel.sleep(37);
        const { status, headers } = await at("eu1")("GET /v1/kv/b/k?maxStaleness=2s&timeoutMs=0");
        expect([status, headers.get("cache-control"), headers.has("starling-late")]).toEqual([200, "no-store", false]);
        expect(Number.parseInt(headers.get("starling-staleness") ?? "", 10)).toBeLessThan(1_300);
      }
    }));

  it("of 0 s has the write that was just confirmed elsewhere, within a few round trips", () =>
    withRegions(async (c, at) => {
      for (let i = 0; i < 30; i++) {
        await Promise.all(numbered(5).map((key) => at("us1")(`PUT /v1/kv/b/${key}?w=node`, i)));
        expect((await at("eu1")("GET /v1/kv/b/k0004?maxStaleness=0s&timeoutMs=300")).json).toBe(i);
        await c.kernel.sleep(i * 7);
      }
      expect(
        c
          .replica("eu1")
          .status()
          .peers.map(({ gray }) => gray),
      ).toEqual([[], []]);
    }));

  it("names a member that is down, and leaves it out if it may", () =>
    withRegions(async (c, at) => {
      await at("us1")("PUT /v1/kv/b/k?w=all", 1);
      c.crash("ap1", "machine");
      await c.kernel.sleep(5_000);
      const eu = at("eu1");
      const get = { items: [{ action: "get", bucket: "b", key: "k" }] };
      const asked = [eu("GET /v1/kv/b/k?maxStaleness=2s"), eu("GET /v1/kv/b?maxStaleness=2s")];
      for (const { json } of await Promise.all([...asked, eu("POST /v1/batch?maxStaleness=2s", get)]))
        expect(json).toMatchObject({ status: 504, type: "staleness-not-met", late: [{ node: "ap1", region: "ap" }] });
      for (const [path, status] of [
        ["/k", 200],
        ["/none", 404],
        ["", 200],
      ] as const) {
        const answer = await eu(`GET /v1/kv/b${path}?maxStaleness=2s&without=1`);
        expect([answer.status, answer.headers.get("starling-late")]).toEqual([status, "ap1"]);
      }
      expect((await eu("GET /v1/kv/b/k?maxStaleness=1m")).status).toBe(200);
      const { text } = await eu("GET /metrics");
      const lagOf = (region: string) =>
        Number(new RegExp(`region_staleness_seconds.*"${region}"} (.*)`).exec(text)?.[1]);
      expect([lagOf("us") < 2, lagOf("ap") > 5]).toEqual([true, true]);
    }));

  it("is refused while a writer's entries don't come, though its watermarks do", () =>
    withRegions(async (c, at) => {
      const { owners } = c.replica("eu1");
      owners.refusesEntries = true;
      await at("us1")("PUT /v1/kv/b/k", 1);
      await c.kernel.sleep(5_000);
      expect(lateIn(await at("eu1")("GET /v1/kv/b/k?maxStaleness=2s"))).toEqual(["us1"]);
      owners.refusesEntries = false;
      expect((await at("eu1")("GET /v1/kv/b/k?maxStaleness=2s&timeoutMs=30000")).json).toBe(1);
    }));

  it("is refused if only the last entries of a long backlog are missing", () =>
    withRegions(async (c, at) => {
      const eu = c.replica("eu1");
      eu.owners.refusesEntries = true;
      await at("us1")("PUT /v1/kv/b/first", 1);
      const first = c.image("us1")?.log.map(({ body }) => body) ?? [];
      // So many watermarks wait by then that the later ones are joined.
      await c.kernel.sleep(20_000);
      await at("us1")("PUT /v1/kv/b/last", 2);
      await c.kernel.sleep(10_000);
      eu.owners.refusesEntries = false;
      const received = eu.receive(first);
      eu.owners.refusesEntries = true;
      await received;
      expect((await at("eu1")("GET /v1/kv/b/first?maxStaleness=25s&timeoutMs=0")).json).toBe(1);
      expect(lateIn(await at("eu1")("GET /v1/kv/b/last?maxStaleness=5s"))).toEqual(["us1"]);
    }));

  it("counts a watermark's age from its question, however long the answer took", () =>
    withRegions(async (c, at) => {
      c.kernel.links.setQuality("eu", "us", { delayMs: 1_500, jitterMs: 0 });
      await c.kernel.sleep(10_000);
      expect(lateIn(await at("eu1")("GET /v1/kv/b/k?maxStaleness=2s&timeoutMs=0"))).toEqual(["us1"]);
    }));

  it("counts each hop of a watermark that goes round a cut", () =>
    withRegions(async (c, at) => {
      c.kernel.links.setQuality("us", "ap", { delayMs: 700, jitterMs: 0 });
      c.kernel.cut("eu", "ap");
      await c.kernel.sleep(8_000);
      expect((await at("eu1")("GET /v1/kv/b/k?maxStaleness=4s&timeoutMs=0")).status).toBe(404);
      expect(lateIn(await at("eu1")("GET /v1/kv/b/k?maxStaleness=1400ms&timeoutMs=0"))).toEqual(["ap1"]);
    }));

  it("has the writes of a node's earlier run", () =>
    withRegions(async (c, at) => {
      c.replica("eu1").owners.refusesEntries = true;
      await at("us1")("PUT /v1/kv/b/k", 1);
      c.crash("us1");
      await c.startAll();
      await at("us1")("PUT /v1/kv/b/k", 2);
      await c.kernel.sleep(10_000);
      expect(lateIn(await at("eu1")("GET /v1/kv/b/k?maxStaleness=2s"))).toEqual(["us1"]);
    }));

  it("has the last writes of a removed member, if any owner has them", () =>
    withRegions(async (c, at) => {
      c.kernel.cut("eu", "ap");
      c.replica("eu1").owners.refusesEntries = true;
      await at("ap1")("PUT /v1/kv/b/k?w=2", 1);
      c.crash("ap1", "machine");
      await c.kernel.sleep(30_000);
      expect((await at("us1")("POST /cluster/nodes/ap1/remove?evenAlive", { cluster: "test" })).status).toBeLessThan(
        300,
      );
      await c.until(() => c.replica("eu1").owners.others.length === 1, 60_000, "ap1 is no owner");
      for (const pauseMs of [0, 5_000]) {
        await c.kernel.sleep(pauseMs);
        expect(lateIn(await at("eu1")("GET /v1/kv/b/k?maxStaleness=2s&timeoutMs=0"))).toEqual(["us1"]);
      }
      c.replica("eu1").owners.refusesEntries = false;
      expect((await at("eu1")("GET /v1/kv/b/k?maxStaleness=2s&timeoutMs=30000")).json).toBe(1);
    }));

  it("doesn't rely on a peer that knows other owners", () =>
    withRegions(async (c, at) => {
      const { owners } = c.replica("eu1");
      owners.set(owners.all.filter(({ id }) => id !== "ap1"));
      await c.kernel.sleep(5_000);
      expect(lateIn(await at("eu1")("GET /v1/kv/b/k?maxStaleness=2s"))).toEqual(["us1"]);
    }));

  it("takes no effect on a write, and says so", () =>
    withRegions(async (_, at) => {
      const put = { items: [{ action: "put", bucket: "b", key: "k", value: 1 }] };
      expect((await at("eu1")("POST /v1/batch?maxStaleness=2s", put)).json.type).toBe("bad-parameter");
      expect((await at("eu1")("PUT /v1/kv/b/k?maxStaleness=2s", 1)).json.type).toBe("unknown-parameter");
      expect((await at("eu1")("GET /v1/kv/b/k")).status).toBe(404);
    }));
});

describe.each(["without a home", "in a home"])("records, listings and SQL %s", (where) => {
  const sql = { sql: "SELECT * FROM t" };

  it("have what was just confirmed, name a late holder, and wait for no other member", () =>
    withTables(2, { eu: 3, us: 1 }, async (kit, c) => {
      const isInHome = where === "in a home";
      if (isInHome) await setHome(c, "eu", { buckets: ["b"], regions: { eu: 3 }, shards: 2 });
      await kit.declare();
      for (const [i, node] of [...c.names, ...c.names].entries()) {
        const ask = clientAt(c, node);
        const write = (key: string) => clientAt(c, `eu${1 + ((i + 1) % 3)}`)(`PUT /v1/kv/b/${key}?w=node`, i);
        await write("k");
        expect((await ask("GET /v1/kv/b/k?maxStaleness=0s")).json).toBe(i);
        await write("listed");
        expect((await ask("GET /v1/kv/b?values&prefix=listed&maxStaleness=0s")).json.items[0].value).toBe(i);
        for (const key of ["row-1", "row-2"]) await write(key);
        expect((await ask("POST /v1/query?maxStaleness=0s", sql)).json.rows).toContainEqual(["row-2", `${i}`]);
      }
      const down = c.names.find((node) => node.startsWith("eu") && !(isInHome && kit.keepers().includes(node))) ?? "";
      c.crash(down, "machine");
      await c.kernel.sleep(20_000);
      const us = clientAt(c, "us1");
      for (const [request, body] of [["GET /v1/kv/b/k"], ["GET /v1/kv/b"], ["POST /v1/query", sql]] as const) {
        expect(lateIn(await us(`${request}?maxStaleness=2s`, body))).toEqual([down]);
        const answer = await us(`${request}?maxStaleness=2s&without=1`, body);
        expect([answer.status, answer.headers.get("starling-late")]).toEqual([200, down]);
      }
      expect((await us("POST /v1/query?live&maxStaleness=2s", sql)).json.type).toBe("bad-parameter");
      await c.startAll();
      c.crash("us1", "machine");
      await c.kernel.sleep(20_000);
      for (const [request, body] of [["GET /v1/kv/b/k"], ["GET /v1/kv/b"], ["POST /v1/query", sql]] as const)
        expect((await clientAt(c, "eu1")(`${request}?maxStaleness=2s`, body)).status).toBe(isInHome ? 200 : 504);
    }));
});
