import { describe, expect, it } from "vitest";
import { allShards, type Shard } from "../../../src/cluster/placement/shard-map.ts";
import { LIVE_MAX } from "../../../src/db/sql/live-query-limits.ts";
import { present } from "../../../src/kernel/assert.ts";
import { put as request } from "../../replica/cluster.ts";
import { bearer, type SimCluster } from "../../sim/cluster.ts";
import { heldAt, holdersNow, newestState, sendJson, setHome, settled, takeSteps } from "../../sim/homes.ts";
import { del, put } from "../../sim/scenarios/kit.ts";
import { agreed, startOne } from "../control-plane/clusters.ts";
import { type Kit, type Rows, withTables } from "./tables-kit.ts";

const EU = { buckets: ["b"], regions: { eu: 2 }, shards: 4 };

async function write(c: SimCluster, node: string, count: number, prefix = "k"): Promise<Rows> {
  const rows = Object.fromEntries(Array.from({ length: count }, (_, i) => [`${prefix}${i}`, i]));
  for (const [key, value] of Object.entries(rows)) expect((await put(c, node, key, value)).status).toBe(204);
  return rows;
}

const firstShard = (c: SimCluster): Shard => present(allShards(newestState(c))[0], "there is a home");

interface Apart {
  /** The rows that the table has without the write that only `source` has. */
  readonly rows: Rows;
  /** The holder that feeds the keeper in us. */
  readonly source: string;
  readonly other: string;
}

/** One shard with two holders in eu, in a home that has us too. The steward is paused, so the keeper there holds nothing. At the end
 *  the holders are cut off from each other, and each has a write of its own. */
async function fedFromAfar(kit: Kit, c: SimCluster): Promise<Apart> {
  await setHome(c, "eu", { ...EU, shards: 1 });
  const said = { by: "tester", reason: null, ifVersion: null };
  await agreed(c, "eu1", { kind: "rebalance", order: { what: "pause" }, ...said });
  await setHome(c, "eu", { ...EU, shards: 1, regions: { eu: 2, us: 1 } });
  const rows = await write(c, "eu1", 10);
  await kit.declare();
  expect(holdersNow(c, firstShard(c)).holds).toEqual(["eu1", "eu2"]);
  await c.kernel.sleep(12_000);
  c.kernel.cut("eu1", "eu2");
  for (const node of ["eu1", "eu2"]) await put(c, node, node, 1);
  await c.kernel.sleep(1_000);
  const shown = await kit.ask("us1");
  const [source, other] = "eu1" in shown ? ["eu1", "eu2"] : ["eu2", "eu1"];
  expect(shown).toEqual({ ...rows, [source]: 1 });
  return { rows: { ...rows, [other]: 1 }, source, other };
}

