import { describe, it } from "vitest";
import { groupLaws } from "./group-laws.ts";
import { RUNS } from "./law-subjects.ts";
import { partitionLaws } from "./partition-laws.ts";

describe("laws of a partition's decisions", () => {
  for (const law of partitionLaws) it(law.claim, { timeout: 900_000 }, () => law.check(RUNS));
});

describe("laws of what was written together", () => {
  for (const law of groupLaws) it(law.claim, { timeout: 900_000 }, () => law.check(RUNS));
});
