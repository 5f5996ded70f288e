import { expect, it } from "vitest";
import { requiredBy } from "../../../src/core/metadata/required-fields.ts";

it.each([
  [true, []],
  [{ required: ["a"], properties: { b: { required: ["c"] } } }, ["a"]],
  [{ allOf: [{ required: ["a"] }, { $ref: "#/$defs/x~1y" }], $defs: { "x/y": { required: ["b"] } } }, ["a", "b"]],
  [{ $ref: "#/$defs/x", $defs: { x: { required: ["a"], $ref: "#/$defs/x" } } }, ["a"]],
  [{ anyOf: [{ required: ["a"] }, { required: ["b"] }] }, []],
])("each record under the schema %j has the fields %j", (schema, fields) => {
  expect(requiredBy(schema)).toEqual(fields);
});
