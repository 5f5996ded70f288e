import { readFileSync } from "node:fs";
import { beforeAll, describe, expect, test } from "vitest";
import { type Json, makeNode } from "./harness.ts";
import { body } from "./life.ts";

/** All operations that the API describes, each with its members. */
let operations: readonly { readonly op: string; readonly members: readonly string[] }[];
beforeAll(async () => {
  const { components } = await makeNode().json("GET", "/openapi.json");
  operations = components.schemas.Op.oneOf.map(({ $ref }: Json) => {
    const { op, ...members } = components.schemas[$ref.split("/").at(-1)].properties;
    return { op: op.enum[0], members: Object.keys(members) };
  });
});

describe("each operation of the API", () => {
  test.each([
    ["src/cli/records/kv-ops.ts", '"'],
    ["docs/concepts/types.md", "`"],
  ])("stands in %s", (path, quote) => {
    const text = readFileSync(new URL(`../../../${path}`, import.meta.url), "utf8");
    expect(operations.length).toBeGreaterThan(10);
    expect(operations.filter(({ op }) => !text.includes(quote + op + quote))).toEqual([]);
  });

  test("refuses numbers that are too large for it, and never fails at them", async () => {
    for (const { op, members } of operations)
      for (const digits of ["9".repeat(40), `-${"9".repeat(40)}`]) {
        const node = makeNode();
        const data = { op, ...Object.fromEntries(members.map((name) => [name, digits])) };
        const { status } = await node.call("POST", "/v1/ops/b/k", body({ ops: [data] }));
        expect([op, status < 500]).toEqual([op, true]);
      }
  });
});
