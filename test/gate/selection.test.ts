import { existsSync } from "node:fs";
import { expect, it } from "vitest";
import { cpuTimes } from "../cpu-times.ts";
import { e2eFiles } from "./files.ts";
import { BY_FOLDER, CHANGED_SECONDS_MAX, CORE, nameOf, SHARES, select } from "./selection.ts";

const files = e2eFiles(".");
const cpuSeconds = cpuTimes(".");
const selectWith = (seed: number, changed: readonly string[] = []) => select({ files, cpuSeconds, changed, seed });
const seeds = Array.from({ length: SHARES }, (_, seed) => seed);

it("each name in the lists matches a folder or a test file", () => {
  const names = files.map(nameOf);
  expect(CORE.filter((name) => !names.includes(name))).toEqual([]);
  expect(Object.keys(BY_FOLDER).filter((folder) => !existsSync(folder))).toEqual([]);
  const beginnings = Object.values(BY_FOLDER).flat();
  expect(beginnings.filter((beginning) => !names.some((name) => name.startsWith(beginning)))).toEqual([]);
});

it("each file either runs or is listed as left out", () => {
  const { core, share, ofChanges, leftOut } = selectWith(3, ["src/api/redis/redis.ts"]);
  expect([...core, ...share, ...ofChanges, ...leftOut].sort()).toEqual([...files].sort());
});

it("each seed runs the core, and the shares together run all other files once", () => {
  for (const seed of seeds) expect(selectWith(seed).core.map(nameOf).sort()).toEqual([...CORE].sort());
  const shared = seeds.flatMap((seed) => selectWith(seed).share);
  expect([...shared, ...selectWith(0).core].sort()).toEqual([...files].sort());
});

it("a change adds the tests of its folder, and a changed test file", () => {
  for (const seed of seeds) {
    const { leftOut } = selectWith(seed, ["src/api/hkp/keyring.ts", "test/e2e/serf.test.ts"]);
    expect(leftOut.map(nameOf).filter((name) => name === "gpg" || name === "serf")).toEqual([]);
    expect(selectWith(seed, ["docs/README.md"]).ofChanges).toEqual([]);
  }
});

it("a change of every folder adds only as many tests as the budget allows", () => {
  const { ofChanges, leftOut } = selectWith(
    1,
    Object.keys(BY_FOLDER).map((folder) => `${folder}/file.ts`),
  );
  const seconds = ofChanges.reduce((sum, file) => sum + (cpuSeconds.get(file) ?? 0), 0);
  expect(seconds).toBeGreaterThan(0);
  expect(seconds).toBeLessThanOrEqual(CHANGED_SECONDS_MAX);
  expect(leftOut.length).toBeGreaterThan(0);
});
