import { expect, it, vi } from "vitest";
import * as Y from "yjs";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, newestState, nodesIn, sendJson, setHome } from "../../sim/homes.ts";
import { beginMove, changeMove, moved, movesEnded, phaseOf, setApart, shownMove, storedIn } from "../../sim/moves.ts";
import { del, get, ops, put, said } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";

// A bucket moves, as its users and operators see it. The rules of the switch have tests of their own.

function withHome(seed: number, run: (c: SimCluster) => Promise<void>, settings: object = {}): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 2 }, shards: 2, ...settings });
    await run(c);
  };
  return inCluster(seed, inHome, { nodes: nodesIn({ us: 1, eu: 2 }) });
}

const increment = (by: number) => [{ op: "increment", by }];
const post = async (c: SimCluster, node: string, path: string, body: unknown): Promise<string> =>
  said(await sendJson(c, node, "POST", path, body));

async function edit(c: SimCluster, node: string, doc: Y.Doc, text: string): Promise<void> {
  const before = Y.encodeStateVector(doc);
  doc.getText("text").insert(doc.getText("text").length, text);
  const headers = { "content-type": "application/vnd.yjs.update" };
  const body = Uint8Array.from(Y.encodeStateAsUpdate(doc, before));
  expect(await said(await c.request(node, { method: "POST", path: "/v1/documents/b/doc", headers, body }))).toMatch(
    /^20/,
  );
}

it("moves every kind of record into a home and back, with siblings, ends, authors and times", () =>
  withHome(1, async (c) => {
    const doc = new Y.Doc();
    doc.clientID = 1;
    await put(c, "us1", "plain", { a: 1 }, "", { "starling-reason": "first" });
    await put(c, "eu1", "short", 1, "?ttl=60s");
    await ops(c, "us1", "count", increment(5));
    await ops(c, "eu1", "count", increment(-2));
    await ops(c, "eu2", "stock", [{ op: "bound", value: 10, min: 0, max: 20 }]);
    await ops(c, "us1", "set", [{ op: "add", elements: ["x", "y"] }]);
    const fields = [
      { op: "update", field: "n", ops: increment(1) },
      { op: "update", field: "on", ops: [{ op: "enable" }] },
    ];
    await ops(c, "eu1", "map", fields, "?ttl=1h");
    await edit(c, "eu1", doc, "one ");
    await edit(c, "eu1", doc, "two ");
    c.cutRegion("us");
    await put(c, "us1", "both", "us");
    await put(c, "eu1", "both", "eu");
    c.heal();
    await c.converged();
    const keys = ["plain", "short", "count", "stock", "set", "map", "doc", "both"];
    const shown = async (node: string): Promise<unknown[]> => {
      const one = async (key: string): Promise<unknown> => {
        const response = await c.request(node, { method: "GET", path: `/v1/kv/b/${key}` });
        const heads = ["last-modified", "starling-expires"].map((name) => response.headers.get(name));
        return [key, response.status, await response.text(), heads];
      };
      return Promise.all(keys.map(one));
    };
    const before = await shown("us1");
    const stamps = async (replica: ReturnType<SimCluster["replica"]>): Promise<unknown[]> =>
      [...(await replica.read({ bucket: "b", key: "both" })).row.cells.values()].map(({ stamp }) => stamp);
    const stampsBefore = await stamps(c.replica("us1"));
    expect(stampsBefore).toHaveLength(2);

    await moved(c, "us1", "eu");
    expect(await storedIn(c)).toEqual(["eu1:eu", "eu2:eu"]);
    expect(await shownMove(c, "eu2")).toMatchObject({ state: "done", phase: null });
    expect(await shown("us1")).toEqual(before);

    await moved(c, "eu1", "everywhere");
    expect(await storedIn(c)).toEqual(["eu1:everywhere", "eu2:everywhere", "us1:everywhere"]);
    expect(await shown("eu2")).toEqual(before);
    expect(await stamps(c.replica("us1"))).toEqual(expect.arrayContaining(stampsBefore));
    expect(newestState(c).pins.size).toBe(0);

    await edit(c, "us1", doc, "three");
    expect(JSON.stringify(await get(c, "us1", "doc"))).toContain("one two three");
    expect((await ops(c, "us1", "stock", increment(-11))).status).toBe(409);
    for (const node of ["us1", "eu1"]) expect((await ops(c, node, "stock", increment(-5))).status).toBe(200);
    await c.kernel.sleep(60_000);
    expect([await get(c, "eu1", "short"), await get(c, "eu1", "stock")]).toEqual([404, 0]);
  }));

