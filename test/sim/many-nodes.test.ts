import { it } from "vitest";
import { simulate } from "./simulate.ts";

// More seeds: npm run -s sim -- --small --nodes 12 --seeds A..B

it.each([9, 12])(
  "%i nodes converge, lose and resurrect nothing, and agree with the naive twin",
  async (nodes) => {
    const result = await simulate({ seed: nodes, small: true, nodes, faults: ["cut", "crash", "restart"] });
    if (!result.ok) throw new Error(result.report());
  },
  600_000,
);
