import { expect, it } from "vitest";
import { BUCKET_TYPES } from "../../../crdt/type-names.ts";
import { POLICY_NAMES } from "../../../src/core/conflicts/policy-names.ts";
import { commandSchema, levelNeeded } from "../../../src/core/metadata/commands.ts";
import { policySchema } from "../../../src/core/metadata/schemas.ts";
import { BASE_LEVEL, LEVEL_KNOWN } from "../../../src/kernel/features.ts";

const KINDS = commandSchema.options.map(({ shape }) => shape.kind.value);

it("commands that change members or raise the level need level 1, and all others at least the base level", () => {
  const below = KINDS.filter((kind) => levelNeeded({ kind }) < BASE_LEVEL);
  expect(below.toSorted()).toEqual([
    "activate",
    "decommission",
    "demote",
    "drain",
    "drain-cancel",
    "finalize",
    "init",
    "join",
    "leave",
    "maintenance",
    "promote",
    "raise-incarnation",
    "remove",
    "update-member",
  ]);
  expect(new Set(below.map((kind) => levelNeeded({ kind })))).toEqual(new Set([1]));
});

it("only the switch for declared buckets is a command that needs more than the base level", () => {
  expect(KINDS.filter((kind) => levelNeeded({ kind }) > BASE_LEVEL)).toEqual(["set-declared-buckets-only"]);
});

it("a member command needs the base level if it has a field that level 1 doesn't know", () => {
  expect(levelNeeded({ kind: "remove", request: "r1" })).toBe(BASE_LEVEL);
  expect(levelNeeded({ kind: "drain", fewerCopies: true })).toBe(BASE_LEVEL);
});

it("a right on exactly one bucket needs level 7", () => {
  const levelOf = (...grants: object[]): number => levelNeeded({ kind: "set-role", grants });
  expect([levelOf(), levelOf({}), levelOf({}, { exact: true })]).toEqual([BASE_LEVEL, BASE_LEVEL, 7]);
});

it("a removal that spares the last issuer needs level 7", () => {
  expect(levelNeeded({ kind: "set-issuer", unlessLast: true })).toBe(7);
});

// Released nodes can't read a new policy or bucket type. Don't add it to the lists below: give it a feature, and make
// `levelNeeded` return that feature's level for it.

/** The highest level that a released version knows. */
const RELEASED = 6;

it("a policy needs a level that no release knows, unless the releases have it", () => {
  const levelOf = (show: string): number => {
    const policy = policySchema.parse({ show, ...(show === "region-order" && { regions: ["eu"] }) });
    const command = { kind: "set-policy", policy } as const;
    return levelNeeded(command);
  };
  expect(POLICY_NAMES.filter((name) => levelOf(name) <= RELEASED)).toEqual([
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
  expect(POLICY_NAMES.filter((name) => levelOf(name) > LEVEL_KNOWN)).toEqual([]);
});

it("a bucket type needs a level that no release knows, unless the releases have it", () => {
  const levelOf = (type: string): number => {
    const command = { kind: "set-bucket", settings: { type } } as const;
    return levelNeeded(command);
  };
  const known = BUCKET_TYPES.filter((type) => levelOf(type) <= RELEASED);
  expect(known.toSorted()).toEqual(["counter", "document", "flag", "map", "register", "set"]);
  expect(BUCKET_TYPES.filter((type) => levelOf(type) > LEVEL_KNOWN)).toEqual([]);
});
