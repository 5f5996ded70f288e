import { describe, it } from "vitest";
import { lawsOf } from "../../crdt/contract.test-kit.ts";
import { lawTools, RUNS, subjects } from "./law-subjects.ts";

// Subjects whose laws take longer have a file of their own, which runs beside this one.
const { counter, bounded, set, map, mortal, mortalByDots, ...others } = subjects;

describe.each(Object.values(others))("laws of the $name", (subject) => {
  for (const law of lawsOf(subject, lawTools)) it(law.claim, { timeout: 900_000 }, () => law.check(RUNS));
});
