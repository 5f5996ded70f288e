import { describe, it } from "vitest";
import { lawsOf } from "../../crdt/contract.test-kit.ts";
import { lawTools, RUNS, subjects } from "./law-subjects.ts";

describe.each([subjects.mortal, subjects.mortalByDots])("laws of $name", (subject) => {
  for (const law of lawsOf(subject, lawTools)) it(law.claim, { timeout: 900_000 }, () => law.check(RUNS));
});
