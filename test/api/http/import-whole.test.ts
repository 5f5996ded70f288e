import { describe, expect, test } from "vitest";
import { writeRecords } from "../../../src/db/ranges/import-record.ts";
import type { ClientWrite, ReplicaApi, WriteResult } from "../../../src/replica/api.ts";
import { exchange, exported, importLines, importText, makeNode, type Node } from "./harness.ts";

/** `Starling-Context` of what is there. */
async function contextOf(node: Node, key: string): Promise<string> {
  return (await node.call("GET", `/v1/kv/b/${key}`)).headers.get("starling-context") ?? "";
}

/** Writes values that stand side by side at one node. */
async function writeBeside(node: Node, key: string, values: readonly string[]): Promise<void> {
  const headers = { "content-type": "text/plain", "starling-context": await contextOf(node, key) };
  for (const body of values) await node.call("PUT", `/v1/kv/b/${key}`, { headers, body });
}

describe("a record is imported whole or not at all", () => {
  test("only a type of ours makes a field typed: any other object is a value", async () => {
    const node = makeNode();
    const home = { type: "home", value: "Rome" };
    const value = {
      home,
      toString: { type: "toString", value: 1 },
      count: { type: "counter", value: 1 },
      inside: { type: "map", value: { home, work: { type: "work", value: "Bari", contentType: "text/plain" } } },
      plain: { type: "map", value: { home }, zoom: 3 },
    };
    expect(await importLines(node, [{ bucket: "b", key: "m", type: "map", value }])).toMatchObject({ written: 1 });
    const { inside, count, ...others } = value;
    expect(await node.json("GET", "/v1/kv/b/m")).toEqual({ ...others, count: count.value, inside: inside.value });
    const lines = await exported(node);
    const other = makeNode(1);
    await importText(other, lines.join("\n"));
    expect(await exported(other)).toEqual(lines);
  });

  test("what leaves no record is counted as empty", async () => {
    const node = makeNode();
    const answer = await importLines(node, [
      { bucket: "b", key: "s", type: "set", value: [] },
      { bucket: "b", key: "m", type: "map", value: {} },
      { bucket: "b", key: "f", type: "flag", value: false },
      { bucket: "b", key: "k", value: "" },
    ]);
    expect(answer).toEqual({ written: 1, empty: 3, refused: 0, errors: [] });
  });

  test("more values side by side than the node takes change nothing; a node that takes them shows the same one", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    us.nowMs += 1_000;
    await writeBeside(eu, "k", ["a", "b", "c"]);
    await writeBeside(us, "k", ["x", "y", "z"]);
    exchange(eu, us);
    const text = (await exported(eu)).join("\n");
    const few = makeNode(0);
    await few.call("PUT", "/v1/kv/b/k", { body: "precious" });
    const answer = await importText(few, text);
    expect(answer).toMatchObject({ written: 0, refused: 1, errors: [{ line: 1, slug: "record-too-large" }] });
    expect(answer.errors[0].detail).toContain('"b/k" has 6 concurrent values; the limit is 4 (limits.siblings)');
    expect(await (await few.call("GET", "/v1/kv/b/k")).text()).toBe("precious");
    const many = makeNode(0, { limits: { siblings: 6 } });
    expect(await importText(many, text)).toMatchObject({ written: 1, refused: 0 });
    const record = JSON.parse(text);
    expect((await exported(many)).map((line) => JSON.parse(line))).toEqual([
      { ...record, conflict: expect.any(String) },
    ]);
  });

  test("values side by side that are larger together than a record may be change nothing", async () => {
    const node = makeNode(0, { limits: { rowBytes: 10_000 } });
    const value = (letter: string): string => letter.repeat(4_000);
    const line = { bucket: "b", key: "k", value: value("a"), siblings: [{ value: value("b") }, { value: value("c") }] };
    expect(await importLines(node, [line])).toMatchObject({ refused: 1, errors: [{ slug: "record-too-large" }] });
    expect(node.replica.log).toEqual([]);
  });

  test("a value that the node refuses takes with it what it stands beside", async () => {
    const node = makeNode(0, { limits: { valueBytes: 100 } });
    const line = { bucket: "b", key: "k", value: "small", siblings: [{ value: "x".repeat(200) }] };
    const good = { bucket: "b", key: "l", value: "one", siblings: [{ value: "two" }] };
    expect(await importLines(node, [line, good])).toMatchObject({
      written: 1,
      errors: [{ line: 1, slug: "value-too-large" }],
    });
    expect((await exported(node)).map((exportedLine) => JSON.parse(exportedLine).key)).toEqual(["l"]);
  });

  test("a map with more fields than a request may name comes in whole", async () => {
    const node = makeNode(0, { limits: { opsPerRequest: 100 } });
    const value = Object.fromEntries(Array.from({ length: 350 }, (_, i) => [`f${i}`, { type: "counter", value: i }]));
    expect(await importLines(node, [{ bucket: "b", key: "m", type: "map", value }])).toMatchObject({ written: 1 });
    const expected = Object.fromEntries(Object.entries(value).map(([field, { value: count }]) => [field, count]));
    expect(await node.json("GET", "/v1/kv/b/m")).toEqual(expected);
  });
});

test("of a record that another node took under the same name, this one writes what has not come here yet", async () => {
  const guard = (): never => {
    throw new Error("the rest of this record was refused");
  };
  const writes = ["first", "rest"].map((reason): ClientWrite => {
    return { bucket: "b", key: "k", ops: [], seen: "blind", author: "ada", reason, guard };
  });
  const written: string[] = [];
  const writeAll = async (requests: readonly ClientWrite[]): Promise<(WriteResult | Error)[]> =>
    requests.map((one) => {
      const isRepeated = one.reason === "first";
      try {
        if (!isRepeated) one.guard?.(undefined as never);
        written.push(one.reason ?? "");
        return { isRepeated } as WriteResult;
      } catch (error) {
        return error as Error;
      }
    });
  expect(await writeRecords({ writeAll } as Partial<ReplicaApi> as ReplicaApi, [writes])).toEqual([
    { isRepeated: false },
  ]);
  expect(written.slice(-1)).toEqual(["rest"]);
});
