import { describe, expect, test } from "vitest";
import { STEPS_MAX } from "../../../src/db/schemas/budget.ts";
import { compileSchema, vetSchema } from "../../../src/db/schemas/compile.ts";
import { FORMAT_CHARS_MAX } from "../../../src/db/schemas/keywords.ts";
import type { Violation } from "../../../src/db/schemas/violation.ts";

const DRAFT_7 = "http://json-schema.org/draft-07/schema#";

function check(schema: unknown, value: unknown): Violation | null {
  const text = JSON.stringify(schema);
  vetSchema(text);
  return compileSchema(text)(value);
}

describe("a schema that couldn't have its effect is refused by name", () => {
  test.each<[unknown, RegExp]>([
    [{ properties: { a: { maxlength: 3 } } }, /"maxlength" is no keyword of 2020-12/],
    [{ $schema: DRAFT_7, unevaluatedProperties: false }, /"unevaluatedProperties" is no keyword of draft-07/],
    [{ title: { type: "string" } }, /#\/title must be string/],
    [{ properties: { a: { type: "text" } } }, /#\/properties\/a\/type .*string/],
    [{ properties: { a: { required: true } } }, /required must be array/],
    [{ format: "phone" }, /format "phone" can't be checked/],
    [{ $ref: "https://schemas.invalid/task.json" }, /task\.json" names nothing in this schema/],
    [{ $ref: "#/$defs/none" }, /none" names nothing/],
    [{ $ref: "#" }, /leads back to itself/],
    [{ $async: true }, /\$async/],
    [{ properties: { a: { $async: true, type: "string" } } }, /\$async/],
    [{ $schema: "http://json-schema.org/draft-04/schema#" }, /draft-04.*only draft-07 and 2020-12/],
    [{ if: { type: "string" } }, /"if" without "then"/],
    [{ properties: { a: { type: "string", minimum: 1 } } }, /#\/properties\/a\/minimum checks only numbers/],
    [
      { anyOf: [{ items: { type: ["array", "null"], maxLength: 1 } }] },
      /anyOf\/0\/items\/maxLength checks only strings/,
    ],
    [{ pattern: "(" }, /is no regular expression/],
    [{ pattern: "^(?!x)" }, /lookahead/],
    [{ patternProperties: { "(a)\\1": { type: "string" } } }, /backreference/],
    [{ pattern: "((a{999}){999}){999}" }, /more than 10000 states/],
    [{ pattern: "(){999999999999}" }, /more than 10000 states/],
    [{ pattern: `${"(".repeat(66)}${")".repeat(66)}` }, /nests more than 64/],
    [{ allOf: [..."abcdef"].map((letter) => ({ pattern: `${letter}{9000}` })) }, /50000 states together/],
    [JSON.parse('{"properties":{"__proto__":false}}'), /__proto__/],
    [[], /an object, true or false/],
  ])("%j", (schema, why) => {
    expect(() => vetSchema(JSON.stringify(schema))).toThrow(
      expect.objectContaining({ slug: "bad-schema", message: expect.stringMatching(why) }),
    );
  });
});

describe("a violation names its field", () => {
  const nullable = { anyOf: [{ type: "null" }, { type: "object", properties: { at: { format: "date" } } }] };
  test.each<[unknown, unknown, string, RegExp]>([
    [{ required: ["constructor"] }, {}, "constructor", /is required/],
    [{ properties: { "a/b": { items: { maximum: 1 } } } }, { "a/b": [1, 2] }, "a/b.1", /<= 1/],
    [{ additionalProperties: false }, JSON.parse('{"__proto__":1}'), "__proto__", /not allowed/],
    [{ allOf: [{ properties: { a: true } }], unevaluatedProperties: false }, { a: 1, b: 1 }, "b", /not allowed/],
    [{ dependentRequired: { a: ["b"] } }, { a: 1 }, "b", /together with a/],
    [{ propertyNames: { pattern: "^[a-z]+$" } }, { A: 1 }, "A", /name/],
    [{ properties: { due: nullable } }, { due: { at: "soon" } }, "due.at", /format "date"/],
    [{ properties: { due: nullable } }, { due: 1 }, "due", /must be null, or must be object/],
    [{ $schema: DRAFT_7, items: [{ const: 1 }], additionalItems: false }, [2], "0", /must be 1/],
    [{ $defs: { n: { $anchor: "n", type: "number" } }, items: { $ref: "#n" } }, ["x"], "0", /number/],
    [{ uniqueItems: true }, JSON.parse('[{"a":1,"b":[0]},{"b":[-0],"a":1.0}]'), "", /twice/],
    [{ multipleOf: 0.01 }, 19.991, "", /multiple of 0.01/],
    [{ format: "uri" }, `a:${"b".repeat(FORMAT_CHARS_MAX)}`, "", /format "uri"/],
    [false, 1, "", /not allowed/],
  ])("%j", (schema, value, field, why) => {
    expect(check(schema, value)).toEqual({ field, why: expect.stringMatching(why) });
  });
});

test("decimal multiples, and values that only look alike, are valid", () => {
  expect(check({ items: { multipleOf: 0.01 } }, [19.99, 0.07, 1234567.89, -3, 1e21])).toBeNull();
  expect(
    check({ uniqueItems: true }, [1, "1", [1], ["1"], { 1: 1 }, null, "null", [], {}, ["a,b"], ["a", "b"]]),
  ).toBeNull();
});

describe("a client's value can't stall the node", () => {
  const tooCostly = { field: "", why: `takes more than ${STEPS_MAX} steps to check` };

  test("uniqueItems and patterns are linear", () => {
    const many = Array.from({ length: 30_000 }, (_, id) => ({ id }));
    expect(check({ uniqueItems: true }, many)).toBeNull();
    expect(check({ pattern: "^(\\w+ ?)*$" }, `${"a".repeat(100_000)}!`)?.why).toMatch(/must match/);
  });

  test("a check ends at its limit of steps, and the next one has all of them again", () => {
    const branch = { items: { $ref: "#" } };
    const validate = compileSchema(JSON.stringify({ allOf: [branch, branch] }));
    expect(validate(JSON.parse(`${"[".repeat(60)}${"]".repeat(60)}`))).toEqual(tooCostly);
    expect(validate([[[]]])).toBeNull();
    expect(check({ pattern: "a.{2000}b" }, "a".repeat(100_000))).toEqual(tooCostly);
  });
});
