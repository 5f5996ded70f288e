// Wrong forms of the lines in tokens and contexts, as small patches.

import { type Finder, inFile, type Mutant } from "./mutant.ts";

const by = (named: RegExp): Finder => ({ tests: "test/sim/scenarios/old-tokens.test.ts", named });
const lines = inFile("src/replica/read/vector-summaries.ts");

export const ofTheLines: readonly Mutant[] = [
  lines("token-line-without-digest", by(/a session waits/), ["seen && matches(index, seen, summary, cut) ?", "seen ?"]),
  lines("context-line-without-digest", by(/a set and a counter/), [
    "if (!matches(index, here, summary, cut))",
    "if (false)",
  ]),
  lines("context-covers-later-runs", by(/a set and a counter/), [
    "return filledIn(index, vector, cut, entries);",
    "return vector;",
  ]),
  inFile("src/db/consistency/session.ts")("read-ignores-line", by(/a session waits/), [
    "part.partition === only || isSummary(part)",
    "part.partition === only",
  ]),
];
