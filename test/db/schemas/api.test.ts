import { describe, expect, test } from "vitest";
import { SCHEMA_BYTES_MAX, SCHEMA_VERSIONS_MAX } from "../../../src/core/metadata/record-schemas.ts";
import { keptOf } from "../../../src/db/ranges/drops.ts";
import { PAGE_RECORDS } from "../../../src/db/ranges/invalid-records.ts";
import { validatorOf } from "../../../src/db/schemas/validator.ts";
import { exchange, type Json, makeNode, type Node } from "../../api/http/harness.ts";
import { Shop } from "../rules/shop.ts";

const APP = "/v1/schemas/app";
const NUMBER = { type: "number" };

const update = (field: string, op: object): object => ({ op: "update", field, ops: [op] });

async function ask(node: Node, request: string, body?: unknown, headers = {}): Promise<Json> {
  const [method = "", path = ""] = request.split(" ");
  const text = body === undefined ? {} : { body: typeof body === "string" ? body : JSON.stringify(body) };
  const response = await node.call(method, path, {
    ...text,
    headers: { "content-type": "application/json", ...headers },
  });
  return { status: response.status, ...JSON.parse((await response.text()) || "{}") };
}

async function store(node: Node, records: Readonly<Record<string, unknown>>, bucket = "app"): Promise<void> {
  const lines = Object.entries(records).map(([key, value]) => JSON.stringify({ bucket, key, value }));
  const answer = await ask(node, "POST /v1/import", lines.join("\n"), { "content-type": "application/x-ndjson" });
  expect(answer.written).toBe(lines.length);
}

/** The invalid records of all pages, and how many were checked. */
async function scan(node: Node, request: string, schema?: unknown): Promise<[string[], number]> {
  const found: string[] = [];
  let checked = 0;
  for (let cursor = ""; ;) {
    const page = await ask(node, request + cursor, schema);
    expect(page.status, page.detail).toBe(200);
    found.push(...page.items.map(({ bucket, key }: Json) => `${bucket}/${key}`));
    checked += page.checked;
    if (page.complete) return [found, checked];
    cursor = `&cursor=${page.cursor}`;
  }
}

