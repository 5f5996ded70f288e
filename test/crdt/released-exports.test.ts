import { readFileSync } from "node:fs";
import { expect, it } from "vitest";
import * as crdt from "../../crdt/index.ts";

it("starlingdb/crdt exports each function and constant that release ac4463c exported", () => {
  const released = readFileSync("test/crdt/released-exports.txt", "utf8").trim().split(/\s+/);
  expect(released).toContain("noteCopies");
  expect(released.filter((name) => !(name in crdt))).toEqual([]);
});
