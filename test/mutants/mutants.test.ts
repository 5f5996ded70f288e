import { existsSync } from "node:fs";
import { afterAll, describe, expect, it } from "vitest";
import { MODEL_NAMES, MUTANTS } from "./mutants.ts";
import { ofTheGossip } from "./of-the-gossip.ts";
import { NOT_EXPRESSIBLE } from "./of-the-rules.ts";
import { MutantRunner } from "./runner.ts";

// One planted bug for each kind of finder: that finders can find. All bugs: npm run -s mutants.
const SAMPLE = [
  "stub-dropped-early",
  "close-without-buffers",
  "body-without-senders-vector",
  "answers-before-commit",
  "item-13-buddy-not-told",
  "plane-removed-voter-falls-silent",
  "raft-ack-before-durable",
  "raft-applies-before-durable",
];

describe("planted bugs", () => {
  const runner = new MutantRunner(60_000);
  afterAll(() => runner.close());

  it("are found by nobody in the code as it is", { timeout: 300_000 }, async () => {
    const asItIs = { name: "the code as it is", patches: [], finder: { laws: "counter" } } as const;
    expect(await runner.run(asItIs, false)).toMatchObject({ found: false });
  });

  it.each(SAMPLE)("are found: %s", { timeout: 300_000 }, async (name) => {
    const mutant = MUTANTS.find((m) => m.name === name);
    expect(mutant && (await runner.run(mutant, false))).toMatchObject({ mutant: name, found: true });
  });

  it("stand in the source as they say, each under its own name", async () => {
    for (const mutant of MUTANTS) runner.check(mutant);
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