it("a named request that counted before the move doesn't count again after it", () =>
  withHome(2, async (c) => {
    const named = (name: string) => ({ "idempotency-key": name });
    await ops(c, "us1", "count", increment(1), "", named("early"));
    await put(c, "us1", "gone", 1, "", named("put"));
    await del(c, "us1", "gone");
    setApart(c, "us1");
    await beginMove(c, "eu1", "eu");
    await c.kernel.sleep(5_000);
    await ops(c, "eu1", "count", increment(10), "", named("during"));
    c.heal();
    await movesEnded(c);
    expect((await ops(c, "eu2", "count", increment(1), "", named("early"))).status).toBe(200);
    await ops(c, "us1", "count", increment(10), "", named("during"));
    await put(c, "eu1", "gone", 1, "", named("put"));
    expect([await get(c, "us1", "count"), await get(c, "us1", "gone")]).toEqual([11, 404]);
  }));

it("a hold moves with its counter, and the move waits while it would part the two", () =>
  withHome(
    3,
    async (c) => {
      await ops(c, "us1", "stock", [{ op: "bound", value: 10, min: 0 }]);
      const take = (by: number) => ({ op: "take", counter: { bucket: "b", key: "stock" }, by });
      expect(await post(c, "us1", "/v1/holds/b/ann?ttl=30s", take(3))).toMatch(/^20/);
      expect(await post(c, "us1", "/v1/holds/carts/bob?ttl=1h", take(2))).toMatch(/^20/);
      await beginMove(c, "us1", "eu");
      await c.kernel.sleep(10_000);
      expect((await shownMove(c, "us1")).waitsFor).toContain("a hold in bucket carts and its counter in bucket b");
      await post(c, "us1", "/v1/holds/carts/bob", { op: "keep" });
      await movesEnded(c);
      expect(await get(c, "us1", "stock")).toBe(5);
      await c.kernel.sleep(45_000);
      expect(await get(c, "us1", "stock")).toBe(8);
    },
    { shards: 1 },
  ));

it("leaves deleted records out of the progress", () =>
  withHome(4, async (c) => {
    for (const key of ["kept", "gone", "gone-too"]) await ops(c, "us1", key, increment(1), "?w=all");
    c.crash("us1");
    for (const key of ["gone", "gone-too"]) await del(c, "eu1", key);
    await c.kernel.sleep(1_000);
    await beginMove(c, "eu1", "eu");
    await c.kernel.sleep(10_000);
    expect(await shownMove(c, "eu2")).toMatchObject({ progress: { done: 1, total: 1 } });
  }));

it("copies all records while clients write faster than it can read the log", () =>
  withHome(8, async (c) => {
    const large = "x".repeat(600_000);
    for (let i = 0; i < 8; i++) await put(c, "eu1", `old-${i}`, large, "?w=all");
    const slowly =
      <Args extends unknown[]>(read: (...args: Args) => unknown) =>
      (...args: Args) =>
        c.kernel.sleep(3_000).then(() => read(...args));
    for (const node of c.names) {
      const { source } = c.replica(node).bucketTransfer;
      Object.assign(source, { page: slowly(source.page.bind(source)), changes: slowly(source.changes.bind(source)) });
    }
    await beginMove(c, "eu1", "eu");
    const copied = async (): Promise<number> => (await shownMove(c, "eu1")).progress?.done ?? 0;
    for (let second = 0; second < 90 && (await copied()) < 8; second++) {
      await put(c, "eu1", "written", large);
      await c.kernel.sleep(1_000);
    }
    expect(await copied()).toBeGreaterThanOrEqual(8);
    await put(c, "eu1", "written", "last");
    for (const node of c.names)
      for (const method of ["page", "changes"]) Reflect.deleteProperty(c.replica(node).bucketTransfer.source, method);
    await movesEnded(c);
    expect([await get(c, "us1", "old-7"), await get(c, "us1", "written")]).toEqual([large, "last"]);
  }));

