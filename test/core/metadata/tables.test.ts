import { expect, test } from "vitest";
import { decodeState, encodeState } from "../../../src/core/metadata/codec.ts";
import { MANY_BYTES_MAX } from "../../../src/core/metadata/schemas.ts";
import { jsonBytesOf } from "../../../src/core/metadata/setting-commands.ts";
import {
  DEFAULT_CHARS_MAX,
  type Declaration,
  TABLES_MAX,
  tableRequestSchema,
  tableSchema,
} from "../../../src/core/metadata/tables.ts";
import { FEATURES } from "../../../src/kernel/features.ts";
import { Cluster } from "./cluster.ts";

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

test.each([
  [{ type: "text", segment: 2 }, "can't have a path"],
  [{ type: "text", segment: 2, path: [], default: "x" }, "can't have a default"],
  [{ type: "json", segment: 2, path: [] }, "must be text or integer"],
])("a column with a segment takes nothing from the value: %j", (column, problem) => {
  expect(problemOf(column)).toContain(problem);
});

test("only a column with a segment may leave out its path", () => {
  const parse = (column: object) => tableRequestSchema.safeParse({ bucket: "b", columns: [column] });
  expect(parse({ name: "c", type: "text" }).error?.issues[0]?.message).toContain("needs a path");
  expect(parse({ name: "c", type: "text", segment: 1 }).success).toBe(true);
});

test("more than 32 tables need their feature, and are bounded in number and in bytes", () => {
  const small = { bucket: "b", columns: [], indexes: [] };
  const columns = [{ name: "c", type: "text" as const, path: ["c"], defaultJson: `"${"€".repeat(1_900)}"` }];
  const cluster = new Cluster("eu");
  const count = (declaration: Declaration): number => {
    for (let i = 0; i <= TABLES_MAX; i++) cluster.try("set-table", { table: `t${i}`, declaration });
    return cluster.state.tables.size;
  };
  expect(count(small)).toBe(32);
  const { addresses, instance, zone, weight } = cluster.memberOf("n1");
  const protocol = { min: 1, max: FEATURES.manyTables };
  cluster.ok("update-member", { member: "n1", addresses, protocol, weight, zone, instance: instance ?? "" });
  cluster.ok("finalize", { featureLevel: FEATURES.manyTables });
  expect(count(small)).toBe(256);
  count({ ...small, columns });
  expect(jsonBytesOf(cluster.state.tables)).toBeGreaterThan(MANY_BYTES_MAX - 6_000);
  expect(jsonBytesOf(cluster.state.tables)).toBeLessThanOrEqual(MANY_BYTES_MAX);
  expect(decodeState(encodeState(cluster.state))).toEqual(cluster.state);
});
