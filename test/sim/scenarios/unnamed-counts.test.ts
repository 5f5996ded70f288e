import { expect, it, vi } from "vitest";
import { ContextTokens } from "../../../src/db/tokens/contexts.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, sendJson, setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import { del, Follower, get, ops, said } from "./kit.ts";

// Deletes and resets of counters whose writer can't name the counts that it saw.

const [EU, US] = ["eu1", "us1"];
const nodes = nodesIn({ eu: 1, us: 1 });

const count = (c: SimCluster, node: string, key: string, by: number) =>
  ops(c, node, key, [{ op: "increment", by }], "?w=all");

async function feedToken(c: SimCluster): Promise<{ "starling-seen": string }> {
  const reader = new Follower();
  await reader.follow(c, EU, 100);
  return { "starling-seen": reader.token ?? "" };
}

async function contextOf(c: SimCluster, key: string): Promise<Record<string, string>> {
  const response = await c.request(EU, { method: "GET", path: `/v1/kv/b/${key}` });
  await response.text();
  return { "starling-context": response.headers.get("starling-context") ?? "omitted" };
}

/** A context as nodes issued it below feature level 5. */
function oldContextOf(c: SimCluster, key: string): Promise<Record<string, string>> {
  const { ofRow } = ContextTokens.prototype;
  const spy = vi.spyOn(ContextTokens.prototype, "ofRow").mockImplementation(function (
    this: ContextTokens,
    key,
    row,
    ...rest
  ) {
    const cells = new Map([...row.cells].map(([at, cell]) => [at, { ...cell, content: { kind: "flag" } as never }]));
    return ofRow.call(this, key, { ...row, cells }, ...rest);
  });
  return contextOf(c, key).finally(() => spy.mockRestore());
}

it("a removal with a feed token takes exactly the counts that it saw, or is refused", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      for (const key of ["same", "beside", "changed"]) await count(c, EU, key, 10);
      const seen = await feedToken(c);
      await count(c, US, "beside", 1);
      await count(c, EU, "changed", 1);
      for (const by of [1, 1]) await count(c, EU, "new", by);

      for (const key of ["same", "beside", "new"]) expect((await del(c, EU, key, seen)).status).toBe(204);
      expect([await get(c, EU, "same"), await get(c, EU, "beside"), await get(c, EU, "new")]).toEqual([404, 1, 2]);
      const batch = { seen: seen["starling-seen"], items: [{ action: "delete", bucket: "b", key: "changed" }] };
      expect.soft(await said(await del(c, EU, "changed", seen))).toMatch(/^409.*seen-lost/);
      expect.soft(await said(await ops(c, EU, "changed", [{ op: "reset" }], "", seen))).toMatch(/^409.*seen-lost/);
      expect.soft(await said(await sendJson(c, EU, "POST", "/v1/batch?atomic", batch))).toMatch(/^409.*seen-lost/);
      expect(await get(c, EU, "changed")).toBe(11);
    },
    { nodes },
  ));

it("a delete without counts is refused if the counter has changed or moved", () =>
  inCluster(
    2,
    async (c) => {
      await founded(c);
      await setHome(c, "eu", { buckets: ["other"], regions: { eu: 1 }, shards: 1 });
      for (const key of ["same", "changed", "moved"]) await count(c, EU, key, 10);
      const [same, changed] = [await oldContextOf(c, "same"), await oldContextOf(c, "changed")];
      const [before, seen] = [await oldContextOf(c, "moved"), await feedToken(c)];
      await count(c, EU, "changed", 1);
      expect((await del(c, EU, "same", same)).status).toBe(204);
      expect(await get(c, EU, "same")).toBe(404);
      expect.soft(await said(await del(c, EU, "changed", changed))).toMatch(/^400.*bad-context/);

      await moved(c, EU, "eu");
      expect.soft(await said(await del(c, EU, "moved", before))).toMatch(/^400.*bad-context/);
      expect.soft(await said(await del(c, EU, "moved", seen))).toMatch(/^409.*seen-lost/);
      expect([await get(c, EU, "changed"), await get(c, EU, "moved")]).toEqual([11, 10]);
      // The writer saw nothing of a counter that began after the move.
      await count(c, EU, "same", 3);
      for (const headers of [same, seen]) expect((await del(c, EU, "same", headers)).status).toBe(204);
      expect(await get(c, EU, "same")).toBe(3);
    },
    { nodes },
  ));

it("a delete with a context needs no session token to be exact at a node that is behind", () =>
  inCluster(
    3,
    async (c) => {
      await founded(c);
      await count(c, EU, "k", 10);
      c.cutRegion("us");
      await ops(c, EU, "k", [{ op: "increment", by: 5 }]);
      const context = await contextOf(c, "k");
      await ops(c, EU, "k", [{ op: "increment", by: 1 }]);
      expect((await del(c, US, "k", context)).status).toBe(204);
      c.heal();
      await c.converged();
      expect(await get(c, US, "k")).toBe(1);
    },
    { nodes },
  ));

it("the context from a batch with a feed token names the writer's own counts", () =>
  inCluster(
    4,
    async (c) => {
      await founded(c);
      const seen = await feedToken(c);
      const items = [{ action: "ops", bucket: "b", key: "k", ops: [{ op: "increment", by: 10 }] }];
      const response = await sendJson(c, EU, "POST", "/v1/batch?atomic", { seen: seen["starling-seen"], items });
      const own = { "starling-context": JSON.parse(await response.text()).results[0].context };
      await count(c, EU, "k", 1);
      expect(await said(await del(c, EU, "k", { ...seen, ...own }))).toMatch(/^409.*seen-lost/);
      expect((await del(c, EU, "k", own)).status).toBe(204);
      expect(await get(c, EU, "k")).toBe(1);
    },
    { nodes },
  ));
