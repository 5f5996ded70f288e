import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { loadAjv } from "../../../src/db/schemas/ajv.ts";
import type { LiveEvent, QueriesApi } from "../../../src/db/sql/api.ts";
import { InputError } from "../../../src/kernel/assert.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { batchMark } from "../../db/batch-marks.ts";
import { assign, feedOf, field, increment } from "../../db/exact/kit.ts";
import { SimCluster } from "../../sim/cluster.ts";
import { ROOT, readTree } from "../../tidy/tree.ts";
import { exchange, type Json, makeNode, type Node } from "./harness.ts";

// What a client that was generated from /openapi.json relies on. Real responses are validated against the document as JSON Schema.

let document: Json;
const Ajv = loadAjv().classes["2020-12"];
const ajv = new Ajv({ strict: false, validateFormats: false, validateSchema: false, code: { optimize: false } });

beforeAll(async () => {
  document = await makeNode().json("GET", "/openapi.json");
  const { components } = document;
  ajv.addSchema({ components }, "published");
  // The published schemas leave room for later releases. This release must send only what they name.
  const closed = JSON.stringify({ components }, (_, schema: Json) => {
    if (schema?.anyOf?.[0]?.$ref?.endsWith("/ErrorType")) return schema.anyOf[0];
    return schema?.type === "object" && schema.properties ? { additionalProperties: false, ...schema } : schema;
  });
  ajv.addSchema(JSON.parse(closed), "closed");
});

/** The values that don't fit the schema. */
function misfits({ $ref }: Json, values: readonly unknown[], version = "closed"): unknown[] {
  const validate = ajv.getSchema(version + $ref);
  return values.filter((value) => !validate?.(value));
}

const named = (name: string): Json => ({ $ref: `#/components/schemas/${name}` });
const schemaAt = ({ $ref }: Json): Json => document.components.schemas[$ref.split("/").at(-1)];
const formsOf = (schema: Json): string[] => Object.keys(schemaAt(schema).discriminator.mapping).sort();
const distinct = (values: readonly string[]): string[] => [...new Set(values)].sort();

/** Parses server-sent events, and their data as JSON. */
function eventsIn(text: string): Json[] {
  const blocks = text.split("\n\n").map((block) => [...block.matchAll(/^(\w+): (.*)$/gm)]);
  return blocks
    .filter((fields) => fields.length > 0)
    .map((fields) =>
      Object.fromEntries(fields.map(([, name, value = ""]) => [name, name === "data" ? JSON.parse(value) : value])),
    );
}

describe("the change feed", () => {
  const streamOf = (type: string): Json => document.paths["/v1/changes"].get.responses[200].content[type].schema;
  const edit = { action: "ops", bucket: "b", key: "n", ops: [increment(1)] };

  /** Streams of a node whose disk is then restored from an earlier image: for a plain reader and for a device, in both formats. */
  async function streamsOf(batch: object): Promise<{ lines: Json[]; events: Json[] }> {
    const c = new SimCluster({ seed: 7, nodes: [{ name: "eu", region: "eu" }] });
    const [lines, events]: [Json[], Json[]] = [[], []];
    const send = async (request: string, body?: unknown): Promise<void> => {
      const { status, text } = await clientAt(c, "eu")(request, body);
      expect(status, text).toBeLessThan(300);
    };
    const follow = async (query: string): Promise<string> => {
      lines.push(...(await feedOf(c, "eu", query)));
      const { body } = await c.request("eu", { method: "GET", path: `/v1/changes?${query}`, headers: {} });
      let text = "";
      for await (const bytes of body ?? []) {
        text += Buffer.from(bytes).toString();
        if (text.includes("event: token\ndata: {}")) break;
      }
      events.push(...eventsIn(text));
      return `${query.replace(/&since.*/, "")}&since=${lines.at(-1).token}`;
    };
    await c.kernel.run(async () => {
      await c.startAll();
      await c.converged();
      await send("PUT /v1/kv/b/gone", null);
      await send("POST /v1/ops/b/seats", { ops: [{ op: "bound", value: 3, min: 0, max: 9 }] });
      await send("POST /v1/ops/b/map?ttl=1h", { ops: [field("tags", { op: "add", elements: ["a"] })] });
      const image = c.image("eu");
      const reader = await follow("bucket=b");
      await send("DELETE /v1/kv/b/gone");
      await send("POST /v1/batch?atomic", { seen: "", ...batch });
      await c.replica("eu").write(batchMark(c.config("eu"), "b", "phone", "first"));
      await follow(reader);
      const device = await follow("bucket=b&device=phone");
      c.crash("eu");
      if (image) c.restoreImage("eu", image);
      await c.startAll();
      await c.kernel.sleep(15_000);
      await follow(device);
    });
    return { lines, events };
  }

  test("the document has each kind of event that the source sends, and real events of each kind fit it", async () => {
    const items = [{ ...edit, edit: { id: 1_001, n: 1, names: [[]] } }];
    const { lines, events } = await streamsOf({ edits: { device: "phone", marks: {} }, items });
    const source = readTree(join(ROOT, "src/db/changes")).map(({ text }) => text);
    const kinds = distinct([...source.join().matchAll(/\.event\(\s*"(\w+)"/g)].map(([, kind = ""]) => kind));
    for (const [type, member, sent] of [
      ["application/x-ndjson", "kind", lines],
      ["text/event-stream", "event", events],
    ] as const) {
      expect(formsOf(streamOf(type))).toEqual(kinds);
      expect(distinct(sent.map((event) => event[member]))).toEqual(kinds);
      expect(misfits(streamOf(type), sent)).toEqual([]);
    }
  });

  test("a record with siblings fits", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    await eu.json("POST", "/v1/ops/b/k", { ops: [field("a", assign(1)), field("b", increment(1))] });
    await us.json("POST", "/v1/ops/b/k", { ops: [field("a", assign(2)), field("b", assign(2))] });
    exchange(eu, us);
    let text = "";
    for await (const bytes of (await eu.call("GET", "/v1/changes?bucket=b")).body ?? []) {
      text += Buffer.from(bytes).toString();
      if (text.includes("event: record")) break;
    }
    expect(eventsIn(text).at(-1).data.siblings).toHaveLength(2);
    expect(misfits(streamOf("text/event-stream"), eventsIn(text))).toEqual([]);
  });
});

