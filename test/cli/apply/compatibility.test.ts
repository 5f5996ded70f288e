import { describe, expect, test } from "vitest";
import { z } from "zod";
import { breakingChanges } from "../../../src/cli/apply/breaking-changes.ts";
import { itemsOf } from "../../../src/cli/apply/check-configuration.ts";
import { planOf } from "../../../src/cli/apply/plan.ts";
import { parseExact } from "../../../src/cli/framework/exact-json.ts";
import { map, mapOf } from "../../../src/client/app/index.ts";
import type { Shown } from "../../../src/core/conflicts/projection.ts";
import { recordCheckOf } from "../../../src/db/schemas/record-check.ts";
import { subschemasOf } from "../../../src/db/schemas/subschemas.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { nameSeeds, seedsFor } from "../../seed.ts";
import { declaredSchema, derivedFrom, pairOf, plainSchema, valuesFor } from "./schema-pairs.ts";

// Compares the verdict of `starling apply` on a change of a schema with what the nodes' validator does to old values.

function problemsOf(old: unknown, next: unknown): string[] {
  const items = (schema: unknown) => itemsOf({ buckets: { b: { schemas: { "": schema } } } });
  return breakingChanges(planOf(items(next), items(old), true)).map(({ problem }) => problem);
}

/** Tells whether a node accepts the PUT of a JSON text at a new key. */
function acceptedBy(schema: unknown): (json: string) => boolean {
  const check = recordCheckOf(JSON.stringify(schema));
  return (json) => {
    const shown = { type: "register", contentType: "application/json", bytes: Buffer.from(json) } as unknown as Shown;
    return !check?.(shown, () => false);
  };
}

/** The manual's exception: the names of the new schema's fields that some open object of the old schema doesn't
 *  declare. */
function exceptedNames(old: unknown, next: unknown): string[] {
  const partsOf = (schema: unknown) => Array.from(subschemasOf(schema), ([, part]) => part);
  const open = partsOf(old).filter(({ type, additionalProperties = true, propertyNames }) => {
    return type === "object" && !propertyNames && ["true", "{}"].includes(JSON.stringify(additionalProperties));
  });
  const names = partsOf(next).flatMap(({ properties }) => Object.keys(properties ?? {}));
  return names.filter((name) => open.some(({ properties }) => !(name in Object(properties))));
}

const PAIRS_PER_SEED = 250;

function tryPairs(seed: number, generate: Parameters<typeof pairOf>[1]) {
  const values = valuesFor(seededRng(seed), 150).map((value) => JSON.stringify(value));
  const found = { compatible: 0, breaking: 0, validValues: 0, wrong: [] as string[] };
  for (let n = 0; n < PAIRS_PER_SEED; n++) {
    const [old, next] = pairOf(seed * PAIRS_PER_SEED + n, generate);
    if (JSON.stringify(old) === JSON.stringify(next)) continue;
    const verdict = problemsOf(old, next).length > 0 ? "breaking" : "compatible";
    found[verdict]++;
    if (verdict === "breaking") continue;
    const excepted = exceptedNames(old, next);
    const covered = values.filter((json) => !excepted.some((name) => json.includes(`"${name}":`)));
    const valid = covered.filter(acceptedBy(old));
    found.validValues += valid.length;
    const isAccepted = acceptedBy(next);
    const refused = valid.find((json) => !isAccepted(json));
    if (refused) found.wrong.push(`${refused} fits ${JSON.stringify(old)}, but not ${JSON.stringify(next)}`);
  }
  return found;
}

describe.each([
  ["declarations", declaredSchema],
  ["JSON Schemas", plainSchema],
])("of generated %s", (name, generate) => {
  const regression = [1];
  const seeds = seedsFor(`compatible ${name}`, { regression, gate: 1, all: 8 });

  test(`a compatible change refuses no old value (${nameSeeds(seeds)})`, () => {
    for (const seed of seeds) {
      const { wrong, compatible, breaking, validValues } = tryPairs(seed, generate);
      expect(wrong, `seed ${seed}`).toEqual([]);
      if (!regression.includes(seed)) continue;
      expect(Math.min(compatible, breaking)).toBeGreaterThan(PAIRS_PER_SEED / 10);
      expect(validValues).toBeGreaterThan(10 * compatible);
    }
  });
});

const [text, whole] = [{ type: "string" }, { type: "integer" }];
const ofZod = (schema: z.ZodType): unknown => z.toJSONSchema(schema);
const variant = (tag: string, more = {}) => z.looseObject({ tag: z.literal(tag), ...more });
const withDefinition = (schema: object, d: object): object => ({ ...schema, $defs: { d } });
const atMostOneText = { contains: text, maxContains: 1 };
const [ref, anchor] = [{ $ref: "#/$defs/d" }, { $ref: "#leaf" }];