it("hides the unfinished copy, copies nothing while paused, and removes the copy when cancelled", () =>
  withHome(4, async (c) => {
    setApart(c, "us1");
    for (const node of ["us1", "eu1"]) await put(c, node, "both", node);
    c.heal();
    await c.converged();
    expect(await c.replica("eu1").countConflicts()).toBe(1);
    const shards = c.member("eu1").running?.placement.shards.all ?? [];
    const told: string[] = [];
    for (const { replica } of shards) replica.subscribe(({ kind }) => void (kind === "conflict" && told.push(kind)));
    expect(await post(c, "us1", "/v1/buckets/b/move", { to: "eu", dryRun: true })).toContain('"records":1');
    expect(phaseOf(c)).toBeUndefined();
    c.crash("us1");
    await beginMove(c, "eu1", "eu");
    await c.kernel.sleep(10_000);
    expect(await shownMove(c, "eu2")).toMatchObject({
      progress: { done: 1, total: 1 },
      waitsFor: "us1 can't be reached",
    });
    expect(await storedIn(c)).toContain("eu1:eu");
    expect(told).toEqual([]);
    for (const { replica } of shards)
      expect([await replica.buckets(), await replica.countConflicts()]).toEqual([[], 0]);

    expect(await changeMove(c, "eu2", "pause")).toMatchObject({ state: "paused" });
    await c.kernel.sleep(4_000);
    await put(c, "eu1", "late", 1);
    const copied = async (): Promise<number> =>
      (await Promise.all(shards.map(({ replica }) => replica.bucketTransfer.source.page("b", null)))).flatMap(
        ({ records }) => records,
      ).length;
    await c.kernel.sleep(5_000);
    expect(await copied()).toBe(1);
    await changeMove(c, "eu1", "resume");
    await c.kernel.sleep(5_000);
    expect(await copied()).toBe(2);

    await changeMove(c, "eu1", "cancel");
    await c.kernel.sleep(5_000);
    expect(await copied()).toBe(0);
    await c.startAll();
    await movesEnded(c);
    expect(await shownMove(c, "us1")).toMatchObject({ state: "cancelled" });
    expect([await get(c, "us1", "late"), newestState(c).pins.size]).toEqual([1, 0]);
  }));

it("a home names the buckets that have its prefix, and were moved away", () =>
  withHome(1, async (c) => {
    await said(await sendJson(c, "eu1", "PUT", "/v1/kv/eu-old/k", 1));
    await moved(c, "eu1", "everywhere", "eu-old");
    expect(await c.getJson("us1", "/cluster/homes/eu")).toMatchObject({ moved: [], movedAway: ["eu-old"] });
    const tried = await sendJson(c, "eu1", "PUT", "/cluster/homes/eu?dryRun", {});
    expect(JSON.parse(await tried.text())).toMatchObject({ dryRun: true, movedAway: ["eu-old"] });
  }));

it("refuses moves that make no sense, and the removal of a home that a bucket has moved to", () =>
  withHome(5, async (c) => {
    const move = (bucket: string, body: unknown) => post(c, "us1", `/v1/buckets/${bucket}/move`, body);
    expect(await move("b", { to: "mars" })).toMatch(/^404 .*no-such-home/);
    expect(await move("b", { to: "mars", dryRun: true })).toMatch(/^404 .*no-such-home/);
    expect(await move("eu-a", { to: "eu" })).toMatch(/^409 .*same-home/);
    expect(await move("b", { too: "eu" })).toMatch(/^400 .*bad-move/);
    expect(await post(c, "us1", "/v1/buckets/b/move/cancel", {})).toMatch(/^404 .*no-such-move/);
    await put(c, "us1", "k", 1);
    await moved(c, "us1", "eu");
    const removal = { kind: "set-home", home: "eu", settings: null, holders: [] as string[][] } as const;
    const result = c.member("us1").running?.plane.preview({ ...removal, by: "tester", reason: null, ifVersion: null });
    expect(result).toMatchObject({ ok: false, slug: "home-in-use" });
  }));

