import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { Unavailable } from "../../../src/replica/api.ts";
import { exchange, importLines, importText, type Json, makeNode, slugOf, until } from "./harness.ts";
import { realNode } from "./real-node.ts";

const ndjson = { "content-type": "application/x-ndjson" };

describe("import", () => {
  test("a line of one type is never written over a record of another", async () => {
    const node = makeNode();
    for (const key of ["a", "b", "c"]) await node.call("PUT", `/v1/kv/b/${key}`, { body: "precious" });
    const answer = await importLines(node, [
      { bucket: "b", key: "a", type: "map", value: { q: 1 } },
      { bucket: "b", key: "b", type: "map", value: {} },
      { bucket: "b", key: "c", type: "set", value: ["x"] },
      { bucket: "b", key: "d", type: "map", value: { q: 1 } },
      { bucket: "b", key: "d", type: "map", value: { r: 2 } },
    ]);
    expect(answer.errors.map(({ line, slug }: Json) => [line, slug])).toEqual([
      [1, "wrong-type"],
      [2, "wrong-type"],
      [3, "wrong-type"],
    ]);
    for (const key of ["a", "b", "c"])
      expect(await (await node.call("GET", `/v1/kv/b/${key}`)).text()).toBe("precious");
    expect(await node.json("GET", "/v1/kv/b/d")).toEqual({ r: 2 });
  });

  test("what stands beside a value is written only where that was taken", async () => {
    const node = makeNode();
    await node.json("POST", "/v1/ops/b/c", { ops: [{ op: "increment" }] });
    const line = { bucket: "b", key: "c", value: "one", siblings: [{ value: "two" }] };
    const answer = await importLines(node, [line, { ...line, key: "d" }]);
    expect(answer).toMatchObject({ written: 1, refused: 1, errors: [{ line: 1, slug: "wrong-type" }] });
    const record = await node.call("GET", "/v1/kv/b/c");
    expect([await record.text(), record.headers.get("starling-conflict")]).toEqual(["1", null]);
    expect((await node.json("GET", "/v1/kv/b/d?view=record")).siblings).toHaveLength(2);
  });

  test("nothing of a line is written beside values of several types, which it may not settle", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    await eu.json("POST", "/v1/ops/b/k", { ops: [{ op: "increment" }] });
    await us.call("PUT", "/v1/kv/b/k", { body: "text" });
    exchange(eu, us);
    const conflict = async (): Promise<string | null> =>
      (await eu.call("GET", "/v1/kv/b/k")).headers.get("starling-conflict");
    const before = await conflict();
    const answer = await importLines(eu, [{ bucket: "b", key: "k", value: "one", siblings: [{ value: "two" }] }]);
    expect(answer).toMatchObject({ written: 0, refused: 1, errors: [{ line: 1, slug: "wrong-type" }] });
    expect([before, await conflict()]).toEqual([expect.any(String), before]);
  });

  test("a number that would lose digits is refused; text and an export's own numbers are not", async () => {
    const node = makeNode();
    const lines = [
      "12345678901234567890",
      '"12345678901234567890 \\" 1e999"',
      "12345678901234567000",
      "0.12345678901234567890",
      // Near enough for JavaScript, which would write 1895131128281567200.
      "1895131128281567232",
    ];
    const answer = await importText(
      node,
      lines.map((value, i) => `{"bucket":"b","key":"${i}","value":${value}}`).join("\n"),
    );
    expect(answer).toMatchObject({
      written: 3,
      refused: 2,
      errors: [1, 5].map((line) => ({ line, slug: "lossy-number" })),
    });
  });

  test("a line of each type becomes a record of that type", async () => {
    const node = makeNode();
    const answer = await importLines(node, [
      { bucket: "b", key: "register", value: { any: ["json", null] } },
      { bucket: "b", key: "text", value: "hello", contentType: "text/plain" },
      { bucket: "b", key: "bytes", value: { $b64: "AP8=", contentType: "image/png" } },
      { bucket: "b", key: "counter", type: "counter", value: -5 },
      { bucket: "b", key: "big", type: "counter", value: "123456789012345678" },
      { bucket: "b", key: "flag", type: "flag", value: true },
      { bucket: "b", key: "set", type: "set", value: ["a", 1, false, { $b64: "AA==" }] },
      {
        bucket: "b",
        key: "map",
        type: "map",
        value: {
          name: "Zürich",
          n: { type: "counter", value: 3 },
          in: { type: "map", value: { tags: { type: "set", value: ["x"] } } },
          o: { type: "a", value: 1, more: 2 },
        },
      },
    ]);
    expect(answer).toEqual({ written: 8, empty: 0, refused: 0, errors: [] });
    const { items } = await node.json("GET", "/v1/kv/b?values");
    expect(Object.fromEntries(items.map(({ key, type, value }: Json) => [key, [type, value]]))).toEqual({
      big: ["counter", "123456789012345678"],
      bytes: ["register", { $b64: "AP8=", contentType: "image/png" }],
      counter: ["counter", -5],
      flag: ["flag", true],
      map: ["map", { in: { tags: ["x"] }, n: 3, name: "Zürich", o: { type: "a", value: 1, more: 2 } }],
      register: ["register", { any: ["json", null] }],
      set: ["set", ["a", 1, false, { $b64: "AA==" }]],
      text: ["register", "hello"],
    });
  });

  test("a refused line is named with its reason, and the rest goes on", async () => {
    const node = makeNode();
    await node.call("PUT", "/v1/kv/b/text", { body: "x" });
    const lines = [
      '{"bucket":"b","key":"ok","value":1}',
      "not json",
      "",
      '{"bucket":"b","key":"no-value"}',
      '{"bucket":"B!","key":"k","value":1}',
      '{"bucket":"b","key":"k","type":"graph","value":1}',
      '{"bucket":"b","key":"k","value":1,"age":1}',
      '{"bucket":"b","key":"text","type":"counter","value":1}',
      '{"bucket":"b","key":"c","type":"counter","value":1.5}',
      '{"bucket":"b","key":"s","type":"set","value":[null]}',
      '{"bucket":"b","key":"f","type":"flag","value":"yes"}',
      '{"bucket":"b","key":"m","type":"map","value":[]}',
      '{"bucket":"b","key":"","value":1}',
      '"just text"',
      `{"bucket":"b","key":"deep","value":${"[".repeat(70)}${"]".repeat(70)}}`,
      '{"bucket":"b","key":"last","value":2}',
    ];
    const { written, refused, errors } = await importText(node, lines.join("\r\n"));
    expect([written, refused]).toEqual([2, 13]);
    expect(errors.map(({ line, slug }: Json) => [line, slug])).toEqual([
      [2, "bad-json"],
      [4, "bad-record"],
      [5, "bad-bucket"],
      [6, "unknown-type"],
      [7, "bad-record"],
      [8, "wrong-type"],
      [9, "bad-integer"],
      [10, "bad-element"],
      [11, "bad-record"],
      [12, "bad-record"],
      [13, "bad-key"],
      [14, "bad-record"],
      [15, "too-deep"],
    ]);
    expect(errors.every(({ detail }: Json) => detail.length > 0)).toBe(true);
  });

  test("of many refused lines the first hundred are named and all are counted", async () => {
    const { written, refused, errors } = await importText(makeNode(), "x\n".repeat(1_000));
    expect([written, refused, errors.length, errors[99].line]).toEqual([0, 1_000, 100, 100]);
  });

  test("the same lines twice give the same values, counters too", async () => {
    const node = makeNode();
    const lines = [
      { bucket: "b", key: "c", type: "counter", value: 5 },
      { bucket: "b", key: "m", type: "map", value: { a: 1 } },
      { bucket: "b", key: "s", type: "set", value: ["x"] },
    ];
    await importLines(node, [
      ...lines,
      { bucket: "b", key: "m", type: "map", value: { gone: 1 } },
      { bucket: "b", key: "s", type: "set", value: ["gone"] },
    ]);
    await importLines(node, lines);
    const { items } = await node.json("GET", "/v1/kv/b?values");
    expect(items.map(({ value }: Json) => value)).toEqual([5, { a: 1 }, ["x"]]);
  });

  test("an import of counters keeps what others counted meanwhile", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    await importLines(eu, [{ bucket: "b", key: "c", type: "counter", value: 5 }]);
    exchange(eu, us);
    await us.json("POST", "/v1/ops/b/c", { ops: [{ op: "increment", by: 100 }] });
    await importLines(eu, [{ bucket: "b", key: "c", type: "counter", value: 7 }]);
    exchange(eu, us);
    expect(await eu.json("GET", "/v1/kv/b/c")).toBe(107);
  });

  test("lines share commits, but a slow disk is not sent everything at once", async () => {
    const node = makeNode();
    const lines = Array.from({ length: 2_000 }, (_, i) => ({ bucket: "b", key: `k${i}`, value: i }));
    expect((await importLines(node, lines)).written).toBe(2_000);
    expect(node.replica.largestBatch).toBeGreaterThan(100);
    expect(node.replica.largestBatch).toBeLessThanOrEqual(256);
  });

  test("pieces cut anywhere, even inside a character, are the same lines", async () => {
    const text =
      '{"bucket":"b","key":"é","value":"ü"}\n\n{"bucket":"b","key":"z","value":2}\r\n{"bucket":"b","key":"last","value":3}';
    const bytes = new TextEncoder().encode(text);
    await fc.assert(
      fc.property(fc.array(fc.nat(bytes.length), { maxLength: 12 }), async (cuts) => {
        const node = makeNode();
        const ends = [...cuts.sort((a, b) => a - b), bytes.length];
        const body = new ReadableStream<Uint8Array>({
          start(controller) {
            let from = 0;
            for (const end of ends) {
              controller.enqueue(bytes.slice(from, end));
              from = end;
            }
            controller.close();
          },
        });
        const response = await node.call("POST", "/v1/import", {
          headers: ndjson,
          body,
          duplex: "half",
        } as RequestInit);
        expect(await response.json()).toEqual({ written: 3, empty: 0, refused: 0, errors: [] });
        expect(await node.json("GET", "/v1/kv/b/é")).toBe("ü");
      }),
      { numRuns: 50 },
    );
  });

  test("memory stays flat: no more is read than the batches in flight hold", async () => {
    const node = makeNode();
    let released: () => void = () => {};
    const gate = new Promise<void>((resolve) => {
      released = resolve;
    });
    const { replica } = node;
    const writeAll = replica.writeAll.bind(replica);
    replica.writeAll = async (requests) => {
      await gate;
      return writeAll(requests);
    };
    let sent = 0;
    // A key each: batches that share one wait for each other.
    const line = (): Uint8Array => new TextEncoder().encode(`{"bucket":"b","key":"k${sent}","value":1}\n`);
    const body = new ReadableStream<Uint8Array>(
      {
        pull(controller) {
          sent += 1;
          if (sent > 5_000) controller.close();
          else controller.enqueue(line());
        },
      },
      { highWaterMark: 0 },
    );
    const importing = node.call("POST", "/v1/import", { headers: ndjson, body, duplex: "half" } as RequestInit);
    let before = -1;
    await until(() => {
      // The reader stands still as soon as it holds what it may.
      const isStill = sent === before;
      before = sent;
      return isStill && sent > 600;
    });
    for (let turns = 0; turns < 1_000; turns++) await Promise.resolve();
    expect(sent).toBeLessThanOrEqual(3 * 256 + 2);
    released();
    expect(((await (await importing).json()) as Json).written).toBe(5_000);
  });

  test("a node that can't write just now is tried again", async () => {
    const node = makeNode();
    node.replica.refusal = new Unavailable("overloaded", "too many writes wait");
    const importing = importLines(node, [{ bucket: "b", key: "k", value: 1 }]);
    await until(() => node.timers === 1);
    node.advance(100);
    await until(() => node.timers === 1);
    node.replica.refusal = null;
    node.advance(200);
    expect(await importing).toEqual({ written: 1, empty: 0, refused: 0, errors: [] });
  });

  test("of several lines with one key the last one stands, also where an earlier one is tried again", async () => {
    const node = makeNode();
    const writeAll = node.replica.writeAll.bind(node.replica);
    let calls = 0;
    node.replica.writeAll = (requests) => {
      calls += 1;
      return calls === 1 ? Promise.reject(new Unavailable("overloaded", "too many writes wait")) : writeAll(requests);
    };
    const importing = importLines(
      node,
      Array.from({ length: 512 }, (_, i) => ({ bucket: "b", key: `k${i % 256}`, value: i < 256 ? "old" : "new" })),
    );
    await until(() => node.timers === 1);
    // The second batch has time to be written first.
    for (let turns = 0; turns < 10_000; turns++) await Promise.resolve();
    node.advance(100);
    expect(await importing).toMatchObject({ written: 512 });
    expect(await node.json("GET", "/v1/kv/b/k7")).toBe("new");
  });

  test("one that can't for long stops the import with 503, which tells what went in before", async () => {
    const node = makeNode();
    node.replica.refusal = new Unavailable("storage-failed", "this node stopped writing");
    const importing = node.call("POST", "/v1/import", { headers: ndjson, body: '{"bucket":"b","key":"k","value":1}' });
    for (let attempt = 1; attempt <= 7; attempt++) {
      await until(() => node.timers === 1);
      node.advance(10_000);
    }
    const response = await importing;
    expect(node.replica.attempts).toBe(8);
    expect([response.status, response.headers.get("retry-after")]).toEqual([503, "1"]);
    expect(await response.clone().json()).toMatchObject({ written: 0 });
    expect(await slugOf(response)).toBe("import-stopped");
  });
});

