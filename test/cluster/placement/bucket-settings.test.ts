import { describe, expect, it, vi } from "vitest";
import * as Y from "yjs";
import { jsonOf } from "../../../src/api/http/openapi.ts";
import { hashOfReport, Quotas, SUM_EVERY_MS } from "../../../src/cluster/placement/buckets/quotas.ts";
import { dropOf } from "../../../src/core/metadata/drops.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { DECLARED } from "../../api/http/declared-routes.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, newestState, nodesIn, sendJson, setHome } from "../../sim/homes.ts";
import { beginMove, movesEnded, setApart, storedIn } from "../../sim/moves.ts";
import { del, everywhere, get, ops, put, said } from "../../sim/scenarios/kit.ts";
import { elected, inCluster } from "../control-plane/clusters.ts";

// The settings and the drop of bucket `b`, where it lives on every node and where it lives in a home.

// biome-ignore lint/suspicious/noExplicitAny: answers are compared, not computed with
type Json = any;

/** Also checks that the answer is as its route describes it. */
async function ask(c: SimCluster, node: string, route: string, body?: unknown, query = ""): Promise<Json> {
  const [method = "", path = ""] = `${route.replace("{bucket}", "b")}${query}`.split(" ");
  const verb = method.toUpperCase();
  const response = await (body ? sendJson(c, node, verb, path, body) : c.request(node, { method: verb, path }));
  const answer = await response.json();
  if (response.ok) expect(jsonOf(DECLARED[route], response.status)?.parse(answer)).toEqual(answer);
  return answer;
}

const DROP = "/v1/buckets/{bucket}/drop";
const listed = async (c: SimCluster, query = ""): Promise<Json[]> =>
  (await ask(c, "us1", "get /v1/buckets", undefined, query)).buckets;