it("a context from before a move replaces what its reader saw", () =>
  withHome(5, async (c) => {
    await put(c, "us1", "k", 1);
    const read = (): ReturnType<typeof put> => c.request("us1", { method: "GET", path: "/v1/kv/b/k" });
    const context = { "starling-context": (await read()).headers.get("starling-context") ?? "" };
    await moved(c, "us1", "eu");
    expect(await said(await put(c, "us1", "k", 2, "", context))).toBe("204 ");
    await c.converged();
    const after = await read();
    expect([after.headers.get("starling-conflict"), await said(after)]).toEqual([null, "200 2"]);
  }));

it("an encrypted bucket moves from one home to a larger one, sealed on every disk, and its fields still merge", () =>
  withHome(6, async (c) => {
    await setHome(c, "wide", { buckets: [], regions: { eu: 1, us: 1 }, shards: 4 });
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: 2 } });
    expect(await said(await c.request("eu1", { method: "PUT", path: "/v1/buckets/b/key" }))).toMatch(/^20/);
    expect((await sendJson(c, "eu1", "PUT", "/v1/policies/b", { show: "json-merge" })).status).toBe(200);
    await c.kernel.sleep(2_000);
    await put(c, "eu1", "k", { secret: "MARKER", a: 0, b: 0 }, "?w=all");
    c.kernel.cut("eu1", "eu2");
    await put(c, "eu1", "k", { secret: "MARKER", a: 1, b: 0 });
    await put(c, "eu2", "k", { secret: "MARKER", a: 0, b: 2 });
    c.heal();
    await moved(c, "eu1", "wide");
    expect(await get(c, "us1", "k")).toEqual({ secret: "MARKER", a: 1, b: 2 });
    const held = c.member("us1").running?.placement.shards.all ?? [];
    const rows = await Promise.all(
      held.map(({ store }) => store.scanKeys({ bucket: "b", prefix: "", limit: 9, maxBytes: 999 })),
    );
    expect(rows.flat().map(({ body }) => Buffer.from(body ?? []).includes("MARKER"))).toEqual([false]);
  }));

it.each(["eu1", "eu2", "us1"])("the fields of %s and of another node still merge after a move away and back", (first) =>
  withHome(6, async (c) => {
    const second = first === "us1" ? "eu1" : "us1";
    expect((await sendJson(c, "eu1", "PUT", "/v1/policies/b", { show: "json-merge" })).status).toBe(200);
    await c.kernel.sleep(2_000);
    await put(c, first, "k", { a: 0, b: 0 }, "?w=all");
    c.cutRegion("us");
    await put(c, first, "k", { a: 1, b: 0 });
    await put(c, second, "k", { a: 0, b: 2 });
    c.heal();
    await c.converged();
    await moved(c, "eu1", "eu");
    await moved(c, "eu1", "everywhere");
    expect(await get(c, "us1", "k")).toEqual({ a: 1, b: 2 });
  }),
);

it("carries only the new edits of a document that people go on editing", () =>
  withHome(7, async (c) => {
    const doc = new Y.Doc();
    doc.clientID = 1;
    await edit(c, "eu1", doc, "a");
    c.crash("us1");
    await beginMove(c, "eu1", "eu");
    await c.kernel.sleep(8_000);
    const reads = ["eu1", "eu2"].map((node) => vi.spyOn(c.replica(node).bucketTransfer.source, "read"));
    for (const text of "bcd") {
      await edit(c, "eu1", doc, text);
      await c.kernel.sleep(3_000);
    }
    expect(reads.flatMap(({ mock }) => mock.calls)).toEqual([]);
    await c.startAll();
    await movesEnded(c);
    expect(await get(c, "us1", "doc")).toEqual({ text: "abcd" });
  }));
