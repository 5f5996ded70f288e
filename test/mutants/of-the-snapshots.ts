// Bugs in snapshots, above all in the target that makes them whole (I17).

import { inFile, type Mutant, type NamedFinder } from "./mutant.ts";

const by = (named: RegExp): NamedFinder => ({ tests: "test/replica/snapshot-target.test.ts", named });
const target = inFile("src/replica/snapshot/target.ts");

export const ofTheSnapshots: readonly Mutant[] = [
  inFile("src/replica/snapshot/install.ts")("snapshot-target-not-stored", by(/still refuses after a restart/), [
    "this.#step(p, plan, chosen, unsentRead, settings)",
    "this.#step(p, plan, chosen, unsentRead, settings.slice(1))",
  ]),
  inFile("src/replica/repair/merkle-repair.ts")(
    "damaged-index-row-blocks-snapshots",
    { tests: "test/replica/damaged-index.test.ts", named: /'body'/ },
    ["|| counted.badIndexRows.has(leaf)", ""],
  ),
  target("snapshot-target-not-passed-on", by(/copies from a node with half/), [
    "return [own, ...this.#positions.map(({ short }) => short.encode())];",
    "return [own];",
  ]),
  inFile("src/replica/peers/snapshot-barrier.ts")("reachable-peers-count-as-all", by(/source has lost its disk/), [
    "if (!isUp || shownSinceMs",
    "if (!isUp) return true;\n      if (shownSinceMs",
  ]),
];
