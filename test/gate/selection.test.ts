import { expect, it } from "vitest";
import { e2eFiles } from "./files.ts";
import { IN_GATE } from "./selection.ts";

it("the gate's list names only files of test/e2e that `npm test` doesn't run, and each once", () => {
  const listed = e2eFiles(".").filter((file) => IN_GATE.includes(file));
  expect([...IN_GATE].sort()).toEqual(listed.sort());
});