test("with an Idempotency-Key each line counts once, by its number in a file that comes in parts", async () => {
  const node = await realNode();
  const send = async (lines: readonly Json[], path = "/v1/import"): Promise<Json> => {
    const body = lines.map((line) => JSON.stringify(line)).join("\n");
    const headers = { ...ndjson, "idempotency-key": "nightly" };
    return (await node.call("POST", path, { headers, body })).json();
  };
  const lines = [
    { bucket: "b", key: "n", type: "counter", value: 7 },
    { bucket: "b", key: "s", value: "one", siblings: [{ value: "two" }] },
    { bucket: "b", key: "n", type: "counter", value: 8 },
  ];
  expect(await send(lines)).toMatchObject({ written: 3 });
  await node.json("POST", "/v1/ops/b/n", { ops: [{ op: "decrement" }] });
  for (const path of ["/v1/import", "/v1/import?firstLine=1"])
    expect(await send(lines, path)).toMatchObject({ written: 3 });
  expect(await send(lines.slice(2), "/v1/import?firstLine=3")).toMatchObject({ written: 1 });
  expect(await node.json("GET", "/v1/kv/b/n")).toBe(7);
  expect((await node.json("GET", "/v1/kv/b/s?view=record")).siblings).toHaveLength(2);
  // Another line of that number.
  const other = await send(lines.slice(0, 1), "/v1/import?firstLine=3");
  expect(other).toMatchObject({ written: 0, refused: 1, errors: [{ line: 3, slug: "other-body" }] });
});
