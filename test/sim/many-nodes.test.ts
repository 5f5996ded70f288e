import { it } from "vitest";
import { seedsFor } from "../seed.ts";
import { simulate } from "./simulate.ts";

// More seeds: npm run -s sim -- --small --nodes 12 --seeds A..B

it.each(
  [9, 12].flatMap((nodes) => seedsFor(`${nodes} nodes`, { gate: 1, all: 1 }).map((seed) => [nodes, seed] as const)),
)(
  "%i nodes converge, lose and resurrect nothing, and agree with the naive twin (seed %i)",
  async (nodes, seed) => {
    const result = await simulate({ seed, small: true, nodes, faults: ["cut", "crash", "restart"] });
    if (!result.ok) throw new Error(result.report());
  },
  600_000,
);
