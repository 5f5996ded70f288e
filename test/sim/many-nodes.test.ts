import { it } from "vitest";
import { SEED, seedsFor } from "../seed.ts";
import { simulate } from "./simulate.ts";

// More seeds: npm run -s sim -- --small --nodes 12 --seeds A..B

// The gate tries one of the two sizes, and the hunt both.
const IN_GATE = SEED % 2 === 0 ? 9 : 12;

it.each(
  [9, 12].flatMap((nodes) =>
    seedsFor(`${nodes} nodes`, { gate: nodes === IN_GATE ? 1 : 0, all: 1 }).map((seed) => [nodes, seed] as const),
  ),
)(
  "%i nodes converge, lose and resurrect nothing, and agree with the naive twin (seed %i)",
  async (nodes, seed) => {
    const result = await simulate({ seed, small: true, nodes, faults: ["cut", "crash", "restart"] });
    if (!result.ok) throw new Error(result.report());
  },
  600_000,
);
