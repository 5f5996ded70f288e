import { expect, it } from "vitest";
import { LogGrowth } from "../../../src/cluster/backup/create/scheduler.ts";

const MAX_BYTES = 6_400;

it("the growth of a log is counted across its cuts", () => {
  const growth = new LogGrowth();
  for (const [atMs, sizeBytes] of [6_000, 6_500, 5_600, 6_300].entries()) growth.note(atMs, sizeBytes, MAX_BYTES);
  expect([-1, 0, 1, 3].map((atMs) => growth.bytesSince(atMs))).toEqual([7_200, 1_200, 700, 0]);
});

it("growth from before a clock was set back is older than the next backup", () => {
  const growth = new LogGrowth();
  for (const atMs of [9_000, 10]) growth.note(atMs, 6_000, MAX_BYTES);
  expect(growth.bytesSince(11)).toBe(0);
});
