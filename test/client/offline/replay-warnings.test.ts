import { expect, test } from "vitest";
import { warningsFor } from "../../../src/client/offline/replay-warnings.ts";

test("a stored number beyond the range of a double is compared like any other value", () => {
  const known = { key: "a", type: "register", value: JSON.parse("1e999") };
  const own = { n: 1, atMs: 0, op: { op: "assign", value: 1 } };
  expect(warningsFor(known, known, [own])(own)).toContain("had replaced");
});
