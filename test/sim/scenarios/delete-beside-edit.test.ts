import { expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, runningAt, sendJson, setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import { del, everywhere, Follower, get, json, ops, put, said } from "./kit.ts";

// One region deletes a record with required fields while another edits it (crdt/remainder.ts).

const field = (name: string, op: object) => ({ op: "update", field: name, ops: [op] });
const TASK = [
  field("title", { op: "assign", value: "Roof" }),
  field("tags", { op: "add", elements: ["a"] }),
  field("views", { op: "increment", by: 5 }),
];
const EDIT = [field("done", { op: "enable" }), field("views", { op: "increment", by: 2 })];
const WHOLE = { done: true, tags: ["a"], title: "Roof", views: 7 };
/** Longer than the two rounds that collect a tombstone. */
const COLLECTION_MS = 70_000;
const ABSENT = [404, 404, 404];

async function read(c: SimCluster, node: string, path: string) {
  return JSON.parse(await (await c.request(node, { method: "GET", path })).text());
}

const patch = (c: SimCluster, node: string, change: object) =>
  c.request(node, {
    method: "PATCH",
    path: "/v1/kv/b/k",
    headers: { "content-type": "application/merge-patch+json" },
    body: JSON.stringify(change),
  });

const withSchema = (run: (c: SimCluster) => Promise<void>): Promise<void> =>
  inCluster(1, async (c) => {
    await founded(c);
    expect((await sendJson(c, "eu", "PUT", "/v1/schemas/b", { type: "object", required: ["title"] })).status).toBe(200);
    await c.kernel.sleep(2_000);
    await run(c);
  });

/** Deletes the record in eu and edits it in us. */
async function deleteBeside(c: SimCluster, edit: () => Promise<{ status: number }>, remove = () => del(c, "eu", "k")) {
  await c.kernel.sleep(5_000);
  for (const region of c.regions) c.cutRegion(region);
  expect((await remove()).status).toBeLessThan(300);
  expect((await edit()).status).toBeLessThan(300);
  c.heal();
  await c.kernel.sleep(COLLECTION_MS);
}

async function deletedTask(c: SimCluster, query = ""): Promise<void> {
  await ops(c, "us", "k", TASK, query);
  await deleteBeside(c, () => ops(c, "us", "k", EDIT));
}

async function conflictAt(c: SimCluster, node: string) {
  const { conflicts } = await read(c, node, "/v1/conflicts");
  expect(conflicts).toMatchObject([{ key: "k", shown: null, places: [{ kind: "deleted" }] }]);
  const { id, places } = await read(c, node, `/v1/conflicts/${conflicts[0].id}`);
  const sides = Object.groupBy<string, { deleted?: true; value: unknown; dots: { dot: string }[] }>(
    places[0].siblings,
    ({ deleted }) => (deleted ? "delete" : "edit"),
  );
  const choose = (side: string, query = "") =>
    sendJson(c, node, "POST", `/v1/conflicts/${id}/resolve${query}`, { choose: sides[side]?.[0]?.dots[0]?.dot });
  return { id, edited: sides.edit?.[0]?.value, choose };
}

async function expectResolved(c: SimCluster, value: unknown): Promise<void> {
  await c.kernel.sleep(COLLECTION_MS);
  expect(await everywhere(c, "k")).toEqual([value, value, value]);
  for (const node of c.names) expect((await read(c, node, "/v1/conflicts")).conflicts).toEqual([]);
}

it("the record is absent from reads, listings, counts and feeds, and the edit is in a conflict", () =>
  withSchema(async (c) => {
    await put(c, "us", "other", { title: "Stays" });
    await ops(c, "us", "k", TASK);
    const follower = new Follower();
    const following = follower.follow(c, "us", 30_000);
    await deleteBeside(c, () => ops(c, "us", "k", EDIT));
    await following;
    expect([...follower.records.keys()]).toEqual(["other"]);
    expect(await everywhere(c, "k")).toEqual(ABSENT);
    const ids = new Set();
    for (const node of c.names) {
      expect(JSON.stringify(await read(c, node, "/v1/kv/b"))).not.toContain('"k"');
      expect((await read(c, node, "/v1/buckets")).buckets).toMatchObject([{ bucket: "b", records: 1 }]);
      const { id, edited } = await conflictAt(c, node);
      expect(edited).toEqual({ done: true, views: 2 });
      ids.add(id);
    }
    expect(ids.size).toBe(1);
  }));

it.each(["eu", "us"])("choosing the edit at %s brings the whole record back, with its TTL", (node) =>
  withSchema(async (c) => {
    await deletedTask(c, "?ttl=4m");
    const { choose } = await conflictAt(c, node);
    expect(await said(await choose("edit", "?dryRun"))).toContain('"title":"Roof"');
    expect(await said(await choose("edit"))).toMatch(/^200/);
    await expectResolved(c, WHOLE);
    await c.kernel.sleep(60_000);
    await expectResolved(c, 404);
  }),
);

it("choosing the delete, or deleting again, ends the conflict", () =>
  withSchema(async (c) => {
    await deletedTask(c);
    expect(await said(await (await conflictAt(c, "ap")).choose("delete"))).toMatch(/^200/);
    await expectResolved(c, 404);
    await deletedTask(c);
    await del(c, "eu", "k");
    await expectResolved(c, 404);
  }));

it.each([
  ["DELETE", "/v1/kv/b?prefix=k"],
  ["POST", "/v1/buckets/b/drop"],
])("%s %s also removes the hidden edit", (method, path) =>
  withSchema(async (c) => {
    await put(c, "eu", "other", { title: "Keeps the bucket" });
    await deletedTask(c);
    expect(
      await said(await c.request("eu", { method, path, ...(method === "POST" && { headers: json, body: "{}" }) })),
    ).toMatch(/^20/);
    await c.kernel.sleep(COLLECTION_MS);
    for (const node of c.names) expect(await runningAt(c, node).replica.countConflicts()).toBe(0);
  }),
);

it("a delete by prefix covers the edit, and a delete with an earlier context is in conflict with it", () =>
  withSchema(async (c) => {
    await ops(c, "us", "k", TASK);
    const byPrefix = () => c.request("eu", { method: "DELETE", path: "/v1/kv/b?prefix=k" });
    await deleteBeside(c, () => ops(c, "us", "k", EDIT), byPrefix);
    expect(await read(c, "us", "/v1/conflicts")).toMatchObject({ conflicts: [] });
    expect([await get(c, "eu", "k"), await get(c, "us", "k")]).toEqual([404, 404]);
    await deletedTask(c);
    await (await conflictAt(c, "us")).choose("edit");
    const context = (await c.request("us", { method: "GET", path: "/v1/kv/b/k" })).headers.get("starling-context");
    await ops(c, "us", "k", [field("note", { op: "assign", value: "later" })]);
    expect((await del(c, "us", "k", { "starling-context": context ?? "" })).status).toBe(204);
    expect(await get(c, "us", "k")).toBe(404);
    await (await conflictAt(c, "us")).choose("edit");
    await expectResolved(c, { ...WHOLE, note: "later" });
  }));

it("a patch of a JSON value is an edit too, and a PUT is not", () =>
  withSchema(async (c) => {
    await put(c, "us", "k", { title: "Roof" });
    await deleteBeside(c, () => patch(c, "us", { done: true }));
    expect(await everywhere(c, "k")).toEqual(ABSENT);
    await (await conflictAt(c, "eu")).choose("edit");
    await expectResolved(c, { title: "Roof", done: true });
    await deleteBeside(c, () => put(c, "us", "k", { title: "New" }));
    await expectResolved(c, { title: "New" });
  }));

it("a late delete hides the patches of the value that it saw, and not those of a later value", () =>
  withSchema(async (c) => {
    const contextOf = async () => ({
      "starling-context":
        (await c.request("eu", { method: "GET", path: "/v1/kv/b/k" })).headers.get("starling-context") ?? "",
    });
    await put(c, "eu", "k", { title: "Old" });
    const ofOld = await contextOf();
    await put(c, "eu", "k", { title: "New" });
    await patch(c, "eu", { n: 1 });
    const ofPatched = await contextOf();
    await patch(c, "eu", { done: true });
    await del(c, "eu", "k", ofOld);
    expect(await get(c, "eu", "k")).toEqual({ title: "New", n: 1, done: true });
    await del(c, "eu", "k", ofPatched);
    expect(await get(c, "eu", "k")).toBe(404);
  }));

it("a later creation keeps the edit, and needs only what the schema requires by then", () =>
  withSchema(async (c) => {
    await deletedTask(c);
    expect((await ops(c, "eu", "k", [field("note", { op: "assign", value: 1 })])).status).toBe(422);
    await sendJson(c, "eu", "PUT", "/v1/schemas/b", { type: "object" });
    await c.kernel.sleep(2_000);
    await ops(c, "eu", "k", [field("note", { op: "assign", value: 1 })]);
    await expectResolved(c, { done: true, note: 1, views: 2 });
  }));

it("the conflict stays through a restart and a move", () =>
  withSchema(async (c) => {
    await deletedTask(c);
    c.crash("eu");
    c.start("eu");
    await c.converged(30_000);
    await c.kernel.sleep(10_000);
    await conflictAt(c, "eu");
    await setHome(c, "all", { buckets: [], regions: { eu: 1, us: 1, ap: 1 }, shards: 1 });
    await moved(c, "eu", "all");
    expect(await everywhere(c, "k")).toEqual(ABSENT);
    expect((await conflictAt(c, "eu")).edited).toEqual({ done: true, views: 2 });
  }));

it("in a home, a holder that had the delete first brings the record back", () =>
  withSchema(async (c) => {
    await setHome(c, "all", { buckets: ["b"], regions: { eu: 1, us: 1, ap: 1 }, shards: 1 });
    await deletedTask(c);
    expect(await said(await (await conflictAt(c, "eu")).choose("edit"))).toMatch(/^200/);
    await expectResolved(c, WHOLE);
  }));
