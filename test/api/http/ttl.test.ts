import { beforeAll, expect, test } from "vitest";
import { ttlsOf } from "../../../src/core/metadata/state.ts";
import { withFiles } from "../../db/files/kit.ts";
import { type Json, slugOf } from "./harness.ts";
import { body as jsonBody } from "./life.ts";
import { type RealNode, realNode } from "./real-node.ts";

let node: RealNode;

beforeAll(async () => {
  node = await realNode();
});

async function expiryOf(path: string): Promise<string | null> {
  return (await node.call("GET", path)).headers.get("starling-expires");
}

const increment = { ops: [{ op: "increment" }] };

test("a record ends when its writer said, and every kind of answer says when", async () => {
  const written = await node.call("PUT", "/v1/kv/ends/a?ttl=90s", { body: "x" });
  const expires = written.headers.get("starling-expires");
  expect(Date.parse(expires ?? "") - Date.parse("2023-11-14T22:13:20Z")).toBe(95_000); // the clock stood at 5 s
  await node.call("PUT", "/v1/kv/ends/b", { body: "stays" });
  expect(await expiryOf("/v1/kv/ends/a")).toBe(expires);
  expect(await node.json("GET", "/v1/kv/ends/a?view=record")).toMatchObject({ expires, siblings: [{ value: "x" }] });
  expect(await node.json("GET", "/v1/explain/ends/a")).toMatchObject({ expires, dots: [{ type: "register" }] });
  const { writes } = await node.json("GET", "/v1/history/ends/a");
  // Who asked can be found by the id that the answer had.
  const request = written.headers.get("starling-request-id");
  expect(writes).toMatchObject([{ request, expires, values: [{ value: "x" }] }]);
  expect(await node.json("GET", "/v1/explain/ends/a")).toMatchObject({ dots: [{ request }] });
  const { items } = await node.json("GET", "/v1/kv/ends");
  expect(items.map(({ key, expires: at }: Json) => [key, at])).toEqual([
    ["a", expires],
    ["b", undefined],
  ]);
  const [line] = (await (await node.call("GET", "/v1/export?bucket=ends")).text()).split("\n");
  expect(JSON.parse(line ?? "")).toMatchObject({ key: "a", expires });

  node.advance(90_000);
  expect((await node.call("GET", "/v1/kv/ends/a")).status).toBe(404);
  expect((await node.json("GET", "/v1/kv/ends")).items.map(({ key }: Json) => key)).toEqual(["b"]);
  expect((await (await node.call("GET", "/v1/export?bucket=ends")).text()).split("\n")).toHaveLength(2);
  // The same line again, as a backup would have it: what is over stays over.
  const headers = { "content-type": "application/x-ndjson" };
  const again = await node.call("POST", "/v1/import", { headers, body: line ?? "" });
  expect(await again.json()).toMatchObject({ written: 0, empty: 1, refused: 0 });
});

test("operations keep the end, a PUT without one takes it away, and what begins after the end begins anew", async () => {
  expect(await node.json("POST", "/v1/ops/ends/c?ttl=60s", increment)).toBe(1);
  const expires = await expiryOf("/v1/kv/ends/c");
  node.advance(30_000);
  expect(await node.json("POST", "/v1/ops/ends/c", increment)).toBe(2);
  expect(await expiryOf("/v1/kv/ends/c")).toBe(expires);
  node.advance(30_000);
  expect(await node.json("POST", "/v1/ops/ends/c", increment)).toBe(1);
  expect(await expiryOf("/v1/kv/ends/c")).toBeNull();

  await node.json("POST", "/v1/ops/ends/c?ttl=60s", increment);
  await node.json("POST", "/v1/ops/ends/c?ttl=none", increment);
  node.advance(60_000);
  expect(await node.json("GET", "/v1/kv/ends/c")).toBe(3);

  const json = { "content-type": "application/json" };
  const first = await node.call("PUT", "/v1/kv/ends/j?ttl=60s", { headers: json, body: '{"a":1}' });
  const patch = { headers: { "content-type": "application/merge-patch+json" }, body: '{"b":2}' };
  const patched = await node.call("PATCH", "/v1/kv/ends/j", patch);
  expect([await patched.json(), patched.headers.get("starling-expires")]).toEqual([
    { a: 1, b: 2 },
    first.headers.get("starling-expires"),
  ]);

  const { headers } = await node.call("PUT", "/v1/kv/ends/p?ttl=60s", { body: "first" });
  const context = { "starling-context": headers.get("starling-context") ?? "" };
  const edited = await node.call("PUT", "/v1/kv/ends/p", { body: "edited", headers: context });
  expect(edited.headers.get("starling-expires")).toBe(headers.get("starling-expires"));
  const put = await node.call("PUT", "/v1/kv/ends/p", { body: "second" });
  expect(put.headers.get("starling-expires")).toBeNull();
  node.advance(60_000);
  expect(await (await node.call("GET", "/v1/kv/ends/p")).text()).toBe("second");
});

