import { existsSync } from "node:fs";
import { expect, it } from "vitest";
import { e2eFiles, leftOutFiles } from "./files.ts";
import { IN_GATE } from "./selection.ts";

it("the gate's list names only files of test/e2e that `npm test` doesn't run, and each once", () => {
  const listed = e2eFiles(".").filter((file) => IN_GATE.includes(file));
  expect([...IN_GATE].sort()).toEqual(listed.sort());
});

it("the gate leaves out only files that exist, and runs the simulator's seeds", () => {
  const leftOut = leftOutFiles(".");
  expect(leftOut.filter((file) => !existsSync(file))).toEqual([]);
  expect(leftOut).not.toContain("test/sim/seeds.test.ts");
});