describe("a table of a bucket in a home", () => {
  it("is kept whole by two nodes of the home's region, and answers at any node", () =>
    withTables(1, { eu: 3, us: 1 }, async (kit, c) => {
      await setHome(c, "eu", EU);
      const { k0: _, ...before } = await write(c, "us1", 20);
      await kit.declare();
      const after = await write(c, "eu3", 5, "later");
      await del(c, "us1", "k0");
      await c.kernel.sleep(1_000);
      for (const node of c.names) expect(await kit.ask(node)).toEqual({ ...before, ...after });
      expect(kit.having()).toEqual(kit.keepers());
      expect(kit.keepers().join()).toMatch(/^eu\d,eu\d$/);
      const keepers = kit.keepers().map((node) => ({ node, state: "ready" }));
      expect(await c.getJson("us1", "/v1/tables")).toMatchObject({
        tables: [{ table: "t", state: "ready", done: 20, home: "eu", keepers }],
      });
      await sendJson(c, "us1", "DELETE", "/v1/tables/t", undefined);
      await c.kernel.sleep(2_000);
      expect([kit.having(), await kit.ask("us1")]).toMatchObject([[], { type: "bad-sql" }]);
    }));

  it("has a column's default in queries and live queries, and is rebuilt when the default changes", () =>
    withTables(2, { eu: 2, us: 1 }, async (kit, c) => {
      await setHome(c, "eu", EU);
      await put(c, "eu1", "absent", {});
      await put(c, "eu1", "present", { v: 1 });
      const declare = async (value: unknown): Promise<void> => {
        const columns = [{ name: "v", type: "json", path: ["v"], default: value }];
        expect((await sendJson(c, "eu1", "PUT", "/v1/tables/t", { bucket: "b", columns })).status).toBe(200);
        await c.kernel.sleep(1_000);
        await kit.built();
        expect(await kit.status("us1")).toMatchObject({ columns });
        expect(await kit.ask("us1")).toEqual({ absent: value, present: 1 });
      };
      await declare({ b: 0.5, a: [] });
      const watched = await kit.watch("us1");
      await declare(false);
      await put(c, "eu2", "later", {});
      await c.kernel.sleep(2_000);
      expect(watched.history.at(-1)).toEqual({ absent: false, present: 1, later: false });
    }));

  it("follows expiry and policies", () =>
    withTables(2, { eu: 2, us: 1 }, async (kit, c) => {
      await setHome(c, "eu", EU);
      await kit.declare();
      c.kernel.cut("eu1", "eu2");
      await put(c, "eu1", "both", 9);
      await put(c, "eu2", "both", 1);
      c.heal();
      await settled(c);
      await put(c, "us1", "brief", 1, "?ttl=3s");
      await c.kernel.sleep(1_000);
      expect(await kit.ask("us1")).toEqual({ both: 1, brief: 1 });
      expect((await sendJson(c, "us1", "PUT", "/v1/policies/b", { show: "max" })).status).toBe(200);
      await c.kernel.sleep(6_000);
      expect(await kit.ask("us1")).toEqual({ both: 9 });
    }));

  it("goes on at the next holder without building anew, and forgets what only the lost holder had", () =>
    withTables(3, { eu: 2, us: 1 }, async (kit, c) => {
      const { rows, source } = await fedFromAfar(kit, c);
      const watched = await kit.watch("us1");
      c.crash(source);
      await c.kernel.sleep(3_000);
      expect(watched.history.at(-1)).toEqual(rows);
      expect(watched.events.filter((kind) => kind !== "changes")).toEqual(["snapshot"]);
      // The next holder has read no record to fill the table.
      expect((await kit.status("us1")).keepers).toContainEqual(expect.objectContaining({ node: "us1", done: 0 }));
    }));

  it("goes on from its marks after a restart, also for rows that only a lost holder had", () =>
    withTables(4, { eu: 2, us: 1 }, async (kit, c) => {
      const { rows, source, other } = await fedFromAfar(kit, c);
      for (const node of ["us1", source]) c.crash(node);
      await put(c, other, "missed", 2);
      await startOne(c, "us1");
      await c.kernel.sleep(20_000);
      expect((await kit.status("us1")).keepers).toContainEqual(
        expect.objectContaining({ node: "us1", state: "ready", done: 0 }),
      );
      expect(await kit.ask("us1")).toEqual({ ...rows, missed: 2 });
    }));

  it("gets the rows of a shard anew from a holder that lacks its mark", () =>
    withTables(5, { eu: 2, us: 1 }, async (kit, c) => {
      const { rows, source } = await fedFromAfar(kit, c);
      await c.kernel.sleep(20_000);
      c.crash(source);
      await c.kernel.sleep(8_000);
      expect((await kit.status("us1")).keepers).toContainEqual(
        expect.objectContaining({ node: "us1", state: "ready", done: 11 }),
      );
      expect(await kit.ask("us1")).toEqual(rows);
    }));

  it("shows atomic batches whole, also while holders die and files fail", () =>
    withTables(6, { eu: 3, us: 1 }, async (kit, c) => {
      await setHome(c, "eu", { ...EU, together: "/" });
      await kit.declare();
      const watched = await kit.watch("us1");
      for (const node of c.names) kit.filesAt(node).isOver = false;
      const last: Rows = {};
      for (let round = 0; round < 240; round++) {
        const victim = `eu${1 + (Math.floor(round / 80) % 3)}`;
        if (round % 80 === 10) c.crash(victim);
        if (round % 80 === 30) await startOne(c, victim);
        const keys = ["a", "b"].map((half) => `pair${round % 8}/${half}`);
        const shard = present(c.member("us1").running, "it runs").placement.shardOf({
          bucket: "b",
          key: keys[0] ?? "",
        });
        const held = c.names.map((node) => heldAt(c, node, shard)).find((one) => one?.isReady);
        await held?.replica.writeAll(
          keys.map((key) => ({ ...request(key, String(round)), bucket: "b" })),
          true,
        );
        if (held) for (const key of keys) last[key] = String(round);
        await c.kernel.sleep(100);
      }
      for (const node of c.names) kit.filesAt(node).isOver = true;
      await settled(c);
      await kit.built();
      await c.kernel.sleep(1_000);
      const isTorn = (rows: Rows): boolean =>
        Object.keys(rows).some((key) => rows[key.replace(/.$/, "a")] !== rows[key.replace(/.$/, "b")]);
      expect(watched.history.length).toBeGreaterThan(50);
      expect(watched.history.filter(isTorn)).toEqual([]);
      expect(watched.history.at(-1)).toEqual(last);
      for (const node of kit.keepers()) expect(await kit.ask(node)).toEqual(last);
    }));

  it("names the shard that it can't hear from, and answers no statement until it hears again", () =>
    withTables(7, { eu: 3, us: 1 }, async (kit, c) => {
      await setHome(c, "eu", { ...EU, regions: { eu: 1 } });
      const rows = await write(c, "eu1", 12);
      await kit.declare();
      const watched = await kit.watch("us1");
      const holder = present(
        ["eu1", "eu2", "eu3"].find((node) => !kit.keepers().includes(node)),
        "two of three keep",
      );
      c.crash(holder);
      await c.kernel.sleep(12_000);
      const why = expect.stringMatching(new RegExp(`no updates arrive from shard eu\\.\\d.*held by ${holder}`));
      expect(await kit.status("us1")).toMatchObject({ state: "failed", problem: why });
      expect(await kit.ask("us1")).toMatchObject({ status: 503, type: "table-waits", detail: why });
      expect(watched.events).toEqual(["snapshot", "problem table-waits"]);
      await startOne(c, holder);
      await kit.built("t", "us1");
      expect(await kit.ask("us1")).toEqual(rows);
    }));

  it("is erased at a node that stops being a keeper, and no statement fails meanwhile", () =>
    withTables(8, { eu: 3, us: 1 }, async (kit, c) => {
      await setHome(c, "eu", { ...EU, shards: 1 });
      const rows = await write(c, "eu1", 10);
      await kit.declare();
      const [old = "", stays = ""] = kit.keepers();
      const spare = present(
        ["eu1", "eu2", "eu3"].find((node) => node !== old && node !== stays),
        "there are three",
      );
      const watched = await kit.watch(old);
      await takeSteps(c, { step: "come", shard: firstShard(c).number, node: spare, instead: old });
      for (let i = 0; i < 100 && String(kit.having()) !== String([stays, spare].sort()); i++) {
        for (const node of c.names) expect(await kit.ask(node)).toEqual(rows);
        await c.kernel.sleep(50);
      }
      expect(kit.having()).toEqual([stays, spare].sort());
      await put(c, "us1", "new", 1);
      await kit.built();
      await c.kernel.sleep(1_000);
      expect([watched.events, watched.history.at(-1)]).toEqual([
        ["snapshot", "snapshot", "changes"],
        { ...rows, new: 1 },
      ]);
    }));
});

