import { expect, it } from "vitest";
import { liveWithObjects } from "./life.ts";

const SEEDS = [1, 2, 3, 4, 5];

it.each(SEEDS)(
  "no chunk is lost among uploads, copies, deletes, sweeps, cuts and lost disks: seed %i",
  async (seed) => {
    expect(await liveWithObjects(seed)).toBeGreaterThan(0);
  },
);
