import { describe, expect, it } from "vitest";
import { seedsFor } from "../../seed.ts";
import { RandomLife } from "./random-life.ts";

// More seeds: STARLING_PLANE_SEEDS=300 npx vitest run test/cluster/control-plane/campaign.test.ts
const SEEDS = seedsFor("control plane", {
  regression: [
    479067, // an emptied node refuses a write before it has claimed a new Raft log
    519217, // an emptied founder that had only the first snapshot elected itself
  ],
  gate: 4,
  all: 8,
  campaign: process.env.STARLING_PLANE_SEEDS,
});

describe("whatever happens to a cluster, as long as a quorum of logs is left", () => {
  it.each(SEEDS)(
    "it stays one, loses nothing acknowledged, and heals (seed %i)",
    { timeout: 120_000 },
    async (seed) => {
      const life = new RandomLife(seed);
      const ended = await life.run().then(
        () => null,
        (error: unknown) => String(error),
      );
      expect({ ended, broken: life.broken }, life.story.join("\n")).toEqual({ ended: null, broken: [] });
    },
  );
});
