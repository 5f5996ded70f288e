// Plausible wrong forms of the deferred writes of large rows.

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const store = inFile("src/replica/rows/delta-rows.ts");
const table = inFile("src/replica/rows/deferred-rows.ts");

const by = (named: RegExp): Finder => ({ tests: "test/replica/delta-rows.test.ts", named });

export const ofTheLargeRows: readonly Mutant[] = [
  store("deferred-read-mixes-commits", by(/show a commit as a whole/), ["    this.#lastEnded.next = current;\n", ""]),
  store("deferred-before-durable", by(/if a commit fails/), [
    "      await this.#inner.commit(commit);\n      this.#deferred.apply(deferred);",
    "      this.#deferred.apply(deferred);\n      await this.#inner.commit(commit);",
  ]),
  table("deferred-totals-only-grow", by(/are few if/), ["    this.#count(row, -1);\n", ""]),
  table("deferred-under-a-garbled-key", by(/flipped bit/), ["    if (garbled) this.totals.garbled += sign;\n", ""]),
];
