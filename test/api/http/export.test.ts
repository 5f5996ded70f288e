import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { parseNodeId, parseRegion } from "../../../src/kernel/ids.ts";
import { LINE_BYTES_PER_ROW_BYTE } from "../../../src/runtime/config/config.ts";
import { exchange, exported, importLines, importText, type Json, makeNode, type Node, testConfig } from "./harness.ts";

describe("export", () => {
  test("a set of more elements than one request may name comes in again", async () => {
    const node = makeNode(0, { limits: { rowBytes: 2 ** 24, lineBytes: 2 ** 24, bodyBytes: 2 ** 24 } });
    const value = Array.from({ length: 70_000 }, (_, i) => i);
    const done = await importLines(node, [{ bucket: "b", key: "s", type: "set", value }]);
    expect(done).toEqual({ written: 1, empty: 0, refused: 0, errors: [] });
    expect(await node.json("GET", "/v1/kv/b/s")).toHaveLength(70_000);
  });

  test("all types go out and come in again the same, byte for byte", async () => {
    const node = makeNode();
    await node.call("PUT", "/v1/kv/b/json-with-space", {
      headers: { "content-type": "application/json" },
      body: '{ "a": 1.0,\n"b": 12345678901234567890 }',
    });
    await node.call("PUT", "/v1/kv/b/html", {
      headers: { "content-type": "text/html; charset=utf-8" },
      body: "<p>é\n</p>",
    });
    await node.call("PUT", "/v1/kv/b/latin", {
      headers: { "content-type": "text/plain; charset=latin1" },
      body: Uint8Array.of(0xe9),
    });
    await node.call("PUT", "/v1/kv/b/marked", {
      headers: { "content-type": "application/json" },
      body: '{"$b64":"AA=="}',
    });
    await node.call("PUT", "/v1/kv/b/broken", { headers: { "content-type": "application/json" }, body: "{" });
    await node.call("PUT", "/v1/kv/b/none", { body: null });
    await node.json("POST", "/v1/ops/b/c", {
      ops: [
        { op: "increment", by: "99999999999999999" },
        { op: "decrement", by: 3 },
      ],
    });
    await node.json("POST", "/v1/ops/b/zero", { ops: [{ op: "increment" }, { op: "decrement" }] });
    await node.json("POST", "/v1/ops/b/f", { ops: [{ op: "enable" }] });
    await node.json("POST", "/v1/ops/b/s", { ops: [{ op: "add", elements: ["", "é", 0.1, true, { $b64: "" }] }] });
    const field = (name: string, ...ops: unknown[]): unknown => ({ op: "update", field: name, ops });
    await node.json("POST", "/v1/ops/b/m", {
      ops: [
        field("typed-looking", { op: "assign", value: { type: "counter", value: 1 } }),
        field("__proto__", { op: "assign", value: null }),
        field("", { op: "enable" }),
        field("png", { op: "assign", $b64: "iVBO", contentType: "image/png" }),
        field("deep", field("er", { op: "increment", by: 2 }), field("set", { op: "add", elements: ["x"] })),
      ],
    });
    const lines = await exported(node);
    const other = makeNode(1);
    expect(await importText(other, lines.join("\n"))).toEqual({
      written: lines.length,
      empty: 0,
      refused: 0,
      errors: [],
    });
    expect(await exported(other)).toEqual(lines);
    for (const key of ["json-with-space", "html", "latin", "marked", "broken", "none", "c", "zero", "f", "s", "m"]) {
      const [one, two] = await Promise.all([node, other].map((at) => at.call("GET", `/v1/kv/b/${key}?int=string`)));
      expect(await two?.text()).toBe(await one?.text());
      expect(two?.headers.get("content-type")).toBe(one?.headers.get("content-type"));
    }
  });

  test("text stays readable, and comes in again letter by letter", async () => {
    const node = makeNode();
    const put = async (key: string, contentType: string, body: string): Promise<unknown> => {
      await node.call("PUT", `/v1/kv/b/${key}`, { headers: { "content-type": contentType }, body });
      return JSON.parse((await exported(node, `?bucket=b&prefix=${key}`))[0] ?? "").value;
    };
    const settings = '{\n  "a": 1.0,\n  "b": [1, 2]\n}\n';
    expect(await put("settings", "application/json", settings)).toEqual({ $b64: false, text: settings });
    expect(await put("linked", "application/ld+json", '{"@id":"x"}')).toEqual({ "@id": "x" });
    expect(await put("page", "application/xml", "<a>é</a>")).toEqual({ $b64: false, text: "<a>é</a>" });
    expect(await put("marked", "application/json", '{"$b64":"AA=="}')).toEqual({
      $b64: false,
      text: '{"$b64":"AA=="}',
    });
    expect(await put("controls", "application/json", "\u0001\u0002")).toEqual({ $b64: "AQI=" });
    const lines = await exported(node);
    const other = makeNode(1);
    expect(await importText(other, lines.join("\n"))).toMatchObject({ written: 5, refused: 0 });
    expect(await exported(other)).toEqual(lines);
    expect(await (await other.call("GET", "/v1/kv/b/settings")).text()).toBe(settings);
  });

  test("a counter with bounds comes back with values that stand side by side in another field", async () => {
    const [eu, us, other] = [makeNode(0), makeNode(1), makeNode(0)];
    const inField = (field: string, op: Json): Json => ({ ops: [{ op: "update", field, ops: [op] }] });
    await eu.json("POST", "/v1/ops/b/cup", inField("stock", { op: "bound", value: 5, min: 0 }));
    await eu.json("POST", "/v1/ops/b/cup", inField("name", { op: "assign", value: "cup" }));
    await us.json("POST", "/v1/ops/b/cup", inField("name", { op: "assign", value: "mug" }));
    exchange(eu, us);
    const lines = await exported(eu);
    // A conflict's id names the writes that take part: those of the import are others.
    const record = ([line = ""]: readonly string[]): Json => ({ ...JSON.parse(line), conflict: "" });
    expect(record(lines)).toMatchObject({ value: { stock: { value: 5, min: 0 } }, siblings: [{ path: ["name"] }] });
    expect(await importText(other, lines.join("\n"))).toMatchObject({ written: 1, refused: 0 });
    expect(record(await exported(other))).toEqual(record(lines));
  });

  test("bytes as earlier versions exported them come in the same", async () => {
    const node = makeNode();
    const settings = '{ "a": 1 }';
    const value = { $b64: Buffer.from(settings).toString("base64") };
    await importLines(node, [{ bucket: "b", key: "k", type: "register", value, contentType: "application/json" }]);
    expect(await (await node.call("GET", "/v1/kv/b/k")).text()).toBe(settings);
  });

  test("JSON that nests as deep as it may comes in again, also from the innermost map", async () => {
    const node = makeNode();
    const deep = "[".repeat(64) + "]".repeat(64);
    await node.call("PUT", "/v1/kv/b/k", { headers: { "content-type": "application/json" }, body: deep });
    const nest = (depth: number): unknown =>
      depth === 0
        ? { op: "assign", value: JSON.parse("[".repeat(30) + "]".repeat(30)) }
        : { op: "update", field: "f", ops: [nest(depth - 1)] };
    await node.json("POST", "/v1/ops/b/m", { ops: [nest(14)] });
    const lines = await exported(node);
    expect(lines.length).toBe(2);
    const other = makeNode(1);
    expect(await importText(other, lines.join("\n"))).toMatchObject({ written: 2, refused: 0 });
    expect(await exported(other)).toEqual(lines);
  });

  test("a full record fits a line of import, whatever it holds", async () => {
    const { rowBytes } = testConfig().limits;
    const limits = { lineBytes: LINE_BYTES_PER_ROW_BYTE * rowBytes, bodyBytes: 2 ** 22 };
    const node = makeNode(0, { limits });
    const worst = "\u0001".repeat(1_000);
    const elements = Array.from({ length: 250 }, (_, i) => `${worst}${i}`);
    await node.json("POST", "/v1/ops/b/s", { ops: [{ op: "add", elements }] });
    const [line = ""] = await exported(node);
    expect(line.length).toBeGreaterThan(5 * rowBytes);
    expect(await importText(makeNode(1, { limits }), line)).toMatchObject({ written: 1, refused: 0 });
  });

  test("any map of JSON values goes out and in again the same", async () => {
    const node = makeNode();
    const other = makeNode(1);
    await fc.assert(
      fc.property(
        fc.dictionary(fc.string({ unit: "grapheme" }), fc.jsonValue({ maxDepth: 3 }), { minKeys: 1, maxKeys: 5 }),
        async (value) => {
          await node.call("DELETE", "/v1/kv/b/m");
          const ops = Object.entries(value).map(([field, inside]) => ({
            op: "update",
            field,
            ops: [{ op: "assign", value: inside }],
          }));
          await node.json("POST", "/v1/ops/b/m", { ops });
          const lines = await exported(node);
          expect((await importText(other, lines.join("\n"))).errors).toEqual([]);
          expect(await exported(other)).toEqual(lines);
          expect(JSON.stringify(await other.json("GET", "/v1/kv/b/m"))).toBe(
            JSON.stringify(await node.json("GET", "/v1/kv/b/m")),
          );
        },
      ),
      { numRuns: 100 },
    );
  });

  test("values side by side go out in siblings and come in side by side", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    us.nowMs += 1_000;
    for (const node of [eu, us]) {
      await node.call("PUT", "/v1/kv/b/k", { headers: { "content-type": "text/plain" }, body: node.replica.node });
      await node.json("POST", "/v1/ops/b/m", {
        ops: [{ op: "update", field: "f", ops: [{ op: "assign", value: node.replica.node }] }],
      });
    }
    exchange(eu, us);
    const lines = await exported(eu);
    expect(JSON.parse(lines[0] ?? "")).toMatchObject({
      key: "k",
      value: "us-1",
      siblings: [{ value: "eu-1", contentType: "text/plain" }],
    });
    expect(JSON.parse(lines[1] ?? "")).toMatchObject({
      key: "m",
      value: { f: "us-1" },
      siblings: [{ path: ["f"], value: "eu-1" }],
    });
    const third = makeNode(0);
    expect(await importText(third, lines.join("\n"))).toEqual({ written: 2, empty: 0, refused: 0, errors: [] });
    for (const key of ["k", "m"]) {
      const values = async (node: Node): Promise<string[]> =>
        (await node.json("GET", `/v1/kv/b/${key}?siblings`)).siblings.map(({ value }: Json) => value).sort();
      expect(await values(third)).toEqual(await values(eu));
    }
    expect((await third.json("GET", "/v1/conflicts/summary")).open).toBe(2);
    // Also the value that shows is the same one, here and after another import over it.
    const records = async (): Promise<Json[]> => (await exported(third)).map((line) => JSON.parse(line));
    const before = lines.map((line) => ({ ...JSON.parse(line), conflict: expect.any(String) }));
    expect(await records()).toEqual(before);
    await importText(third, lines.join("\n"));
    expect(await records()).toEqual(before);
  });

  test("values of several types at one key are neither written over nor mixed", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    us.nowMs += 1_000;
    const field = (value: string): unknown => ({
      ops: [{ op: "update", field: "name", ops: [{ op: "assign", value }] }],
    });
    await eu.json("POST", "/v1/ops/b/k", field("Ana"));
    await us.json("POST", "/v1/ops/b/k", field("Anna"));
    exchange(eu, us);
    const ap = makeNode(0, {
      config: { node: { id: parseNodeId("ap-1"), region: parseRegion("ap"), zone: "", dataDir: "" } },
    });
    ap.nowMs += 2_000;
    await ap.call("PUT", "/v1/kv/b/k", { headers: { "content-type": "text/plain" }, body: "text" });
    exchange(eu, ap);
    const id = (await eu.call("GET", "/v1/kv/b/k")).headers.get("starling-conflict");
    const text = (await exported(eu)).join("\n");
    expect(JSON.parse(text)).toEqual({
      bucket: "b",
      key: "k",
      type: "register",
      value: "text",
      contentType: "text/plain",
      conflict: id,
    });
    expect(await importText(eu, text)).toMatchObject({ written: 0, refused: 1, errors: [{ slug: "wrong-type" }] });
    expect((await eu.call("GET", "/v1/kv/b/k")).headers.get("starling-conflict")).toBe(id);
  });

  test("a counter beyond 2^63 goes out and in again", async () => {
    const node = makeNode();
    const most = String(2n ** 63n - 1n);
    await node.json("POST", "/v1/ops/b/c", {
      ops: [
        { op: "increment", by: most },
        { op: "increment", by: most },
      ],
    });
    await node.json("POST", "/v1/ops/b/d", {
      ops: [
        { op: "decrement", by: most },
        { op: "decrement", by: most },
      ],
    });
    const text = (await exported(node)).join("\n");
    const other = makeNode();
    expect(await importText(other, text)).toMatchObject({ written: 2, refused: 0 });
    expect((await exported(other)).join("\n")).toBe(text);
  });

  test("without a bucket all go out; a prefix narrows", async () => {
    const node = makeNode();
    await importLines(
      node,
      ["a/1", "a/2", "b"].flatMap((key) => [
        { bucket: "x", key, value: 1 },
        { bucket: "y", key, value: 1 },
      ]),
    );
    expect((await exported(node, "")).length).toBe(6);
    expect((await exported(node, "?bucket=y&prefix=a%2F")).map((line) => JSON.parse(line).key)).toEqual(["a/1", "a/2"]);
    expect(await exported(node, "?bucket=none")).toEqual([]);
  });

  test("pages are read as the client takes them, and no longer once it left", async () => {
    const node = makeNode();
    await importLines(
      node,
      Array.from({ length: 1_200 }, (_, i) => ({ bucket: "b", key: `k${i}`, value: i })),
    );
    let scans = 0;
    const scan = node.replica.scan.bind(node.replica);
    node.replica.scan = (range) => {
      scans += 1;
      return scan(range);
    };
    const { body } = await node.call("GET", "/v1/export?bucket=b");
    const reader = body?.getReader();
    expect(scans).toBe(0);
    await reader?.read();
    expect(scans).toBe(1);
    await reader?.cancel();
    expect(scans).toBe(1);
    expect((await exported(node)).length).toBe(1_200);
  });

  test("HEAD reads nothing", async () => {
    const node = makeNode();
    node.replica.scan = () => Promise.reject(new Error("nobody asked"));
    expect((await node.call("HEAD", "/v1/export?bucket=b")).status).toBe(200);
  });
});
