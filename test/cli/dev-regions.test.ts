import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { ensurePlan, otherBasePort } from "../../src/cli/demo/dev-plan.ts";
import { devDelaysMs, parseRegionCount } from "../../src/cli/demo/dev-regions.ts";

const folder = mkdtempSync(join(tmpdir(), "starling-regions-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

test.each(["2", "51", "-4", "3.5", "1e1", "", "eu,us"])("--regions %j is refused", (text) => {
  expect(() => parseRegionCount(text)).toThrow(`--regions needs a number from 3 to 50, not "${text}"`);
});

test("fifty regions have fifty names, and ports that exist", () => {
  const data = join(folder, "fifty");
  expect(() => ensurePlan(data, 65_043, 50)).toThrow("from 1024 to 65042");
  const { nodes } = ensurePlan(data, 65_042, parseRegionCount("50"));
  expect(new Set(nodes.map(({ id }) => id)).size).toBe(50);
  expect(nodes.at(-1)?.redisPort).toBe(65_535);
});

test("a directory remembers its regions, and refuses another number", () => {
  const data = join(folder, "twelve");
  const plan = ensurePlan(data, null, 12);
  expect(() => ensurePlan(data, null, 5)).toThrow(/has 12 regions, not 5: add --fresh/);
  expect(ensurePlan(data, null, null)).toEqual(plan);
  expect(otherBasePort(plan)).toBe(7201);
});

test("delays follow the distance, only with --regions, and --latency replaces them in either order of a pair", () => {
  expect(devDelaysMs(null, {})).toEqual({});
  expect(Object.keys(devDelaysMs(12, {}))).toHaveLength(66);
  expect(devDelaysMs(12, {})).toMatchObject({ "eu-lhr": 5, "eu-us": 45, "eu-syd": 111 });
  expect(devDelaysMs(3, { "us-eu": 7, "us-ap": 0 })).toEqual({ "us-eu": 7, "us-ap": 0, "eu-ap": 69 });
});
