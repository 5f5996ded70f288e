import { expect, test } from "vitest";
import type { Json } from "../../../src/api/console/json.ts";
import { allowedText, SCHEMA_ROWS_MAX, schemaRows } from "../../../src/api/console/schema-summary.ts";
import { V1 } from "../../client/app/versions.ts";

function linesOf(schema: Json): string[] {
  return schemaRows(schema).map(
    (row) => `${[...row.parents, row.name].map((name) => name ?? "*").join(".")}: ${allowedText(schema, row.schema)}`,
  );
}

test("the schema of a declaration is summarized field by field", () => {
  expect(linesOf(V1.configuration().buckets?.shop?.schemas?.["order/"] as Json)).toEqual([
    "title: string (length at most 20)",
    'status: "open" or "done"',
    "visits: integer",
    "urgent: boolean",
    "tags: list of string (length at most 5)",
    "steps: map of object",
    "steps.*.text: string",
    "steps.*.done: boolean",
    "photo: file",
    "assignee: string",
  ]);
});

test.each<[Json, string]>([
  [{ type: "integer", minimum: 1, maximum: Number.MAX_SAFE_INTEGER }, "integer (at least 1)"],
  [{ anyOf: [{ type: "string", format: "email", pattern: "@" }, { type: "null" }] }, "string (email) or null"],
  [{ type: "string", "x-starling-format": "email", pattern: "@" }, "string (email)"],
  [{ const: null }, "null"],
  [true, "any type"],
])("%j allows %s", (schema, text) => {
  expect(allowedText(schema, schema)).toBe(text);
});

test("fields are found through $ref and allOf", () => {
  const $defs = { base: { properties: { size: { $ref: "#/$defs/size" } } }, size: { type: "integer", default: 1 } };
  const schema = { $defs, allOf: [{ $ref: "#/$defs/base" }, { required: ["size"] }] };
  expect(schemaRows(schema)).toMatchObject([{ name: "size", isRequired: true, default: 1 }]);
  expect(linesOf(schema)).toEqual(["size: integer"]);
});

test("the summary of a recursive schema is bounded", () => {
  const many = Array.from({ length: 500 }, () => ({ $ref: "#" }));
  const schema = { anyOf: many, properties: Object.fromEntries(many.map((field, i) => [`f${i}`, field])) };
  expect(schemaRows(schema)).toHaveLength(SCHEMA_ROWS_MAX + 1);
  expect(allowedText(schema, schema).length).toBeLessThan(5_000);
});
