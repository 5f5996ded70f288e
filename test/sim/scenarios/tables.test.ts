import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { openMemoryStore } from "../../../src/storage/memory/store.ts";
import { SimCluster, type SimClusterOptions, THREE_REGIONS } from "../cluster.ts";
import { SimTables } from "../tables.ts";
import { allReady, del, get, json, ops, put, shownAt } from "./kit.ts";

/** A cluster with a table over bucket `b`, whose files never fail. */
function withTable(options: SimClusterOptions) {
  const files = new Map<string, SimTables>();
  const tables = (name: string): SimTables => {
    const known = files.get(name);
    if (known) return known;
    const made = new SimTables(seededRng(1), async (range) => {
      const image = cluster.image(name);
      return image ? openMemoryStore({ image }).scanKeys(range) : [];
    });
    made.isOver = true;
    files.set(name, made);
    return made;
  };
  const cluster = new SimCluster({ ...options, tables });
  return {
    cluster,
    declare: async (): Promise<void> => {
      const body = JSON.stringify({ bucket: "b", columns: [{ name: "v", type: "text", path: [] }], indexes: [] });
      const answer = await cluster.request("eu", { method: "PUT", path: "/v1/tables/t", headers: json, body });
      expect(answer.status).toBe(200);
    },
    keysAt: (name: string): string[] => {
      const table = cluster.member(name).running?.plane.state?.tables.get("t");
      return table
        ? tables(name)
            .rowsOf(table)
            .map(({ key }) => key)
        : [];
    },
  };
}

it("a node whose clock is ahead has the rows of all records that it shows, also after a restart", async () => {
  const nodes = THREE_REGIONS.map((node) => ({ ...node, clock: { offsetMs: node.name === "us" ? 3_600_000 : 0 } }));
  const { cluster, declare, keysAt } = withTable({ seed: 19, nodes });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await cluster.kernel.sleep(20_000);
    await declare();
    await cluster.kernel.sleep(10_000);
    await put(cluster, "eu", "session", "ann", "?ttl=30m");
    await put(cluster, "eu", "short", "bob", "?ttl=20s");
    await cluster.converged();
    await cluster.kernel.sleep(10_000);
    expect(keysAt("us")).toEqual(["session", "short"]);
    expect(cluster.replica("us").status().clock.suspect).toBe(true);
    await cluster.stop("us");
    await cluster.kernel.sleep(20_000);
    cluster.start("us");
    await cluster.kernel.sleep(30_000);
    expect([await get(cluster, "us", "session"), await get(cluster, "us", "short")]).toEqual(["ann", 404]);
    expect(keysAt("us")).toEqual(["session"]);
  });
});

it("a node that was killed while its clock was hours ahead has the rows that this clock had taken away", async () => {
  const { cluster, declare, keysAt } = withTable({ seed: 20 });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await declare();
    await put(cluster, "eu", "session", "ann", "?ttl=30m");
    await put(cluster, "eu", "short", "bob", "?ttl=20s");
    await cluster.kernel.sleep(19_500);
    expect(keysAt("us")).toEqual(["session", "short"]);
    // Right before it looks for what is over.
    cluster.member("us").node?.clock.jump(5 * 3_600_000);
    await cluster.until(() => keysAt("us").length === 0, 5_000, "the rows are gone");
    cluster.crash("us");
    cluster.start("us");
    cluster.member("us").node?.clock.jump(-5 * 3_600_000);
    await cluster.kernel.sleep(30_000);
    expect([await get(cluster, "us", "session"), await get(cluster, "us", "short")]).toEqual(["ann", 404]);
    expect(keysAt("us")).toEqual(["session"]);
  });
});

it.each([
  { what: "a new record", write: (c: SimCluster) => put(c, "us", "lost", "x") },
  { what: "a deletion", write: (c: SimCluster) => del(c, "us", "kept") },
])("a table forgets $what that its node has lost since the table's last watermark", async ({ write }) => {
  const { cluster, declare, keysAt } = withTable({ seed: 21 });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await declare();
    await put(cluster, "us", "kept", "x");
    await cluster.kernel.sleep(11_000);
    cluster.cutRegion("us");
    // This write gets a watermark, so that no other one is due for the next seconds.
    await put(cluster, "us", "last", "x");
    await cluster.kernel.sleep(5_100);
    await put(cluster, "us", "last", "y");
    await cluster.kernel.sleep(100);
    const older = present(cluster.image("us"), "us has a disk");
    await write(cluster);
    await cluster.until(() => keysAt("us").length !== 2, 1_000, "the table has the write");
    cluster.crash("us");
    cluster.restoreImage("us", older);
    cluster.start("us");
    await cluster.kernel.sleep(20_000);
    expect([...(await shownAt(cluster, "us")).keys()]).toEqual(["kept", "last"]);
    expect(keysAt("us")).toEqual(["kept", "last"]);
  });
});

it("a record with required fields that is deleted beside an edit has no row", async () => {
  const { cluster, declare, keysAt } = withTable({ seed: 1 });
  const assign = (node: string, key: string, field: string) =>
    ops(cluster, node, key, [{ op: "update", field, ops: [{ op: "assign", value: "x" }] }]);
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await cluster.kernel.sleep(20_000);
    await declare();
    const body = JSON.stringify({ required: ["title"] });
    await cluster.request("eu", { method: "PUT", path: "/v1/schemas/b", headers: json, body });
    for (const key of ["deleted", "stays"]) await assign("eu", key, "title");
    await cluster.kernel.sleep(10_000);
    cluster.cutRegion("us");
    await del(cluster, "eu", "deleted");
    expect((await assign("us", "deleted", "note")).status).toBe(200);
    cluster.heal();
    await cluster.converged(30_000);
    await cluster.kernel.sleep(10_000);
    expect(cluster.names.map(keysAt)).toEqual([["stays"], ["stays"], ["stays"]]);
  });
});
