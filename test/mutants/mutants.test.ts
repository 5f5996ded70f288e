import { existsSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { IS_FULL_RUN } from "../seed.ts";
import { MODEL_NAMES, MUTANTS } from "./mutants.ts";
import { ofTheGossip } from "./of-the-gossip.ts";
import { NOT_EXPRESSIBLE } from "./of-the-rules.ts";
import { controlsOf, MutantRunner, patchedSources } from "./runner.ts";

// A bug for each main kind of finder. All of them: npm run -s mutants.
const NAMES = [
  "quorum-of-the-later-owners-only",
  ...(IS_FULL_RUN ? ["vector-after-repair", "raft-old-term-by-count", "answers-before-commit"] : []),
];
const SAMPLE = MUTANTS.filter(({ name }) => NAMES.includes(name));

describe("a sample of planted bugs", { timeout: 900_000 }, () => {
  let runner: MutantRunner;
  beforeAll(() => {
    runner = new MutantRunner();
  });
  afterAll(() => runner.close());

  it("has finders that find nothing in the unchanged code", async () => {
    expect(SAMPLE).toHaveLength(NAMES.length);
    for (const finder of controlsOf(SAMPLE)) expect(await runner.control(finder, 15_000)).toBeNull();
  });

  it.each(SAMPLE)("is found: $name", async (mutant) => {
    expect(await runner.run(mutant, 120_000)).toMatchObject({ mutant: mutant.name, found: true });
  });
});

describe("planted bugs", () => {
  it("stand in the source as they say, each under its own name", async () => {
    for (const mutant of MUTANTS) patchedSources(mutant);
    const files = MUTANTS.flatMap(({ finder }) => ("tests" in finder ? [finder.tests] : []));
    expect(files.filter((path) => !existsSync(path))).toEqual([]);
    expect(new Set(MUTANTS.map(({ name }) => name)).size).toBe(MUTANTS.length);
  });

  it("include a wrong form of each of the 20 traps of gossip", () => {
    const items = ofTheGossip.map(({ finder }) => "item" in finder && finder.item);
    expect(new Set(items)).toEqual(new Set(Array.from({ length: 20 }, (_, i) => i + 1)));
  });

  it("include every bug of the executable model, or say why not", () => {
    expect(MODEL_NAMES).toHaveLength(42);
    expect(Object.keys(NOT_EXPRESSIBLE)).toHaveLength(4);
  });
});
