import { readFileSync } from "node:fs";
import { expect, it } from "vitest";
import { MIX_NAMES } from "../sim/mixes.ts";
import { codeOnly, readTree } from "../tidy/tree.ts";
import { campaignsIn } from "./campaigns.ts";
import { COVERED_BY, randomFiles } from "./random-files.ts";

const tree = readTree(".");
const campaigns = campaignsIn(".");
const names = campaigns.map(({ name }) => name);
/** The words of the commands of so many consecutive seeds that each slice of test files is among them. */
const hunted = new Set(
  campaigns.flatMap(({ command }) => Array.from({ length: 500 }, (_, seed) => command(seed).split(" ")).flat()),
);

it("each simulator and fuzzer of package.json is hunted", () => {
  const { scripts } = JSON.parse(readFileSync("package.json", "utf8")) as { scripts: Record<string, string> };
  const programs = Object.keys(scripts).filter((name) =>
    /dist\/test\/(?!gate|hunt).*main\.js/.test(scripts[name] ?? ""),
  );
  expect(programs).toContain("sim:raft");
  expect(programs.filter((name) => !hunted.has(name))).toEqual([]);
});

it("each mix is hunted, and the mixes get half of the time", () => {
  const weightOf = (pattern: RegExp): number =>
    campaigns.filter(({ name }) => pattern.test(name)).reduce((sum, { weight }) => sum + weight, 0);
  expect(MIX_NAMES.filter((mix) => !hunted.has(mix))).toEqual([]);
  expect(weightOf(/^mix:/) / weightOf(/./)).toBeCloseTo(0.5);
});

it("each call of seedsFor is in a hunted test file, or has a campaign of its own", () => {
  const calls = tree
    .filter(({ path }) => /^test\/(?!seed\.).*\.ts$/.test(path) && !hunted.has(path))
    .map(({ path, text }) => [path, codeOnly(text).match(/\bseedsFor\(/g)?.length ?? 0] as const)
    .filter(([, count]) => count > 0);
  const covered = Object.entries(COVERED_BY).filter(([path]) => !path.startsWith("test/sim/seeds"));
  expect(Object.fromEntries(calls)).toEqual({
    ...Object.fromEntries(covered.filter(([path]) => !path.includes("fuzz")).map(([path, by]) => [path, by.length])),
    "test/sim/seeds.ts": COVERED_BY["test/sim/seeds.test.ts"]?.length,
  });
  expect(Object.values(COVERED_BY).flatMap((by) => by.filter((name) => !names.includes(name)))).toEqual([]);
});

it("a new randomized test file is found, also if it gets its cases from a helper", () => {
  const files = {
    "test/a.test.ts": 'import { cases } from "./cases.ts";',
    "test/cases.ts": 'import { rngFor } from "./seed.ts";\nexport const cases = rngFor("a");',
    "test/b.test.ts": 'import fc from "fast-check";',
    "test/c.test.ts": 'import { IS_FULL_RUN } from "./seed.ts";',
  };
  const found = randomFiles(Object.entries(files).map(([path, text]) => ({ path, text })));
  expect(found).toEqual({ seeded: ["test/a.test.ts"], laws: ["test/b.test.ts"] });
  expect([...hunted]).toContain("test/crdt/laws-set.test.ts");
});
