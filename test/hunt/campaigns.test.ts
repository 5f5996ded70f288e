import { readFileSync } from "node:fs";
import { expect, it } from "vitest";
import { MIX_NAMES } from "../sim/mixes.ts";
import { importsOf, readTree } from "../tidy/tree.ts";
import { campaignsIn } from "./campaigns.ts";
import { randomFiles } from "./random-files.ts";

/** For the calls of seedsFor in test files that the hunt doesn't run: the campaign that tries the same cases.
 *  A name ends before its first placeholder. */
const CAMPAIGN_OF_SEEDS: Readonly<Record<string, string>> = {
  simulator: "sim:small",
  "simulator, long": "sim:long",
  "simulator, ": "mix:lost-disks",
  Raft: "sim:raft",
  "five rules": "sim:devices",
  "five rules with a focus": "sim:devices:focused",
  S3: "sim:objects",
  "S3 in homes": "sim:objects:homes",
  files: "sim:objects:files",
  folds: "sim:folds",
  Redis: "sim:redis",
  "control plane": "control-plane",
};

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
  expect(hunted.has("memory")).toBe(process.platform === "linux");
});

it("each mix is hunted, and the mixes get half of the time", () => {
  const weightOf = (pattern: RegExp): number =>
    campaigns.filter(({ name }) => pattern.test(name)).reduce((sum, { weight }) => sum + weight, 0);
  expect(MIX_NAMES.filter((mix) => !hunted.has(mix))).toEqual([]);
  expect(weightOf(/^mix:/) / weightOf(/./)).toBeCloseTo(0.5);
});

it("each name given to seedsFor is in a hunted test file, or has a campaign of its own", () => {
  const { seeded } = randomFiles(tree);
  const loaded = new Set(seeded);
  for (const path of loaded)
    for (const file of tree.filter((one) => one.path === path && path.startsWith("test/")))
      for (const { target } of importsOf(file)) loaded.add(target);
  const others = tree.filter(({ path }) => /^test\/(?!seed\.|hunt\/).*\.ts$/.test(path) && !loaded.has(path));
  const calls = others.flatMap(({ text }) =>
    [...text.matchAll(/\bseedsFor\(\s*["`]?([^"`$]*)/g)].map(([, name]) => name),
  );
  expect(seeded.filter((path) => !hunted.has(path))).toEqual([]);
  expect(calls).toContain("Raft");
  expect(calls.filter((name = "") => !(name in CAMPAIGN_OF_SEEDS))).toEqual([]);
  expect(Object.values(CAMPAIGN_OF_SEEDS).filter((name) => !names.includes(name))).toEqual([]);
});

it("a new randomized test file is found, also if it gets its cases from a helper", () => {
  const files = {
    "test/a.test.ts": 'import { cases } from "./cases.ts";',
    "test/cases.ts": 'import { rngFor } from "./seed.ts";\nexport const cases = rngFor("a");',
    "test/b.test.ts": 'import * as fc from "fast-check";',
    "test/c.test.ts": 'import { IS_FULL_RUN } from "./seed.ts";',
  };
  const found = randomFiles(Object.entries(files).map(([path, text]) => ({ path, text })));
  expect(found).toEqual({ seeded: ["test/a.test.ts"], laws: ["test/b.test.ts"] });
  expect([...hunted]).toContain("test/crdt/laws-set.test.ts");
});