test.each<[string, unknown, unknown, unknown]>([
  [
    "a name of a record gets another type",
    ofZod(z.record(z.string(), z.string())),
    ofZod(z.object({ size: z.int().optional() }).catchall(z.string())),
    { size: "large" },
  ],
  [
    "a name of a record of any values gets a type",
    ofZod(z.record(z.string(), z.unknown())),
    ofZod(z.looseObject({ size: z.int().optional() })),
    { size: "large" },
  ],
  ["a union becomes exclusive", ofZod(z.union([z.int(), z.number()])), ofZod(z.xor([z.int(), z.number()])), 1],
  ["a branch of a oneOf grows into another", { oneOf: [text, whole] }, { oneOf: [text, whole, { minimum: 0 }] }, 1],
  [
    "a required field gets a type",
    { type: "object", required: ["a"] },
    { type: "object", required: ["a"], properties: { a: text } },
    { a: 1 },
  ],
  [
    "a pattern of a closed object is removed",
    { patternProperties: { "^a": text }, additionalProperties: false },
    { additionalProperties: false },
    { a: "x" },
  ],
  ["a tuple's first element is removed", { prefixItems: [whole], items: text }, { items: text }, [1]],
  ["minContains: 0 is removed", { ...atMostOneText, minContains: 0 }, atMostOneText, []],
  ["a definition under not grows", withDefinition({ not: ref }, text), withDefinition({ not: ref }, {}), 1],
  [
    "an anchored definition changes",
    withDefinition(anchor, { $anchor: "leaf", ...text }),
    withDefinition(anchor, { $anchor: "leaf", ...whole }),
    "x",
  ],
  ["a limit beside a union is added", { anyOf: [{ maximum: 5 }] }, { maximum: 1, anyOf: [{ maximum: 5 }] }, 3],
  [
    "a nested map gets a required field",
    { properties: { m: { properties: { a: text } } } },
    { properties: { m: { properties: { a: text }, "x-starling-required": ["a"] } } },
    { m: {} },
  ],
])("it is breaking if %s", (_, old, next, value) => {
  expect([old, next].map((schema) => acceptedBy(schema)(JSON.stringify(value)))).toEqual([true, false]);
  expect(problemsOf(old, next)).not.toEqual([]);
});

test("it is breaking if a 64-bit limit shrinks by 1, or if bytes are no longer allowed", () => {
  const [low, high] = ["6", "7"].map((digit) => parseExact(`{"maximum":922337203685477580${digit}}`));
  expect([problemsOf(low, high), problemsOf(high, low)]).toEqual([[], [expect.stringContaining("narrower limit")]]);
  expect(problemsOf(true, { title: "anything" })).toEqual([expect.stringContaining("bytes or a document")]);
});

test("a field can't be removed from an open object, because its name could then get another type", () => {
  const [old, next] = ["a", "b"].map((name) => derivedFrom(z.array(z.looseObject({ [name]: z.int().optional() }))));
  expect(problemsOf(old, next)).toEqual([expect.stringContaining("the field *.a is removed")]);
});

test("nodes and apply both enforce a field that a declaration makes required in a nested map", () => {
  const withText = (kind: z.ZodType): unknown => derivedFrom(map({ steps: mapOf(map({ text: kind })) }));
  const [old, next] = [withText(z.string().optional()), withText(z.string())];
  expect([old, next].map((schema) => acceptedBy(schema)('{"steps":{"a":{}}}'))).toEqual([true, false]);
  expect(problemsOf(old, next)).toEqual([expect.stringContaining("steps.*.text is newly required: give it")]);
  const released = JSON.parse(JSON.stringify(next).replace('"x-starling-required":["text"],', ""));
  expect(problemsOf(released, next)).toEqual([expect.stringContaining("add --allow-breaking once")]);
});

test("the schema of a declaration is compatible with Zod's own JSON Schema, which version 0.2.0 applied", () => {
  const [a, b] = [z.object({ a: z.email() }), z.object({ b: z.unknown() })];
  const values = [
    ...[z.url(), z.uuid(), z.iso.duration(), z.string().min(1).max(9).trim(), z.string().regex(/^..$/).regex(/a/)],
    ...[z.number().multipleOf(0.01), z.templateLiteral(["a", z.string()]), z.int().meta({ maximum: 1 })],
    ...[a, z.array(b), z.tuple([a], b), z.intersection(a, b), z.xor([a, b]), a.nullable(), a.overwrite((it) => it)],
    ...[z.record(z.email(), a), z.record(z.enum(["a", "b"]), z.unknown()), z.looseRecord(z.string().regex(/^.$/), a)],
    z.discriminatedUnion("tag", [a.extend({ tag: z.literal("a") }), b.extend({ tag: z.literal("b") })]),
  ];
  expect(values.flatMap((value) => problemsOf(ofZod(value), derivedFrom(value)))).toEqual([]);
});

test.each<[string, z.ZodType, z.ZodType]>([
  ["an open object gets an optional field", z.looseObject({}), z.looseObject({ a: z.int().optional() })],
  ["a closed object gets an optional field", z.strictObject({}), z.strictObject({ a: z.int().optional() })],
  ["an object becomes open", z.strictObject({ a: z.int() }), z.looseObject({ a: z.int() })],
  ["an object becomes a record", z.strictObject({ a: z.int() }), z.record(z.string(), z.number())],
  ["a format is dropped", z.email(), z.string()],
  ["one of several patterns is dropped", z.string().regex(/a/).regex(/b/), z.string().regex(/b/)],
  ["a value becomes nullable", z.email(), z.email().nullable()],
  ["a tuple's element gets wider", z.tuple([z.int()]), z.tuple([z.number()])],
  ["a record gets more keys", z.partialRecord(z.enum(["a"]), z.int()), z.partialRecord(z.enum(["a", "b"]), z.int())],
  ["an exclusive union becomes inclusive", z.xor([z.int(), z.number()]), z.union([z.int(), z.number()])],
  [
    "a discriminated union gets a variant, and a variant gets an optional field",
    z.discriminatedUnion("tag", [variant("a"), variant("b")]),
    z.discriminatedUnion("tag", [variant("a", { note: z.string().optional() }), variant("b"), variant("c")]),
  ],
])("it is compatible if %s", (_, old, next) => {
  expect(problemsOf(ofZod(old), ofZod(next))).toEqual([]);
});
