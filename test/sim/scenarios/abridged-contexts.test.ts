import { expect, it } from "vitest";
import { inCluster, startOne } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded } from "../homes.ts";
import { del, get, ops, said } from "./kit.ts";

// Writes whose context has no room for all that their writer saw.

/** A long id fills a context after few restarts. */
const OLD = "starling-production-eu-west-1a-0";

const increment = (by: number) => [{ op: "increment", by }];
const inField = (field: string, by: number) => ({ op: "update", field, ops: increment(by) });

async function contextOf(c: SimCluster, node: string, key: string): Promise<Record<string, string>> {
  const response = await c.request(node, { method: "GET", path: `/v1/kv/b/${key}` });
  await response.text();
  return { "starling-context": response.headers.get("starling-context") ?? "omitted" };
}

async function restart(c: SimCluster, node: string): Promise<void> {
  await c.stop(node);
  await startOne(c, node);
  await c.until(
    () => c.replica(node).readiness.check().ready && c.member(node).running?.plane.state !== null,
    60_000,
    "it is ready",
  );
}

it("a delete or a reset takes exactly the counts that it saw, after any number of restarts", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      for (let run = 0; run < 14; run++) {
        for (const key of ["deleted", "reset"]) await ops(c, OLD, key, increment(10));
        await restart(c, OLD);
      }
      const [deleted, reset] = [await contextOf(c, OLD, "deleted"), await contextOf(c, OLD, "reset")];
      for (const key of ["deleted", "reset"]) await ops(c, OLD, key, increment(1));
      await restart(c, OLD);
      for (const key of ["deleted", "reset"]) await ops(c, OLD, key, increment(1));

      expect((await del(c, OLD, "deleted", deleted)).status).toBe(204);
      expect((await ops(c, OLD, "reset", [{ op: "reset" }], "", reset)).status).toBe(200);
      expect([await get(c, OLD, "deleted"), await get(c, OLD, "reset")]).toEqual([2, 2]);
      // Whether a second delete is refused or not, it takes nothing more.
      await del(c, OLD, "deleted", deleted);
      expect(await get(c, OLD, "deleted")).toBe(2);
    },
    { nodes: [{ name: OLD, region: "eu" }] },
  ));

it("a delete without the names of its counts is exact, or refused", () =>
  inCluster(2, async (c) => {
    await founded(c);
    const counters = Array.from({ length: 200 }, (_, i) => inField(`f${i}`, 10));
    for (const key of ["same", "changed"]) await ops(c, "eu", key, counters, "?w=all");
    const [same, changed] = [await contextOf(c, "eu", "same"), await contextOf(c, "eu", "changed")];

    await ops(c, "us", "same", [inField("f0", 1)], "?w=all");
    expect((await del(c, "eu", "same", same)).status).toBe(204);
    expect(await get(c, "eu", "same")).toEqual({ f0: 1 });

    await ops(c, "eu", "changed", [inField("f0", 1)]);
    expect(await said(await del(c, "eu", "changed", changed))).toMatch(/^400.*bad-context/);
    expect(await get(c, "eu", "changed")).toMatchObject({ f0: 11, f1: 10 });
    // The counter that has changed is no obstacle for a write to another field.
    const removal = [{ op: "update", field: "f1", ops: [{ op: "reset" }] }];
    expect((await ops(c, "eu", "changed", removal, "", changed)).status).toBe(200);
  }));

it("a node refuses a vector that covers values which it is missing", () =>
  inCluster(3, async (c) => {
    await founded(c);
    c.cutRegion("us");
    // The removed elements leave gaps between the dots, so that the context can't list these.
    const elements = Array.from({ length: 800 }, (_, i) => i);
    await ops(c, "eu", "set", [{ op: "add", elements }]);
    await ops(c, "eu", "set", [{ op: "remove", elements: elements.filter((i) => i % 2 === 0) }]);
    const context = await contextOf(c, "eu", "set");
    expect(await said(await del(c, "us", "set", context))).toMatch(/^503.*catching-up/);
    c.heal();
    await c.converged();
    expect((await del(c, "us", "set", context)).status).toBe(204);
    expect(await get(c, "us", "set")).toBe(404);
  }));

it("a node refuses a summary that lists a run which it doesn't know", () =>
  inCluster(
    4,
    async (c) => {
      await founded(c);
      for (let run = 0; run < 14; run++) {
        await ops(c, OLD, "set", [{ op: "add", elements: [run] }], "?w=all");
        await restart(c, OLD);
      }
      await c.kernel.sleep(120_000);
      c.cutRegion("us");
      await restart(c, OLD);
      await ops(c, OLD, "set", [{ op: "add", elements: ["late"] }]);
      expect(await said(await del(c, "us", "set", await contextOf(c, OLD, "set")))).toMatch(/^503.*catching-up/);
    },
    {
      nodes: [
        { name: OLD, region: "eu" },
        { name: "us", region: "us" },
      ],
    },
  ));