test("a value that was written at the same time without an end stays when the other one's is over", async () => {
  const { headers } = await node.call("PUT", "/v1/kv/ends/s", { body: "seen" });
  const context = { "starling-context": headers.get("starling-context") ?? "" };
  await node.call("PUT", "/v1/kv/ends/s?ttl=none", { body: "stays", headers: context });
  const second = await node.call("PUT", "/v1/kv/ends/s?ttl=60s", { body: "ends", headers: context });
  expect(second.headers.get("starling-conflict")).not.toBeNull();
  node.advance(60_000);
  const read = await node.call("GET", "/v1/kv/ends/s");
  expect([await read.text(), read.headers.get("starling-conflict")]).toEqual(["stays", null]);
});

test("a document keeps the end of its bucket while it is edited, and begins anew after it", async () => {
  node.replica.owners.ttls = new Map([["notes", 60_000]]);
  const path = "/v1/documents/notes/today";
  const write = (body: string): Promise<Response> =>
    node.call("PUT", path, { headers: { "content-type": "text/plain" }, body });
  const read = async (): Promise<string> =>
    (await node.call("GET", path, { headers: { accept: "text/plain" } })).text();
  expect((await write("one")).status).toBeLessThan(300);
  const expires = await expiryOf("/v1/kv/notes/today");
  node.advance(30_000);
  for (const text of ["one two", "one two three"]) await write(text);
  expect([await expiryOf("/v1/kv/notes/today"), await read()]).toEqual([expires, "one two three"]);
  node.advance(30_000);
  expect((await node.call("GET", path)).status).toBe(404);
  await write("four");
  expect(await read()).toBe("four");
});

test("batches and imports take a ttl, too, and a bucket may have one for what begins in it", async () => {
  const put = { action: "put", bucket: "ends", value: 1 };
  const { results } = await node.json("POST", "/v1/batch", {
    items: [
      { ...put, key: "x", ttl: "1h" },
      { ...put, key: "y" },
      { ...put, key: "z", ttl: "soon" },
    ],
  });
  expect(results.map(({ status, expires }: Json) => [status, expires !== undefined])).toEqual([
    [204, true],
    [204, false],
    [400, false],
  ]);
  const headers = { "content-type": "application/x-ndjson" };
  const body = '{"bucket":"ends","key":"i","value":[1],"type":"set","ttl":"1h"}';
  expect(await (await node.call("POST", "/v1/import", { headers, body })).json()).toMatchObject({ written: 1 });
  expect(await expiryOf("/v1/kv/ends/i")).not.toBeNull();

  node.replica.owners.ttls = new Map([["short", 10_000]]);
  await node.call("PUT", "/v1/kv/short/a", { body: "ends" });
  await node.call("PUT", "/v1/kv/short/b?ttl=none", { body: "stays" });
  expect([await expiryOf("/v1/kv/short/a"), await expiryOf("/v1/kv/short/b")]).toEqual([expect.any(String), null]);
});

test("a write without operations changes only the TTL of a record of any type", async () => {
  const touch = (key: string, ttl: string): Promise<Response> =>
    node.call("POST", `/v1/ops/touch/${key}?ttl=${ttl}`, jsonBody({ ops: [] }));
  const firstOps = {
    register: { op: "assign", value: 1 },
    counter: { op: "increment" },
    bounded: { op: "bound", value: 3, min: 0 },
    flag: { op: "enable" },
    set: { op: "add", elements: ["a"] },
    map: { op: "update", field: "a", ops: [{ op: "enable" }] },
  };
  for (const [key, op] of Object.entries(firstOps)) await node.json("POST", `/v1/ops/touch/${key}`, { ops: [op] });
  await node.call("PUT", "/v1/documents/touch/document", { headers: { "content-type": "text/plain" }, body: "text" });
  const keys = [...Object.keys(firstOps), "document"];
  const readAll = (): Promise<Json[]> => Promise.all(keys.map((key) => node.json("GET", `/v1/kv/touch/${key}`)));
  const before = await readAll();
  for (const ttl of ["10s", "60s", "none", "60s"]) {
    for (const key of keys) {
      const { status, headers } = await touch(key, ttl);
      expect([key, status, headers.has("starling-expires")]).toEqual([key, 200, ttl !== "none"]);
    }
    node.advance(9_000);
    expect(await readAll()).toEqual(before);
  }
  const items = ["set", "none"].map((key) => ({ action: "ops", bucket: "touch", key, ops: [], ttl: "2s" }));
  expect((await node.json("POST", "/v1/batch", { items })).results).toMatchObject([{ status: 200 }, { status: 404 }]);
  node.advance(51_000);
  for (const key of [...keys, "none"]) expect([key, await slugOf(await touch(key, "1h"))]).toEqual([key, "unknown"]);
  expect((await node.json("GET", "/v1/kv/touch")).items).toEqual([]);
});

