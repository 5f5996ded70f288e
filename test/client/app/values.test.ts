import { expect, test } from "vitest";
import { z } from "zod";
import { narrowings } from "../../../src/cli/apply/narrowings.ts";
import { defineApp, map, setOf } from "../../../src/client/app/index.ts";
import { refuse } from "../../../src/client/codec.ts";
import { StarlingError } from "../../../src/client/errors.ts";
import { toJson } from "../../../src/client/json.ts";
import type { Op } from "../../../src/client/op.ts";
import { type Check, compileSchema } from "../../../src/db/schemas/compile.ts";
import { parseExact } from "../../../src/db/schemas/exact-values.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { forEachSeed, nameSeeds, seedsFor } from "../../seed.ts";
import { MARKER, sampleOf } from "./random-schemas.ts";

// What the client stores of a declared value, and whether a node accepts that.

interface Declared {
  /** The derived schema of the field. */
  readonly derived: object;
  /** The JSON that the client sends, or its refusal. */
  sent(value: unknown): string | StarlingError;
  violation(json: string): ReturnType<Check>;
}

function declared(schema: z.ZodType): Declared {
  const app = defineApp({ buckets: { app: { records: { "a/": map({ v: schema }) } } } });
  const record = app.configuration().buckets?.app?.schemas?.["a/"] as { properties: { v: object } };
  const check = compileSchema(JSON.stringify(record));
  return {
    derived: record.properties.v,
    sent(value) {
      try {
        const edit = { op: "update", field: "v", ops: [{ op: "assign", value }] };
        const [update] = app.buckets.app.codec.encodeOps("a/1", [edit], refuse);
        return toJson({ v: (update?.ops as Op[] | undefined)?.[0]?.value });
      } catch (error) {
        if (error instanceof StarlingError) return error;
        throw error;
      }
    },
    violation: (json) => check(parseExact(json)),
  };
}

const markersIn = (json = ""): number => json.split(MARKER).length - 1;
/** The client may refuse what Zod accepts only for these reasons. */
const UNKEPT = /would be lost|would remove|would replace|can't keep|is undefined/;

const seeds = seedsFor("declared values", { gate: 150, all: 1_500 });

test(`the client stores each value whole or refuses it, and a node accepts what it stores (${nameSeeds(seeds)})`, () =>
  forEachSeed(seeds, (seed) => {
    const { text, schema, value } = sampleOf(seededRng(seed), seed % 4);
    const { sent, violation } = declared(schema);
    for (const given of Array.from({ length: 20 }, value)) {
      const [json, label] = [sent(given), `${text} with ${JSON.stringify(given)?.slice(0, 300)}`];
      if (typeof json === "string") {
        expect(violation(json), label).toBeNull();
        expect(markersIn(json), label).toBe(markersIn(JSON.stringify(given)));
      } else if (!text.includes(".catch(") && !UNKEPT.test(json.message))
        expect(schema.safeParse(given).success, label).toBe(false);
    }
  }));

test(`apply accepts a derived schema in place of Zod's own, which 0.2.0 has applied (${nameSeeds(seeds)})`, () =>
  forEachSeed(seeds, (seed) => {
    const { text, schema } = sampleOf(seededRng(seed), seed % 4);
    const app = defineApp({ buckets: { app: { records: { "a/": schema } } } });
    expect(narrowings(z.toJSONSchema(schema), app.configuration().buckets?.app?.schemas?.["a/"]), text).toEqual([]);
  }));

const item = z.object({ item: z.string().trim() });
const itemOfJson = z.codec(z.string(), item, { decode: (text) => JSON.parse(text), encode: String });