describe("a statement that is sent on", () => {
  it("goes to the next keeper, a live query with a new snapshot, and names the keepers if none answers", () =>
    withTables(9, { eu: 2, us: 1 }, async (kit, c) => {
      await setHome(c, "eu", EU);
      const rows = await write(c, "eu1", 4);
      await kit.declare();
      const watched = await kit.watch("us1");
      for (const [i, node] of kit.keepers().entries()) {
        c.crash(node, "machine");
        await c.kernel.sleep(8_000);
        Object.assign(rows, await write(c, "us1", 4, `without-${i}-`));
        await c.kernel.sleep(1_000);
        expect([await kit.ask("us1"), watched.history.at(-1)]).toEqual([rows, rows]);
        expect((await kit.status("us1")).keepers).toContainEqual(
          expect.objectContaining({ node, state: "unreachable" }),
        );
        await startOne(c, node);
        await kit.built("t", "us1");
      }
      expect(watched.events.filter((kind) => kind === "snapshot").length).toBeGreaterThan(1);
      c.cutRegion("eu");
      await c.kernel.sleep(20_000);
      expect(await kit.ask("us1")).toMatchObject({
        status: 503,
        type: "no-keeper",
        detail: expect.stringContaining("eu1, eu2"),
      });
      expect(watched.events.at(-1)).toBe("problem no-keeper");
    }));

  it("joins tables of one home and tables without a home, and names tables that are apart or walled", () =>
    withTables(10, { eu: 1, us: 1, ap: 1 }, async (kit, c) => {
      await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 1 }, shards: 1 });
      await setHome(c, "us", { buckets: ["us-"], regions: { us: 1 }, shards: 1 });
      await setHome(c, "wall", { buckets: ["wall"], regions: { eu: 1 }, shards: 1, outside: "refuse" });
      const buckets = { one: "eu-1", two: "eu-2", far: "us-1", walled: "wall", plain: "all" };
      for (const [table, bucket] of Object.entries(buckets)) {
        await sendJson(c, "eu1", "PUT", `/v1/kv/${bucket}/${table}`, 1);
        await kit.declare(table, bucket);
      }
      expect(await kit.ask("ap1", "SELECT far, walled FROM one JOIN two JOIN plain")).toEqual({
        one: 1,
        two: 1,
        plain: 1,
      });
      for (const node of c.names)
        expect(await kit.ask(node, "SELECT * FROM one JOIN far")).toMatchObject({
          status: 400,
          type: "apart",
          detail: expect.stringContaining("far of home us is at us1; one of home eu is at eu1"),
        });
      expect(await kit.ask("eu1", "SELECT * FROM one JOIN walled")).toEqual({ one: 1, walled: 1 });
      const refused = { status: 421, type: "lives-elsewhere", addresses: [`http://${c.member("eu1").host}:7001`] };
      for (const sql of ["SELECT * FROM walled", "SELECT * FROM one JOIN walled"])
        expect(await kit.ask("ap1", sql)).toMatchObject(refused);
      await expect(kit.watch("ap1", "SELECT * FROM walled")).rejects.toThrow("lives-elsewhere");
      expect(await kit.ask("ap1", "SELECT * FROM one JOIN nothing")).toMatchObject({
        detail: "no such table: nothing",
        because: "unknown-table",
      });
    }));

  it("has the rights of its caller, also when they are withdrawn", () =>
    withTables(
      11,
      { eu: 1, us: 1 },
      async (kit, c) => {
        await setHome(c, "eu", { ...EU, regions: { eu: 1 }, shards: 1 });
        await kit.declare();
        await kit.declare("secret", "b-secret");
        await sendJson(c, "eu1", "PUT", "/v1/kv/b-secret/s", 1);
        const allow = async (bucketPrefix: string): Promise<void> => {
          const role = await sendJson(c, "us1", "PUT", "/v1/roles/analyst", {
            grants: [{ verb: "read", bucketPrefix }],
          });
          expect(role.status).toBe(200);
          await c.kernel.sleep(1_000);
        };
        await allow("b");
        const token = await sendJson(c, "us1", "POST", "/v1/tokens", { roles: ["analyst"] });
        const reader = bearer(JSON.parse(await token.text()).secret);
        await c.kernel.sleep(1_000);
        const watched = await kit.watch("us1", "SELECT * FROM t", reader);
        await allow("b-secret");
        await c.kernel.sleep(6_000); // a node checks the tokens of streams every few seconds
        await put(c, "eu1", "k", 1);
        await c.kernel.sleep(1_000);
        expect([watched.events, watched.rows.size]).toEqual([["snapshot", "problem bad-sql"], 0]);
        expect(await kit.ask("us1", "SELECT * FROM secret", reader)).toEqual({ s: 1 });
        expect(await kit.ask("us1", "SELECT * FROM secret JOIN t", reader)).toMatchObject({
          detail: "no such table: t",
          because: "unknown-table",
        });
      },
      { secured: true },
    ));

  it("counts among the live queries of both nodes", () =>
    withTables(12, { eu: 1, us: 1 }, async (kit, c) => {
      await setHome(c, "eu", { ...EU, regions: { eu: 1 }, shards: 1 });
      await kit.declare();
      for (let i = 0; i < LIVE_MAX; i++) await kit.watch("us1");
      for (const node of c.names) await expect(kit.watch(node)).rejects.toThrow("too-many-streams");
      c.crash("us1");
      await c.kernel.sleep(8_000);
      await kit.watch("eu1");
    }));
});
