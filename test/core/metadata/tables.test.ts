import { expect, test } from "vitest";
import { DEFAULT_CHARS_MAX, tableRequestSchema, tableSchema } from "../../../src/core/metadata/tables.ts";

function problemOf(...columns: object[]): string | undefined {
  const table = { bucket: "b", columns: columns.map((column, i) => ({ name: `c${i}`, path: ["v"], ...column })) };
  return tableRequestSchema.safeParse(table).error?.issues[0]?.message;
}

test.each([
  [{ type: "text", default: 1 }, "must be a string"],
  [{ type: "integer", default: 1.5 }, "must be an integer"],
  [{ type: "integer", default: 2 ** 53 }, "must be an integer"],
  [{ type: "real", default: "1" }, "must be a number"],
  [{ type: "boolean", default: 0 }, "must be true or false"],
  [{ type: "json", default: [Infinity] }, "must be JSON with finite numbers"],
  [{ type: "json", default: null }, "can't be null"],
  [{ type: "text", default: "x", path: [] }, "would never apply"],
])("a default that can't be its column's value is refused by name: %j", (column, problem) => {
  expect(problemOf(column)).toContain(`the default of column c0 ${problem}`);
});

test("the defaults of a table have a common size limit", () => {
  const half = { type: "text", default: "x".repeat(DEFAULT_CHARS_MAX / 2 - 2) };
  expect(problemOf(half, half)).toBeUndefined();
  expect(problemOf(half, half, { type: "integer", default: 0 })).toContain("all defaults together may have at most");
});

test("a stored default must be JSON that fits its column", () => {
  const accepts = (defaultJson: string): boolean =>
    tableSchema.safeParse({
      bucket: "b",
      columns: [{ name: "n", type: "real", path: ["n"], defaultJson }],
      indexes: [],
    }).success;
  expect(["0.5", "{", '"x"'].map(accepts)).toEqual([true, false, false]);
});