test.each<[z.ZodType, unknown, unknown?]>([
  [z.url(), "https://example.org/wiki/Köln?tags[]=a|b c"],
  [z.iso.duration(), "PT1.5S"],
  [z.number().multipleOf(0.01), 0.1 + 0.2],
  [z.ipv6(), "::ffff:1.2.3.4"],
  [z.email({ pattern: z.regexes.unicodeEmail }), "jörg@example.com"],
  [z.email({ pattern: z.regexes.html5Email }), "a@localhost"],
  [z.string().min(1).trim(), " ", ""],
  [z.string().regex(/^[\u0020-\uFFFF]+$/), "😀"],
  [z.record(z.enum(["a", "b"]), z.number().optional()), { a: 1 }],
  [item.describe("A line").and(z.object({ count: z.int() })), { item: " a", count: 1 }, { item: "a", count: 1 }],
  [z.array(item).readonly(), [{ item: " a", note: { n: 1 } }], [{ item: "a", note: { n: 1 } }]],
  [z.record(z.string().trim(), item), { " a": { item: "a", note: 1 } }, { a: { item: "a", note: 1 } }],
  [itemOfJson, '{"item":"a","note":1}', { item: "a", note: 1 }],
])("the client and a node accept a value at which Zod's own schema differs (%#)", (schema, given, stored = given) => {
  const { sent, violation } = declared(schema);
  const json = JSON.stringify({ v: stored });
  expect([sent(given), violation(json)]).toEqual([json, null]);
});

test.each<[z.ZodType, unknown]>([
  [z.email(), "nobody"],
  [z.uuid(), "1"],
  [z.iso.datetime(), "2023-02-29T00:00:00Z"],
  [z.iso.duration(), "1s"],
  [z.ipv6(), "1.2.3.4"],
  [z.url().max(20), "https://example.org/long"],
  [z.string().trim().min(1), ""],
  [z.string().max(2).trim(), "abc"],
  [z.string().regex(/^[^@]+@\S+$/), "😀"],
  [z.string().regex(/^.{2}$/), "abc"],
  [z.string().regex(/^.{2}$/u), "😀"],
  [z.int().multipleOf(5), 7],
  [z.number().multipleOf(0.01).min(0), -1],
  [item, {}],
  [item, { item: 1 }],
  [item.strict(), { item: "a", note: "b" }],
  [item.describe("A line").and(z.object({ count: z.int() })), { item: "a" }],
  [z.tuple([item, z.int()]), [{ item: "a" }, "b"]],
  [z.record(z.enum(["a", "b"]), z.int()), { a: 1 }],
  [z.record(z.uuid(), z.int()), { a: 1 }],
  [z.looseRecord(z.string().regex(/^a/), z.int()), { a: "b" }],
  [z.xor([z.int(), z.string()]), true],
])("a node refuses an invalid value that bypasses the client (%#)", (schema, v) => {
  expect(declared(schema).violation(JSON.stringify({ v }))).not.toBeNull();
});

test.each<[z.ZodType, unknown, string]>([
  [z.array(z.enum(["a"])).catch([]), ["a", "b"], "field v.1 of a/1 is invalid"],
  [z.coerce.string(), { a: 1 }, "field v of a/1 is an object or an array"],
  [item.pipe(item.strict()), { item: "a", note: 1 }, "field v of a/1 has an undeclared member"],
  [z.record(z.string().trim(), z.int()), { a: 1, "a ": 2 }, "would replace the other member named a"],
  [z.record(z.string(), z.int()), JSON.parse('{"__proto__":1}'), "field v.__proto__ of a/1 has a name"],
  [
    z.array(item).overwrite((lines) => lines.toReversed()),
    [{ item: "a", note: 1 }, { item: "b" }],
    "field v.0.note of a/1 is not declared",
  ],
])("the client refuses a value of which it can't keep a part (%#)", (schema, given, message) => {
  expect(declared(schema).sent(given)).toMatchObject({
    slug: "invalid-record",
    message: expect.stringContaining(message),
  });
});

test("the removal of an invalid element doesn't remove the fallback of its schema", () => {
  const app = defineApp({ buckets: { app: { records: { "a/": setOf(z.enum(["a"]).catch("a")) } } } });
  const ops = [{ op: "remove", elements: ["b"] }];
  expect(app.buckets.app.codec.encodeOps("a/1", ops, refuse)).toEqual(ops);
});

test("a derived schema keeps the name of a format, and the annotations", () => {
  expect(declared(z.url().describe("Home page").optional()).derived).toMatchObject({
    "x-starling-format": "uri",
    description: "Home page",
  });
});
