import { expect, it } from "vitest";
import type { Config } from "../../../src/runtime/config/types.ts";
import { inCluster, startOne } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";
import { moved, setApart } from "../moves.ts";
import { recordedEntries } from "../old-formats/recorded.ts";
import { del, everywhere, ops, put } from "./kit.ts";

// Several nodes accept one merge patch with its idempotency key, while they can't reach each other.

async function patch(c: SimCluster, node: string, key: string, body: object, id = key): Promise<void> {
  const headers = { "content-type": "application/merge-patch+json", "idempotency-key": id };
  const request = { method: "PATCH", path: `/v1/kv/b/${key}`, headers, body: JSON.stringify(body) };
  expect((await c.request(node, request)).status).toBe(200);
}

/** The distinct values that a node shows for a register, sorted. */
async function valuesAt(c: SimCluster, node: string, key: string): Promise<string[]> {
  const { dots } = (await c.getJson(node, `/v1/explain/b/${key}`)) as { dots: { value: unknown }[] };
  return [...new Set(dots.map(({ value }) => JSON.stringify(value)))].sort();
}

const name = [{ op: "update", field: "name", ops: [{ op: "assign", value: "Ada" }] }];

it("a delete applies to the duplicate of a patch", () =>
  inCluster(1, async (c) => {
    await founded(c);
    for (const key of ["flat", "nested"]) await ops(c, "eu", key, name, "?w=all");
    await put(c, "eu", "register", { a: 1 }, "?w=all");
    c.cutRegion("us");
    for (const node of ["eu", "us"]) {
      await patch(c, node, "flat", { phone: "555", tags: [{ a: 1 }], fax: null });
      await patch(c, node, "nested", { address: { city: "Oslo" } });
      await patch(c, node, "register", { b: 1 });
    }
    for (const key of ["flat", "nested", "register"]) await del(c, "eu", key);
    c.heal();
    await c.converged();
    expect(await everywhere(c, "flat")).toEqual([404, 404, 404]);
    expect(await everywhere(c, "register")).toEqual([404, 404, 404]);
    expect(await everywhere(c, "nested")).toEqual([404, 404, 404]);
  }));

it("a patch that removes a field applies to the duplicate of the patch that set it", () =>
  inCluster(4, async (c) => {
    await founded(c);
    await ops(c, "eu", "user", name, "?w=all");
    c.cutRegion("us");
    for (const node of ["eu", "us"]) await patch(c, node, "user", { phone: "555" });
    await patch(c, "eu", "user", { phone: null }, "removal");
    c.heal();
    await c.converged();
    expect(await everywhere(c, "user")).toEqual(Array(3).fill({ name: "Ada" }));
  }));

it.each([
  { last: "eu", bySnapshots: false },
  { last: "us", bySnapshots: false },
  { last: "ap", bySnapshots: false },
  { last: "us", bySnapshots: true },
  { last: "ap", bySnapshots: true },
])(
  "of three results, only the equal ones are duplicates ($last last, snapshots: $bySnapshots)",
  ({ last, bySnapshots }) => {
    const config = (base: Config): Config =>
      bySnapshots ? { ...base, replication: { ...base.replication, historyMs: 20_000 } } : base;
    const run = async (c: SimCluster): Promise<void> => {
      await founded(c);
      for (const key of ["kept", "deleted"]) await put(c, "eu", key, { a: 1 }, "?w=all");
      for (const node of c.names) c.cutRegion(node);
      for (const key of ["kept", "deleted"]) await put(c, "ap", key, { a: 2 });
      for (const node of c.names) for (const key of ["kept", "deleted"]) await patch(c, node, key, { b: 1 });
      // An entry without a digest, as levels below 6 have written it, matches nothing.
      await c.replica("ap").receive(recordedEntries("patch-without-digest.txt"));
      for (const node of ["eu", "us"]) await patch(c, node, "mixed", { b: 1 });
      for (const key of ["deleted", "mixed"]) await del(c, "eu", key);
      await del(c, "ap", "mixed");
      c.heal();
      c.cutRegion(last);
      await c.kernel.sleep(bySnapshots ? 120_000 : 20_000);
      c.heal();
      await c.converged();
      await c.kernel.sleep(10_000);
      for (const node of c.names) {
        expect(await valuesAt(c, node, "kept")).toEqual(['{"a":1,"b":1}', '{"a":2,"b":1}']);
        expect(await valuesAt(c, node, "deleted")).toEqual(['{"a":2,"b":1}']);
      }
      expect(await everywhere(c, "mixed")).toEqual([{ b: 1 }, { b: 1 }, { b: 1 }]);
    };
    return inCluster(2, run, { config });
  },
);

it("a patch that both homes of a moved bucket accepted keeps different results, and one of equal results", () =>
  inCluster(
    3,
    async (c) => {
      await founded(c);
      await setHome(c, "eu", { buckets: [], regions: { eu: 2 }, shards: 2 });
      for (const key of ["equal", "different"]) await put(c, "us1", key, { a: 1 }, "?w=all");
      // A disk from before the move makes us1 accept writes in the old home.
      const image = c.wholeImage("us1");
      await moved(c, "us1", "eu");
      c.crash("us1");
      c.restoreWhole("us1", image);
      setApart(c, "us1");
      await startOne(c, "us1");
      await c.kernel.sleep(20_000);
      await put(c, "us1", "different", { a: 2 });
      for (const node of ["us1", "eu1"]) for (const key of ["equal", "different"]) await patch(c, node, key, { b: 1 });
      await del(c, "eu1", "equal");
      c.heal();
      await c.kernel.sleep(60_000);
      expect(await everywhere(c, "equal")).toEqual([404, 404, 404]);
      expect(await valuesAt(c, "eu1", "different")).toEqual(['{"a":1,"b":1}', '{"a":2,"b":1}']);
    },
    { nodes: nodesIn({ us: 1, eu: 2 }) },
  ));