test("a ttl may be shorter than a second", async () => {
  const answer = await node.call("PUT", "/v1/kv/ends/short?ttl=250ms", { body: "x" });
  expect(answer.status).toBe(204);
});

test("a ttl without a unit, too short or too long is refused, and nothing is written", async () => {
  for (const ttl of ["90", "0ms", "4000d", "-1s", ""]) {
    const answer = await node.call("PUT", `/v1/kv/ends/bad?ttl=${ttl}`, { body: "x" });
    expect([ttl, answer.status, await slugOf(answer)]).toEqual([ttl, 400, "bad-ttl"]);
  }
  expect((await node.call("DELETE", "/v1/kv/ends/bad?ttl=1s")).status).toBe(400);
  expect((await node.call("GET", "/v1/kv/ends/bad")).status).toBe(404);
});

test("what a bucket says is agreed on, with its version", async () => {
  const path = "/v1/buckets/sessions";
  const others = { type: null, quota: null, history: null, unique: null };
  expect(await node.json("GET", path)).toEqual({ bucket: "sessions", version: 0, ttl: null, ...others });
  const { version } = await node.json("PUT", path, { ttl: "90m" });
  expect(await node.json("GET", path)).toEqual({ bucket: "sessions", version, ttl: "90m", ...others });
  expect(node.plane.state && ttlsOf(node.plane.state)).toEqual(new Map([["sessions", 90 * 60_000]]));
  expect((await node.call("DELETE", path)).status).toBe(204);
  expect(await node.json("GET", path)).toMatchObject({ ttl: null });
  for (const ttl of ["soon", "500ms"]) expect(await node.json("PUT", path, { ttl })).toMatchObject({ type: "bad-ttl" });
});

test("where very many are over at once, a page ends early, and its cursor leads to what is left", async () => {
  const record = (key: string, more: Json): string => JSON.stringify({ bucket: "many", key, value: 1, ...more });
  const lines = Array.from({ length: 8_000 }, (_, i) => record(`k${i}`, { ttl: "10s" }));
  const headers = { "content-type": "application/x-ndjson" };
  await node.call("POST", "/v1/import", { headers, body: [...lines, record("last", {})].join("\n") });
  node.advance(10_000);
  const pages: unknown[] = [];
  for (let cursor = ""; pages.length < 9;) {
    const page = await node.json("GET", `/v1/kv/many?prefix=&limit=5${cursor}`);
    pages.push([page.items.map(({ key }: Json) => key), page.complete]);
    if (page.cursor === undefined) break;
    cursor = `&cursor=${page.cursor}`;
  }
  expect(pages).toEqual([
    [[], false],
    [["last"], true],
  ]);
});

test("a change of only the TTL undoes no concurrent delete or write, and can't free a hold of its end", () =>
  withFiles(async ([eu, us], c) => {
    for (const key of ["deleted", "written"]) await eu.ask(`PUT /v1/kv/b/${key}?ttl=1m&w=all`, '"old"');
    c.cutRegion("eu");
    await eu.ask("DELETE /v1/kv/b/deleted");
    await eu.ask("PUT /v1/kv/b/written", '"new"');
    for (const key of ["deleted", "written"])
      expect(await us.tries(`POST /v1/ops/b/${key}?ttl=1h`, { ops: [] })).toBe("200");
    c.heal();
    await c.converged();
    expect((await us.ask("GET /v1/kv/b/deleted")).status).toBe(404);
    const { json, headers } = await us.ask("GET /v1/kv/b/written");
    expect([json, headers.get("starling-conflict"), headers.get("starling-expires")]).toEqual(["new", null, null]);

    await us.ops("b/seats", { op: "bound", value: 9, min: 0 });
    expect(await us.tries("POST /v1/holds/b/hold?ttl=1h", { op: "take", counter: { bucket: "b", key: "seats" } })).toBe(
      "200",
    );
    expect(await us.tries("POST /v1/ops/b/hold?ttl=none", { ops: [] })).toBe("409 holds-places");
  }));
