import { expect, test } from "vitest";
import type { Json } from "./harness.ts";
import { type RealNode, realNode } from "./real-node.ts";

// Records whose values expire at different times, through an export and an import.

const HOUR_MS = 3_600_000;
const set = (field: string, value: unknown): Json => ({ op: "update", field, ops: [{ op: "assign", value }] });
const count = (field: string): Json => ({ op: "update", field, ops: [{ op: "increment", by: 2 }] });
const add = (...elements: string[]): Json => ({ op: "add", elements });

/** Each write has seen none of the others. */
async function nodeWith(writes: readonly (readonly [ttl: string, ...ops: Json[]])[]): Promise<RealNode> {
  const node = await realNode();
  node.replica.owners.featureLevel = 2;
  const headers = {
    "starling-context": (await node.call("GET", "/v1/kv/old/a")).headers.get("starling-context") ?? "",
  };
  for (const [ttl, ...ops] of writes) {
    const body = JSON.stringify({ ops });
    const asked = { body, headers: { ...headers, "content-type": "application/json" } };
    expect((await node.call("POST", `/v1/ops/old/a?ttl=${ttl}`, asked)).status).toBe(200);
    node.advance(1);
  }
  return node;
}

async function lineOf(node: RealNode, bucket: string): Promise<Json> {
  const text = await (await node.call("GET", `/v1/export?bucket=${bucket}`)).text();
  return text ? JSON.parse(text, (name, value) => (/^(bucket|conflict)$/.test(name) ? undefined : value)) : null;
}

async function imported(node: RealNode, bucket: string, line: Json): Promise<Json> {
  const asked = { headers: { "content-type": "application/x-ndjson" }, body: JSON.stringify({ ...line, bucket }) };
  return (await node.call("POST", "/v1/import", asked)).json();
}

const assign = (value: string): Json => ({ op: "assign", value });

test.each([
  [
    "a sibling that shows",
    [
      ["none", assign("stays")],
      ["1h", assign("goes")],
    ],
  ],
  [
    "a hidden sibling",
    [
      ["1h", assign("goes")],
      ["none", assign("stays")],
    ],
  ],
  [
    "siblings in turn",
    [
      ["3h", assign("last")],
      ["1h", assign("first")],
      ["2h", assign("second")],
    ],
  ],
  [
    "elements",
    [
      ["none", add("ada", "cy")],
      ["1h", add("bob", "guest")],
    ],
  ],
  [
    "fields",
    [
      ["1h", set("a", 1), count("b"), set("both", "goes")],
      ["none", set("c", 2), count("d"), set("both", "stays")],
    ],
  ],
] as const)("an import keeps the end of %s, and brings back nothing that has expired", async (_, writes) => {
  const node = await nodeWith(writes);
  const line = await lineOf(node, "old");
  expect(line).toHaveProperty("until");
  for (let hour = 0; hour <= 3; hour++) {
    for (const bucket of hour === 0 ? ["early", "early", "late"] : ["late"])
      expect(await imported(node, bucket, line)).toMatchObject({ refused: 0 });
    const now = await lineOf(node, "old");
    expect([hour, await lineOf(node, "early"), await lineOf(node, "late")]).toEqual([hour, now, now]);
    node.advance(HOUR_MS + 1_000);
  }
});

test.each([
  [{ type: "counter", value: 5, until: "2999-01-01T00:00:00Z", rest: { type: "counter", value: 2 } }, "bad-ttl"],
  [
    {
      type: "set",
      value: [1, 2],
      expires: "2999-02-01T00:00:00Z",
      until: "2999-01-01T00:00:00Z",
      rest: { type: "set", value: [1] },
    },
    "bad-ttl",
  ],
  [{ value: 1, until: "2999-01-01T00:00:00Z" }, "bad-record"],
  [{ value: 1, rest: { value: 2 } }, "bad-record"],
  [{ value: 1, until: "soon", rest: { value: 2 } }, "bad-expires"],
])("the line %j is refused with %s", async (line, slug) => {
  const node = await nodeWith([]);
  expect(await imported(node, "new", { key: "a", ...line })).toMatchObject({ written: 0, errors: [{ slug }] });
  expect(await lineOf(node, "new")).toBeNull();
});