describe("a schema", () => {
  test("has versions that guard it, and a history that outlasts it", async () => {
    const node = makeNode();
    const place = `${APP}?prefix=task/`;
    const schema = { properties: { z: { maximum: 0.5 }, a: true } };
    const first = await ask(node, `PUT ${place}`, schema, { "if-match": '"0"', "starling-reason": "totals" });
    expect(first).toEqual({ status: 200, bucket: "app", prefix: "task/", version: 2 });
    expect(await ask(node, `PUT ${place}`, NUMBER, { "if-match": '"0"' })).toMatchObject({ status: 412 });
    expect(await ask(node, `PUT ${place}`, NUMBER, { "if-match": '"2"' })).toMatchObject({ version: 4 });
    expect(JSON.stringify((await ask(node, `GET ${place}&version=2`)).schema)).toBe(JSON.stringify(schema));
    expect((await ask(node, `GET ${place}x`)).detail).toMatch(/that of app\/task\/ applies/);
    expect((await ask(node, "GET /v1/config")).config.schemas["app/task/"]).toMatchObject({ version: 4 });
    expect((await ask(node, `DELETE ${place}`)).status).toBe(204);
    for (const method of ["GET", "DELETE"]) expect((await ask(node, `${method} ${place}`)).type).toBe("no-such-schema");
    expect((await ask(node, "GET /v1/schemas")).schemas).toEqual([]);
    const history = async (): Promise<Json> => (await ask(node, `GET ${APP}/history?prefix=task/`)).history;
    expect(await history()).toMatchObject([{ removed: true }, { version: 4 }, { version: 2, reason: "totals" }]);
    for (let i = 0; i < SCHEMA_VERSIONS_MAX; i++) await ask(node, `PUT ${place}`, true);
    expect(await history()).toHaveLength(SCHEMA_VERSIONS_MAX);
  });

  test("that couldn't have its effect is refused, also in a trial, and changes nothing", async () => {
    const node = makeNode();
    const cases: [string, string, unknown, number, RegExp][] = [
      ["app", "", { typ: "object" }, 400, /"typ"/],
      ["app", "", '{"required":["a"],"title":"{\\"", "required":["b"]}', 400, /"required" appears twice/],
      ["app", "", "type: object", 400, /not JSON/],
      ["app", "", { title: "x".repeat(SCHEMA_BYTES_MAX) }, 413, /limit is 32768/],
      ["app", "?prefix=team/{groups}/", NUMBER, 400, /\{groups\}/],
      ["app", "?prefix=task/*", NUMBER, 400, /\*/],
      ["App", "", NUMBER, 400, /bucket/],
      ["locks", "", NUMBER, 409, /advisory locks/],
    ];
    for (const [bucket, query, schema, status, why] of cases)
      for (const request of [`PUT /v1/schemas/${bucket}${query}`, `POST /v1/schemas/${bucket}/try${query}`])
        expect(await ask(node, request, schema), request).toMatchObject({ status, detail: expect.stringMatching(why) });
    expect(node.plane.state?.schemas.size).toBe(0);
  });

  test("keeps long integers, and compares those of values, fields and counters by all digits", async () => {
    const node = makeNode();
    const schema = '{"maximum":9007199254740992,"additionalProperties":{"const":9007199254740993}}';
    await ask(node, `PUT ${APP}`, schema);
    await ask(node, `PUT ${APP}?prefix=x`, '{"const": 1234567890123456789}');
    expect(await (await node.call("GET", `${APP}?prefix=x`)).text()).toContain('{"const":1234567890123456789}');
    expect((await ask(node, "PUT /v1/kv/app/x", "1234567890123456790")).detail).toMatch(/be 1234567890123456789/);
    const statuses = async (digits: string): Promise<number[]> => {
      const exact = { $b64: false, text: digits, contentType: "application/json" };
      const increment = { op: "increment", by: digits };
      const writes = [[increment], [update("n", increment)], [update("n", { op: "assign", value: exact })]];
      const sent = writes.map((ops, i) => ask(node, `POST /v1/ops/app/${digits}-${i}`, { ops }));
      return (await Promise.all(sent)).map(({ status }) => status);
    };
    expect(await statuses("9007199254740992")).toEqual([200, 422, 422]);
    expect(await statuses("9007199254740993")).toEqual([422, 200, 200]);
  });

  test("that an earlier release stored and this one refuses still applies, and health names it", async () => {
    const node = makeNode();
    const finding = async (): Promise<Json> =>
      (await ask(node, "GET /cluster/health")).checks.find(({ name }: Json) => name === "schemas");
    await ask(node, `PUT ${APP}`, NUMBER);
    expect(await finding()).toBeUndefined();
    const text = '{"type":"array","items":{"$dynamicRef":"#a"},"$dynamicAnchor":"a"}';
    const versions = [{ version: 1, text, by: "ada", reason: null, atMs: 0 }];
    node.plane.seenAs = (state) => ({ ...state, schemas: new Map([["app", { bucket: "app", versions }]]) });
    expect(await finding()).toMatchObject({
      warning: true,
      detail: expect.stringMatching(/app \(#.items..dynamicRef/),
    });
    expect((await ask(node, "PUT /v1/kv/app/k", [1])).field).toBe("0");
  });

  test("refuses JSON that is too deep or malformed with that reason", async () => {
    const node = makeNode();
    await ask(node, `PUT ${APP}`, NUMBER);
    const deep = "[".repeat(1_000) + "]".repeat(1_000);
    expect((await ask(node, "PUT /v1/kv/app/k", deep)).detail).toMatch(/nested at most 64 levels deep/);
    expect((await ask(node, "PUT /v1/kv/app/k", "[")).detail).toMatch(/is not valid JSON/);
  });

  test("says so if the write that it refuses would create the record, as an edit after a delete does", async () => {
    const node = makeNode();
    await ask(node, `PUT ${APP}`, { required: ["title"], properties: { votes: { maximum: 1 } } });
    const edit = (...ops: object[]): Promise<Json> => ask(node, "POST /v1/ops/app/task", { ops });
    const vote = update("votes", { op: "increment", by: 1 });
    expect((await edit(update("title", { op: "assign", value: "tea" }), vote)).status).toBe(200);
    expect((await edit(vote)).detail).toMatch(/^field votes must be/);
    await ask(node, "DELETE /v1/kv/app/task");
    expect((await edit(vote)).detail).toMatch(/^field title of the new record is required/);
  });

  test("applies to the keys for which it has the longest prefix, and refuses with the field", async () => {
    const node = makeNode();
    const of = (key: string, bucket = "app"): ReturnType<typeof validatorOf> =>
      validatorOf(node.plane.state, { bucket, key });
    expect(of("k")).toBeUndefined();
    await ask(node, `PUT ${APP}`, { required: ["a"] });
    await ask(node, `PUT ${APP}?prefix=t`, { required: ["b"] });
    await ask(node, `PUT ${APP}?prefix=to`, true);
    const empty = { type: "map", fields: new Map() } as const;
    const refusal = (field: string, schema: string): unknown =>
      expect.objectContaining({
        slug: "invalid-record",
        status: 422,
        members: expect.objectContaining({ field, schema }),
      });
    expect(() => of("k")?.(empty)).toThrow(refusal("a", "app"));
    expect(() => of("task")?.(empty)).toThrow(refusal("b", "app/t"));
    expect([of("top"), of("k", "other")]).toEqual([undefined, undefined]);
    await ask(node, `DELETE ${APP}?prefix=t`);
    expect(() => of("task")?.(empty)).toThrow(refusal("a", "app"));
  });

  test("sees a record as the JSON that readers get, and takes neither bytes nor documents", async () => {
    const node = makeNode();
    const ops = [
      update("n", { op: "increment", by: 2 }),
      update("tags", { op: "add", elements: ["x"] }),
      update("on", { op: "enable" }),
      update("deep", update("json", { op: "assign", value: { a: [1.5] } })),
      update("bytes", { op: "assign", $b64: "/w==" }),
    ];
    expect(await ask(node, "POST /v1/ops/app/map", { ops })).toMatchObject({ status: 200 });
    await ask(node, "PUT /v1/kv/app/text", "{}", { "content-type": "text/plain" });
    await ask(node, "PUT /v1/kv/app/bytes", "{}", { "content-type": "application/octet-stream" });
    await ask(node, "PUT /v1/documents/app/note", "text", { "content-type": "text/plain" });
    const shown = await node.json("GET", "/v1/kv/app/map");
    expect(await ask(node, `POST ${APP}/try`, { anyOf: [{ const: shown }, { const: "{}" }] })).toMatchObject({
      checked: 4,
      items: [
        { key: "bytes", detail: expect.stringMatching(/neither JSON nor text/) },
        { key: "note", detail: expect.stringMatching(/is a document/) },
      ],
    });
    expect(await ask(node, `POST ${APP}/try`, true)).toMatchObject({ checked: 4, items: [] });
    await ask(node, "POST /v1/ops/odd/map", { ops: [update("__proto__", { op: "assign", value: {} })] });
    const closed = await ask(node, "POST /v1/schemas/odd/try", { additionalProperties: false });
    expect(closed.items).toMatchObject([{ field: "__proto__" }]);
  });
});

describe.each([0, 3])("invalid records, with %i shards", (shards) => {
  test("two valid writes merge into one, which is listed until a write mends it", async () => {
    const [eu, us] = [makeNode(0, { shards }), makeNode(1, { shards })];
    for (const node of [eu, us]) await ask(node, `PUT ${APP}`, { properties: { owners: { maxItems: 1 } } });
    const owners = (node: Node, op: string, element: string): Promise<Json> =>
      ask(node, "POST /v1/ops/app/task", { ops: [update("owners", { op, elements: [element] })] });
    await owners(eu, "add", "ada");
    await owners(us, "add", "bob");
    exchange(eu, us);
    expect((await ask(eu, "GET /v1/invalid-records")).items).toMatchObject([
      { bucket: "app", key: "task", field: "owners", schema: "app", schemaVersion: expect.any(Number) },
    ]);
    await owners(eu, "remove", "bob");
    expect(await ask(eu, "GET /v1/invalid-records")).toMatchObject({ items: [], checked: 1, complete: true });
  });

  test("pages name each once, over buckets and prefixes; a trial takes the keys that its schema would get", async () => {
    const node = makeNode(0, { shards });
    await store(node, { "a/1": "x", "a/2": 2, "a/free/1": "x", "a/z": "x", "b/1": "x", "c/1": "x", "c/2": "x" });
    const many = Array.from({ length: 20 }, (_, i) => `${String(i).padStart(2, "0")}/`);
    await store(node, { ...Object.fromEntries(many.map((prefix) => [`${prefix}k`, 1])), "19/l": "x" }, "many");
    for (const prefix of ["a/", "c/"]) await ask(node, `PUT ${APP}?prefix=${prefix}`, NUMBER);
    await ask(node, `PUT ${APP}?prefix=a/free/`, true);
    for (const prefix of many) await ask(node, `PUT /v1/schemas/many?prefix=${prefix}`, NUMBER);
    const all = ["app/a/1", "app/a/z", "app/c/1", "app/c/2", "many/19/l"];
    for (const limit of [1, 2, 100])
      expect(await scan(node, `GET /v1/invalid-records?limit=${limit}`)).toEqual([all, 26]);
    expect(await scan(node, "GET /v1/invalid-records?bucket=app&prefix=c/2")).toEqual([["app/c/2"], 1]);
    expect(await scan(node, `POST ${APP}/try?limit=1`, NUMBER)).toEqual([["app/b/1"], 1]);
    expect(await scan(node, `POST ${APP}/try?prefix=a/`, { type: "string" })).toEqual([["app/a/2"], 3]);
  });
});

test("a page checks a bounded number of records", async () => {
  const node = makeNode();
  await store(node, { ...Object.fromEntries(Array.from({ length: PAGE_RECORDS }, (_, i) => [i, i])), z: "x" });
  expect(await ask(node, `POST ${APP}/try`, NUMBER)).toMatchObject({ items: [], complete: false });
  expect(await scan(node, `POST ${APP}/try?limit=9`, NUMBER)).toEqual([["app/z"], PAGE_RECORDS + 1]);
});

test("setting and trying take the right to set policies, and a trial also the right to read all keys", async () => {
  const shop = new Shop(0);
  const statuses = async (role: string, rights: string): Promise<number[]> => {
    const token = await shop.token(role, rights);
    const calls = [
      { method: "PUT", path: APP, body: NUMBER },
      { method: "POST", path: `${APP}/try`, body: NUMBER },
    ];
    return Promise.all(calls.map(async (call) => (await shop.ask(token, call)).status));
  };
  expect(await statuses("clerk", "write:app read:app")).toEqual([403, 403]);
  expect(await statuses("blind", "policy:app read:app/own/")).toEqual([200, 403]);
  expect(await statuses("both", "policy:app read:app")).toEqual([200, 200]);
});

test("a drop names the schema that stays", async () => {
  const node = makeNode();
  const kept = (): string[] | null => node.plane.state && keptOf(node.plane.state, "app");
  await ask(node, `PUT ${APP}?prefix=a/`, NUMBER);
  expect(kept()).toEqual(["schema"]);
  await ask(node, `DELETE ${APP}?prefix=a/`);
  expect(kept()).toEqual([]);
});
