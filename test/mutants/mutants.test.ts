import { existsSync } from "node:fs";
import { afterAll, describe, expect, it } from "vitest";
import { IS_FULL_RUN, rngFor, SEED } from "../seed.ts";
import type { Mutant } from "./mutant.ts";
import { MODEL_NAMES, MUTANTS } from "./mutants.ts";
import { ofTheGossip } from "./of-the-gossip.ts";
import { NOT_EXPRESSIBLE } from "./of-the-rules.ts";
import { controlsOf, MutantRunner, patchedSources } from "./runner.ts";

// Each commit tries other planted bugs, chosen by its seed. All of them: npm run -s mutants.
const rng = rngFor("mutants");
const SAMPLE = Array.from({ length: IS_FULL_RUN ? 4 : 1 }, () => MUTANTS[rng.below(MUTANTS.length)] as Mutant);

describe(`a sample of planted bugs (seed ${SEED})`, { timeout: 900_000 }, () => {
  const runner = new MutantRunner();
  afterAll(() => runner.close());

  it("has finders that find nothing in the unchanged code", async () => {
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
