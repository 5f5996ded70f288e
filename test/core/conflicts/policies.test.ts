import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { decodeRow, encodeRow, type Row } from "../../../crdt/index.ts";
import { conflictsOf } from "../../../src/core/conflicts/conflict.ts";
import { explainRow } from "../../../src/core/conflicts/explain.ts";
import { type Agreed, LWW, Policies, type Policy } from "../../../src/core/conflicts/policy.ts";
import { POLICY_NAMES, type PolicyName } from "../../../src/core/conflicts/policy-names.ts";
import { project } from "../../../src/core/conflicts/projection.ts";
import { toJson } from "../../../src/db/values/json.ts";
import { shownView } from "../../../src/db/values/values.ts";
import { row } from "../../crdt/arbitraries.ts";
import { EVERY, policy, rowOf, shownText, type Written } from "./rows.ts";

const text = (value: string): Written => ({ text: value, contentType: "text/plain" });
const json = (...values: readonly string[]): Written[] => values.map((value) => ({ text: value }));

/** Short values of all kinds of JSON side by side, besides any row at all. */
const jsonRow = fc
  .array(fc.jsonValue({ maxDepth: 2 }), { minLength: 2, maxLength: 4 })
  .map((values) => rowOf(...values.map((value, i) => ({ text: JSON.stringify(value), ms: i % 2 }))));

test("equal rows show equal values under every policy, in whatever order their dots came", async () => {
  const reversed = ({ cells, stubs }: Row): Row => ({ cells: new Map([...cells].reverse()), stubs });
  const shownOf = (one: Row, by: Policy): string => {
    const shown = project(one, by);
    return toJson(shown && shownView(shown));
  };
  await fc.assert(
    fc.property(fc.oneof(row, jsonRow), (one) => {
      for (const by of EVERY)
        for (const same of [reversed(one), decodeRow(encodeRow(one))]) expect(shownOf(same, by)).toBe(shownOf(one, by));
    }),
    { numRuns: 500 },
  );
});

const TABLE: readonly [PolicyName, string, readonly Written[], string][] = [
  ["lww", "the latest", json("1", "3", "2"), "2"],
  ["lww", "not one by a clock that was off", [{ text: "1" }, { text: "2", suspect: true }], "1"],
  ["fww", "the earliest", json("2", "1", "3"), "2"],
  ["fww", "not one by a clock that was off", [{ text: "1", suspect: true }, ...json("2", "3")], "2"],
  ["siblings", "the latest, where only one can be named", json("1", "2"), "2"],
  [
    "max",
    "the greatest number, though it be beyond 2^53",
    json("9007199254740993", "9007199254740992", "1e3"),
    "9007199254740993",
  ],
  ["max", "a number before any text", json('"z"', "-5", "[9]"), "-5"],
  ["max", "the greatest text where there is no number", [text("pear"), ...json('"apple"', "{}")], "pear"],
  ["max", "the latest where nothing can be compared", json("[2]", "[1]"), "[1]"],
  ["min", "the least number", json("0.5", "-0.0001", "1e-400", "-1E-5"), "-0.0001"],
  ["longest", "the most bytes", json("[1,2,3]", "[9]"), "[1,2,3]"],
  ["longest", "the latest of equally long ones", json('"ab"', '"cd"', '"e"'), '"cd"'],
  ["union", "the elements of all, each once", json("[1, 2]", '[{"a":1},2]', "[2,3]"), '[2,3,{"a":1},1]'],
  ["union", "the latest where one is no array", json("[1]", "2"), "2"],
];

test.each(TABLE)("%s shows %s", (name, _, values, shown) => {
  expect(shownText(rowOf(...values), policy(name))).toBe(shown);
});

test("each policy has an example here", () => {
  const shown = new Set([...TABLE.map(([name]) => name), "region-order"]);
  expect(POLICY_NAMES.filter((name) => !shown.has(name))).toEqual(["json-merge"]); // json-merge.test.ts
});

test("region-order shows what was written in the first region named, the latest there, and others last", () => {
  const row = rowOf(
    { text: "1", node: "us-1" },
    { text: "2", node: "eu-1" },
    { text: "3", node: "eu-1" },
    { text: "4", node: "ap-1" },
    { text: "5", node: "left-long-ago" },
  );
  expect(shownText(row, policy("region-order", ["eu", "us"]))).toBe("3");
  expect(shownText(row, policy("region-order", ["us"]))).toBe("1");
  expect(shownText(row, policy("region-order", ["mars"]))).toBe("5");
});

test("registers inside maps obey, too, and what is no register merges as ever", () => {
  const path = ["price"];
  const row = rowOf({ text: "3", path }, { text: "1", path }, { text: "2", path });
  expect(project(row, policy("min"))).toMatchObject({ fields: new Map([["price", { cell: { dot: { seq: 2 } } }]]) });
  expect(conflictsOf(row, policy("min"))).toMatchObject([{ path, shown: { dot: { seq: 2 } } }]);
});

test("explain says of each value why it shows or not", () => {
  const why = (name: PolicyName): string[] =>
    explainRow(rowOf(...json("[1]", "[1,2]")), policy(name)).map((one) => `${one.why}${one.isShown ? "*" : ""}`);
  expect(why("fww")).toEqual(["chosen*", "passed-over"]);
  expect(why("siblings")).toEqual(["beside*", "beside*"]);
  expect(why("union")).toEqual(["passed-over", "chosen*"]);
});

describe("the policy that holds for a key", () => {
  const agreed = (...policies: readonly [string, string | undefined, PolicyName | null][]): Agreed => ({
    policies: new Map(
      policies.map(([bucket, prefix, show], i) => [
        `${bucket}/${prefix}`,
        { bucket, ...(prefix !== undefined && { prefix }), version: i + 2, policy: show && { show } },
      ]),
    ),
    members: new Map(),
    removed: { ids: new Map() },
  });

  test("is that of the longest prefix, else the bucket's, else the latest shows", () => {
    const now = agreed(["b", undefined, "max"], ["b", "a/", "min"], ["b", "a/b/", "union"], ["b", "a/b/c", null]);
    const policies = new Policies(() => now);
    const named = ["x", "a/x", "a/b/x", "a/b/c"].map((key) => policies.of("b", key).name);
    expect(named).toEqual(["max", "min", "union", "union"]);
    expect(policies.of("other", "a/x")).toBe(LWW);
  });

  test("has another mark for each that may show something else", () => {
    let now = agreed(["b", undefined, "max"]);
    const policies = new Policies(() => now);
    const before = policies.of("b", "k");
    expect(policies.of("b", "k")).toBe(before);
    now = agreed(["b", undefined, "min"]);
    expect(policies.of("b", "k").fingerprint).not.toBe(before.fingerprint);
  });
});