const status = async (response: ReturnType<typeof put>): Promise<string> =>
  (await said(await response)).replace(/ \{"type":"([\w-]+)","title".*/, " $1");
const increment = [{ op: "increment", by: 1 }];

function text(c: SimCluster, key: string, words: string): ReturnType<typeof put> {
  const doc = new Y.Doc();
  doc.clientID = 1;
  doc.getText("text").insert(0, words);
  const [headers, body] = [
    { "content-type": "application/vnd.yjs.update" },
    Uint8Array.from(Y.encodeStateAsUpdate(doc)),
  ];
  return c.request("eu1", { method: "POST", path: `/v1/documents/b/${key}`, headers, body });
}

async function set(c: SimCluster, settings: object): Promise<void> {
  expect(await ask(c, "us1", "put /v1/buckets/{bucket}", settings)).toMatchObject(settings);
  await c.kernel.sleep(2_000);
}

async function dropped(c: SimCluster): Promise<void> {
  await c.until(() => !dropOf(newestState(c), "b"), 60_000, "the end of the drop");
  await c.kernel.sleep(2_000);
}

describe.each(["everywhere", "eu"])("a bucket that lives in %s", (home) => {
  const inBucket = (seed: number, run: (c: SimCluster) => Promise<void>, more: Partial<Config["replication"]> = {}) =>
    inCluster(
      seed,
      async (c) => {
        await founded(c);
        if (home === "eu")
          await setHome(c, "eu", { buckets: ["b", "c"], regions: { eu: 2 }, shards: 2, together: "/" });
        await run(c);
        expect(c.names.map((node) => c.member(node).failure)).toEqual([null, null, null]);
      },
      {
        nodes: nodesIn({ us: 1, eu: 2 }),
        config: (config) => ({ ...config, replication: { ...config.replication, ...more } }),
      },
    );

  it("takes only its type, and keeps older records and those of a node that was cut off", () =>
    inBucket(1, async (c) => {
      await put(c, "eu1", "old", 1);
      const named = { "idempotency-key": "before the setting" };
      await put(c, "eu1", "named", 1, "", named);
      setApart(c, "eu2");
      await c.kernel.sleep(15_000);
      await set(c, { type: "counter" });
      expect(await status(put(c, "eu2", "apart", 2))).toBe("204 ");
      c.heal();
      await c.kernel.sleep(15_000);
      for (const node of c.names) expect(await status(put(c, node, "k", 1))).toBe("409 bucket-type");
      expect(await status(put(c, "eu1", "named", 1, "", named))).toBe("204 ");
      expect(await status(ops(c, "us1", "m", [{ op: "update", field: "n", ops: increment }]))).toBe("409 bucket-type");
      expect(await status(text(c, "doc", "words"))).toBe("409 bucket-type");
      const items = [{ action: "put", bucket: "b", key: "k", value: 1 }];
      expect(await said(await sendJson(c, "us1", "POST", "/v1/batch", { items }))).toContain("bucket-type");
      const lines = { headers: { "content-type": "application/x-ndjson" }, body: '{"bucket":"b","key":"k","value":1}' };
      expect(await said(await c.request("us1", { method: "POST", path: "/v1/import", ...lines }))).toContain(
        "bucket-type",
      );
      expect(await status(ops(c, "us1", "n", increment))).toMatch(/^200/);
      expect(await status(ops(c, "us1", "stock", [{ op: "bound", value: 3, min: 0 }]))).toMatch(/^200/);
      expect([await everywhere(c, "apart"), await get(c, "us1", "old")]).toEqual([[2, 2, 2], 1]);
      expect(await status(del(c, "us1", "old"))).toBe("204 ");
      await set(c, { type: null });
      expect(await status(put(c, "us1", "k", 1))).toBe("204 ");
    }));

  it("refuses values while all its shards together are over its quota, and deletions free room", () =>
    inBucket(2, async (c) => {
      const kib = (count: number): string => "x".repeat(count * 1_024);
      await set(c, {});
      expect(await listed(c)).toMatchObject([{ bucket: "b", home, records: 0, bytes: null, state: "open" }]);
      await put(c, "eu1", "one/early", kib(30));
      await c.kernel.sleep(1_000);
      expect((await listed(c, "?bytes"))[0].bytes).toBeGreaterThan(30 * 1_024);
      await set(c, { quota: "100KiB" });
      // All of these lie in one shard, which may use the whole quota.
      expect(await status(text(c, "one/doc", kib(40)))).toMatch(/^20/);
      await c.kernel.sleep(3_000);
      expect(await status(put(c, "eu1", "one/late", kib(35)))).toBe("204 ");
      expect(await status(put(c, "eu1", "one/more", 1))).toBe("507 quota-exceeded");
      await c.kernel.sleep(3_000);
      for (const [i, node] of [...c.names, ...c.names].entries())
        expect(await status(put(c, node, `k${i}`, 1))).toBe("507 quota-exceeded");
      const [{ bytes, records }] = await listed(c);
      expect([records, Math.floor(bytes / 1_024)]).toEqual([3, 105]);
      await c.stop("eu1");
      c.start("eu1");
      await c.kernel.sleep(15_000);
      expect(await status(put(c, "eu1", "k", 1))).toBe("507 quota-exceeded");
      expect(await status(del(c, "us1", "one/doc"))).toBe("204 ");
      await c.kernel.sleep(10_000);
      expect(Math.floor((await listed(c))[0].bytes / 1_024)).toBe(65);
      for (const [i, node] of c.names.entries()) expect(await status(put(c, node, `k${i}`, 1))).toBe("204 ");
    }));

  it("frees the quota of deleted counters at once, although their tombstones wait for a member", () =>
    inBucket(2, async (c) => {
      const keys = Array.from({ length: 20 }, (_, n) => `one/k${n}`);
      const field = (name: string) => ({ op: "update", field: name, ops: increment });
      await ops(c, "eu2", "one/map", [field("kept")], "?w=all");
      await set(c, { quota: "1KiB" });
      const [{ bytes }] = await listed(c, "?bytes");
      await ops(c, "eu2", "one/map", [field("removed")], "?w=all");
      for (const key of keys) await ops(c, "eu2", key, increment, "?w=all");
      expect(await status(put(c, "eu1", "one/new", 1))).toBe("507 quota-exceeded");
      c.crash("eu2");
      for (const key of keys) await del(c, "eu1", key);
      await ops(c, "eu1", "one/map", [{ op: "removeField", field: "removed" }]);
      expect(await status(put(c, "eu1", "one/new", 1))).toBe("204 ");
      await del(c, "eu1", "one/new");
      await c.kernel.sleep(20_000);
      expect(await listed(c, "?bytes")).toMatchObject([{ records: 1, bytes }]);
    }));

  it("sends and sums its bytes again only after they have changed", () =>
    inBucket(2, async (c) => {
      await set(c, { quota: "100KiB" });
      await put(c, "eu1", "one/k", "x".repeat(1_024));
      await c.kernel.sleep(10_000);
      const answers = vi.spyOn(Quotas.prototype, "answer");
      await listed(c);
      const [holder, [call] = []] = [answers.mock.contexts.at(-1) as Quotas, answers.mock.lastCall];
      answers.mockRestore();
      // The last question may be one of the periodic ones, which have marks.
      const whole = { shards: present(call, "it asked").shards, count: [] };
      const first = await holder.answer(whole);
      await c.kernel.sleep(3 * SUM_EVERY_MS);
      const again = await holder.answer(whole);
      expect(first.every((list, at) => list === again[at] && list?.length === 1)).toBe(true);
      const marks = first.map((list) => hashOfReport(list ?? []));
      expect(await holder.answer({ ...whole, marks })).toEqual(first.map(() => []));
    }));

  it("keeps the history of its keys for longer than the nodes do, and no longer than it says", () =>
    inBucket(
      3,
      async (c) => {
        const writes = async (path: string): Promise<number> =>
          ((await c.getJson("eu1", `/v1/history/${path}`)) as Json).writes.length;
        await set(c, { history: "40s" });
        for (const bucket of ["c", "b"])
          for (const value of [1, 2, 3]) await sendJson(c, "eu1", "PUT", `/v1/kv/${bucket}/k`, value);
        await del(c, "eu1", "k");
        await c.kernel.sleep(30_000);
        expect([await writes("b/k"), await writes("c/k")]).toEqual([4, 0]);
        await c.kernel.sleep(25_000);
        expect(await writes("b/k")).toBe(0);
      },
      { historyMs: 8_000 },
    ));

  it("gives up its history when the log has no room", () =>
    inBucket(
      4,
      async (c) => {
        await set(c, { history: "30d" });
        for (let i = 0; i < 40; i++) await put(c, "eu1", "k", `${i}`.padEnd(300));
        await c.kernel.sleep(10_000);
        const { writes, end } = (await c.getJson("eu1", "/v1/history/b/k")) as Json;
        expect([writes.length > 0, writes.length < 30, end]).toEqual([true, true, "log-cut"]);
      },
      { historyMs: 4_000, logMaxBytes: 8_000 },
    ));

  it("is dropped with records of all kinds, gives back its holds, and can begin anew", () =>
    inBucket(5, async (c) => {
      await set(c, { quota: "1GiB" });
      await sendJson(c, "us1", "PUT", "/v1/policies/b", { show: "siblings" });
      for (const [i, node] of c.names.entries()) await put(c, node, `k${i}`, i, "?ttl=1h");
      await text(c, "doc", "words");
      await ops(c, "eu2", "n", increment);
      await ops(c, "eu1", "stock", [{ op: "bound", value: 5, min: 0 }]);
      await sendJson(c, "eu1", "POST", "/v1/ops/c/show/seats", { ops: [{ op: "bound", value: 5, min: 0 }] });
      const take = { op: "take", counter: { bucket: "c", key: "show/seats" }, by: 2 };
      expect((await sendJson(c, "eu1", "POST", "/v1/holds/b/show/ann?ttl=1h", take)).status).toBe(200);
      await c.kernel.sleep(2_000);
      const trial = { dryRun: true, bucket: "b", records: 7, away: [], kept: ["policy"] };
      expect(await ask(c, "us1", `post ${DROP}`, undefined, "?dryRun")).toEqual(trial);
      const { id } = await ask(c, "us1", `post ${DROP}`);
      expect(await status(put(c, "us1", "late", 1))).toBe("409 bucket-dropping");
      await dropped(c);
      expect(await ask(c, "eu2", `get ${DROP}`)).toMatchObject({ id, state: "done" });
      expect([await storedIn(c), await listed(c)]).toMatchObject([[], [{ bucket: "c" }]]);
      expect(await c.getJson("eu2", "/v1/kv/c/show/seats")).toBe(5);
      expect(await ask(c, "eu1", `post ${DROP}`)).toMatchObject({ type: "no-such-bucket" });
      expect(await status(put(c, "us1", "k0", "new"))).toBe("204 ");
      await c.kernel.sleep(5_000);
      expect(await everywhere(c, "k0")).toEqual(["new", "new", "new"]);
    }));

  it("is not dropped without a member, and a drop outlasts a cut and the crash of the leader", () =>
    inBucket(6, async (c) => {
      await put(c, "eu1", "k", 1, "?w=all");
      const apart = (await elected(c)) === "eu2" ? "eu1" : "eu2";
      const leader = await elected(c);
      setApart(c, apart);
      expect(await status(put(c, apart, "apart", 2))).toBe("204 ");
      expect(await ask(c, leader, `post ${DROP}`)).toMatchObject({ type: "members-away", away: [apart] });
      // The member is cut off just after the check.
      const begin = { kind: "drop-bucket", bucket: "b", by: "ada", reason: null, ifVersion: null } as const;
      await c.member(leader).running?.plane.propose(begin, 5_000);
      expect(await ask(c, leader, `delete ${DROP}`)).toMatchObject({ state: "cancelled" });
      await c.member(leader).running?.plane.propose(begin, 5_000);
      await c.kernel.sleep(10_000);
      expect(await ask(c, leader, `post ${DROP}`)).toMatchObject({
        state: "running",
        waitsFor: [`${apart} doesn't answer`],
      });
      expect(await ask(c, leader, "put /v1/buckets/{bucket}", { ttl: "1h" })).toMatchObject({
        type: "bucket-dropping",
      });
      expect(await status(put(c, apart, "later", 3))).toBe("204 ");
      c.crash(leader);
      c.heal();
      await c.kernel.sleep(10_000);
      expect(dropOf(newestState(c), "b")).toBeDefined();
      c.start(leader);
      await dropped(c);
      expect(await storedIn(c)).toEqual([]);
    }));
});

it("a bucket takes its settings along when it moves, and is not dropped meanwhile", () =>
  inCluster(
    7,
    async (c) => {
      await founded(c);
      await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 2 }, shards: 2 });
      for (const key of ["one", "two", "three"]) await put(c, "us1", key, "x".repeat(1_000));
      await set(c, { type: "flag", quota: "2KiB" });
      await beginMove(c, "us1", "eu");
      expect(await ask(c, "us1", `post ${DROP}`)).toMatchObject({ type: "bucket-moves" });
      await movesEnded(c);
      await c.kernel.sleep(3_000);
      expect(await listed(c)).toMatchObject([{ home: "eu", records: 3 }]);
      expect(await status(put(c, "us1", "k", 1))).toBe("409 bucket-type");
      expect(await status(ops(c, "us1", "k", [{ op: "enable" }]))).toBe("507 quota-exceeded");
      expect(await ask(c, "us1", `post ${DROP}`)).toMatchObject({ kept: ["pin"] });
      await dropped(c);
      expect(await storedIn(c)).toEqual([]);
    },
    { nodes: nodesIn({ us: 1, eu: 2 }) },
  ));
