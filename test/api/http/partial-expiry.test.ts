import { expect, test } from "vitest";
import type { Json } from "./harness.ts";
import { type RealNode, realNode } from "./real-node.ts";

// Records whose values expire at different times, through an export and an import.

const HOUR_MS = 3_600_000;
const set = (field: string, value: unknown): Json => ({ op: "update", field, ops: [{ op: "assign", value }] });
const count = (field: string): Json => ({ op: "update", field, ops: [{ op: "increment", by: 2 }] });
const add = (...elements: string[]): Json => ({ op: "add", elements });

const WITHOUT_HOME = { shards: 0, holds: false };

/** Each write creates the record in a replica of its own, so its values keep their own expiry time. */
async function nodeWith(writes: readonly (readonly [ttl: string, ...ops: Json[]])[]): Promise<RealNode> {
  const node = await realNode({}, WITHOUT_HOME);
  for (const [at, [ttl, ...ops]] of writes.entries()) {
    const writer = await realNode({}, WITHOUT_HOME);
    // The time of a node's first write is part of its actor, and these actors must differ.
    writer.advance(at);
    const request = { body: JSON.stringify({ ops }), headers: { "content-type": "application/json" } };
    expect((await writer.call("POST", `/v1/ops/old/a?ttl=${ttl}`, request)).status).toBe(200);
    const log = await writer.store.readLog(0, 10, 2 ** 20);
    await node.replica.receive(log.map(({ body }) => body));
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
] as const)("an import keeps the expiry times of %s, and restores nothing that has expired", async (_, writes) => {
  const [source, target] = [await nodeWith(writes), await realNode()];
  const line = await lineOf(source, "old");
  expect(line).toHaveProperty("until");
  for (let hour = 0; hour <= 3; hour++) {
    for (const bucket of hour === 0 ? ["early", "early", "late"] : ["late"])
      expect(await imported(target, bucket, line)).toMatchObject({ refused: 0 });
    const now = await lineOf(source, "old");
    expect([hour, await lineOf(target, "early"), await lineOf(target, "late")]).toEqual([hour, now, now]);
    for (const node of [source, target]) node.advance(HOUR_MS + 1_000);
  }
});

const [JANUARY, FEBRUARY] = ["2030-01-01T00:00:00.000Z", "2030-02-01T00:00:00.000Z"];

test.each([
  { type: "counter", value: 5, until: JANUARY, rest: { type: "counter", value: 2 } },
  { type: "set", value: [1, 2], expires: FEBRUARY, until: JANUARY, rest: { type: "set", value: [1] } },
])("the line %j is exported as it was imported", async (line) => {
  const node = await realNode();
  expect(await imported(node, "new", { key: "a", ...line })).toMatchObject({ written: 1 });
  expect(await lineOf(node, "new")).toEqual({ key: "a", ...line });
});

const bounded = (value: number): Json => ({ type: "counter", value, min: 0 });

test.each([
  [{ ...bounded(5), until: JANUARY, rest: bounded(2) }, "bad-ttl"],
  [{ value: 1, until: "2999-01-01T00:00:00Z" }, "bad-record"],
  [{ value: 1, rest: { value: 2 } }, "bad-record"],
  [{ value: 1, until: "soon", rest: { value: 2 } }, "bad-expires"],
])("the line %j is refused with %s", async (line, slug) => {
  const node = await realNode();
  expect(await imported(node, "new", { key: "a", ...line })).toMatchObject({ written: 0, errors: [{ slug }] });
  expect(await lineOf(node, "new")).toBeNull();
});
