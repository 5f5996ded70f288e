import { expect, it } from "vitest";
import { BUCKET_TYPES } from "../../../crdt/type-names.ts";
import { POLICIES, POLICY_NAMES } from "../../../src/core/conflicts/policy-names.ts";
import { levelNeeded } from "../../../src/core/metadata/commands.ts";
import { policySchema } from "../../../src/core/metadata/schemas.ts";
import { LEVEL_KNOWN, levelWith } from "../../../src/kernel/features.ts";

it("what nodes of level 1 can't read takes level 2", () => {
  const kind = "set-policy";
  const wishes = [
    { policy: null },
    { policy: { show: "max" } },
    { policy: { show: "max", settle: true } },
    { prefix: "a" },
  ] as const;
  expect(wishes.map((wish) => levelNeeded({ kind, ...wish }))).toEqual([1, 1, 2, 2]);
});

it("a drain that leaves fewer copies takes level 4", () => {
  expect([levelNeeded({ kind: "drain" }), levelNeeded({ kind: "drain", fewerCopies: true })]).toEqual([1, 4]);
});

it("what nodes of level 2 can't read takes level 3", () => {
  const policy = { show: "max", r: "quorum" } as const;
  expect(levelNeeded({ kind: "set-policy", policy })).toBe(3);
  expect(levelNeeded({ kind: "set-text" })).toBe(3);
  expect(levelNeeded({ kind: "set-schema" })).toBe(4);
});

it("a home with the public hash takes level 4", () => {
  expect([levelNeeded({ kind: "set-home" }), levelNeeded({ kind: "set-home", publicHash: true })]).toEqual([3, 4]);
});

it("a table needs level 6 only if a column has a default", () => {
  const column = { name: "n", type: "integer" as const, path: ["n"] };
  const levels = [column, { ...column, defaultJson: "0" }].map((one) =>
    levelNeeded({ kind: "set-table", declaration: { columns: [one] } }),
  );
  expect(levels).toEqual([2, 6]);
});

/** The highest level that a released version knows. */
const RELEASED = 2;

it("each policy takes the level of its table: for a new one, a level that no released version knows", () => {
  const levels = POLICY_NAMES.map((show) => {
    const policy = policySchema.parse({ show, ...(show === "region-order" && { regions: ["eu"] }) });
    return [show, levelNeeded({ kind: "set-policy", policy })] as const;
  });
  expect(levels).toEqual(POLICY_NAMES.map((name) => [name, levelWith(POLICIES[name].feature)]));
  expect(levels.filter(([, level]) => level > LEVEL_KNOWN)).toEqual([]);
  expect(levels.filter(([, level]) => level <= RELEASED).map(([name]) => name)).toEqual([
    "lww",
    "siblings",
    "fww",
    "max",
    "min",
    "longest",
    "union",
    "json-merge",
    "region-order",
  ]);
});

it("a bucket's type takes a level that no released version knows, unless those versions have the type", () => {
  const levelOf = (type: string | null): number => levelNeeded({ kind: "set-bucket", settings: { type } });
  const known = [null, ...BUCKET_TYPES].filter((type) => levelOf(type) <= RELEASED);
  expect(known).toEqual([null, "register", "counter", "flag", "set", "map"]);
  expect(BUCKET_TYPES.filter((type) => levelOf(type) > LEVEL_KNOWN)).toEqual([]);
});