test("the events of a live query fit", async () => {
  const row = { id: "a", values: [1, null] };
  const waiting: (LiveEvent | Error)[] = [
    { kind: "snapshot", columns: [{ name: "total", type: "integer" }], rows: [row] },
    {
      kind: "changes",
      changes: [
        { change: "update", at: 0, ...row },
        { change: "delete", id: "b" },
      ],
    },
    new InputError("no-such-table", "the table was dropped"),
  ];
  const next = async (): Promise<LiveEvent | null> => {
    const event = waiting.shift() ?? null;
    if (event instanceof Error) throw event;
    return event;
  };
  const queries = { subscribe: async () => ({ next, end: () => {} }) } as unknown as QueriesApi;
  const init = { headers: { "content-type": "application/json" }, body: '{"sql":"SELECT 1"}' };
  const response = await makeNode(0, { deps: { queries } }).call("POST", "/v1/query?live", init);
  const events = eventsIn(await response.text());
  const { schema } = document.paths["/v1/query"].post.responses[200].content["text/event-stream"];
  expect(distinct(events.map(({ event }) => event))).toEqual(formsOf(schema));
  expect(misfits(schema, events)).toEqual([]);
});

test.each([
  ["Op", "op", "giveBack", "GiveBackOp"],
  ["Hold", "op", "keep", "KeepHold"],
  ["BatchItem", "action", "put", "PutBatchItem"],
])("each form of %s has a name, which `%s` selects", (union, propertyName, value, name) => {
  const { oneOf, discriminator } = schemaAt(named(union));
  expect(discriminator).toMatchObject({ propertyName, mapping: { [value]: named(name).$ref } });
  expect(oneOf.map((form: Json) => [schemaAt(form).properties[propertyName].enum, form.$ref])).toEqual(
    Object.entries(discriminator.mapping).map(([one, $ref]) => [[one], $ref]),
  );
});

test("a batch, its results and errors fit, and so does an error of a later release", async () => {
  const node: Node = makeNode();
  const keyed = { bucket: "b", key: "k" };
  const items = [
    { action: "put", ...keyed, value: null },
    { action: "ops", ...keyed, ops: [field("n", { op: "decrement" })] },
    { action: "get", ...keyed, key: "none" },
    { action: "delete", ...keyed, key: "none" },
  ];
  const noValue = { items: [{ action: "put", ...keyed }] };
  expect(misfits(named("Batch"), [{ items }, noValue])).toEqual([noValue]);
  const results = await node.json("POST", "/v1/batch", { items });
  expect(results.results[1].problem.type).toBe("wrong-type");
  expect(misfits(named("BatchResults"), [results])).toEqual([]);

  const problem = await node.json("POST", "/v1/ops/b/k", { ops: [{ op: "square" }] });
  const later = { ...problem, type: "of-a-later-release" };
  expect(misfits(named("Problem"), [problem, later])).toEqual([later]);
  expect(misfits(named("Problem"), [problem, later], "published")).toEqual([]);
});
