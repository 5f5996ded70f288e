import { expect, it } from "vitest";
import { runningAt, setHome } from "../../sim/homes.ts";
import { beginMove, changeMove, moved, phaseOf, setApart } from "../../sim/moves.ts";
import { del, put } from "../../sim/scenarios/kit.ts";
import { type Rows, withTables } from "./tables-kit.ts";

it("the table of a bucket that moves is built at the new keepers, erased at the others, and never lacks a row", () =>
  withTables(1, { eu: 2, us: 1 }, async (kit, c) => {
    await setHome(c, "eu", { buckets: [], regions: { eu: 2 }, shards: 2 });
    await setHome(c, "us", { buckets: [], regions: { us: 1 }, shards: 1 });
    const rows: Rows = Object.fromEntries(Array.from({ length: 15 }, (_, i) => [`k${i}`, i]));
    for (const [key, value] of Object.entries(rows)) await put(c, "eu1", key, value);
    await kit.declare();
    const first = { ...rows };
    const watched = await Promise.all(c.names.map((node) => kit.watch(node)));
    for (const [home, having] of Object.entries({ eu: ["eu1", "eu2"], us: ["us1"], everywhere: c.names })) {
      await moved(c, "us1", home);
      expect((await put(c, "eu2", home, 1)).status).toBe(204);
      rows[home] = 1;
      await c.kernel.sleep(3_000);
      expect(kit.having()).toEqual(having);
      for (const node of having) expect(kit.filesAt(node).names).toHaveLength(1);
      for (const node of c.names) expect(await kit.ask(node)).toEqual(rows);
      for (const { history } of watched) expect(history.at(-1)).toEqual(rows);
    }
    for (const shown of watched.flatMap(({ history }) => history)) expect(shown).toMatchObject(first);
  }));

it.each([
  ["everywhere", []],
  ["a home", ["b"]],
])("while a move from %s is closing, a table holds back deletions: they may be those of the old home", (_, buckets) =>
  withTables(2, { eu: 2, us: 1 }, async (kit, c) => {
    await setHome(c, "old", { buckets, regions: { eu: 2 }, shards: 1 });
    await setHome(c, "new", { buckets: [], regions: { eu: 2 }, shards: 1 });
    await put(c, "eu1", "k", 1, "?w=all");
    await kit.declare();
    const { plane, replica, placement } = runningAt(c, "eu1");
    // The closing waits for this member.
    const stop = plane.onChange(() => plane.state?.moves.get("b")?.phase === "closing" && setApart(c, "us1"));
    await beginMove(c, "eu1", "new");
    await c.until(() => plane.state?.moves.get("b")?.phase === "closing", 60_000, "the bucket is closed");
    stop();
    // So this node gets a deletion as if the others had switched already.
    for (const { owners } of [replica, ...placement.shards.all.map((held) => held.replica)]) owners.fence = null;
    expect((await del(c, "eu1", "k")).status).toBe(204);
    await c.kernel.sleep(500);
    expect([phaseOf(c), await kit.ask("eu1")]).toEqual(["closing", { k: 1 }]);
    await changeMove(c, "eu1", "cancel");
    await c.kernel.sleep(1_000);
    expect(await kit.ask("eu1")).toEqual({});
  }),
);
