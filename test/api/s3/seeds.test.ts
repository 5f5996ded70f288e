import { expect, it } from "vitest";
import { seedsFor } from "../../seed.ts";
import { fileTally } from "./attachments.ts";
import { liveWithObjects } from "./life.ts";

const REGRESSION_SEEDS = [1];
/** A node is not ready yet when this seed's steps end. */
const ENDS_AFTER_RESTART = 357_871;
const SEEDS = seedsFor("S3", { regression: [...REGRESSION_SEEDS, ENDS_AFTER_RESTART], gate: 3, all: 10 });

it.each(SEEDS)(
  "no chunk is lost among uploads, copies, deletes, sweeps, cuts and lost disks: seed %i",
  async (seed) => {
    const checked = await liveWithObjects(seed);
    if (REGRESSION_SEEDS.includes(seed)) expect(checked).toBeGreaterThan(0);
  },
);

it.each(seedsFor("files", { regression: REGRESSION_SEEDS, gate: 1, all: 3 }))(
  "files of records outlast the same life, and share their bytes with objects: seed %i",
  async (seed) => {
    await liveWithObjects(seed, true);
    if (REGRESSION_SEEDS.includes(seed)) expect(fileTally.mustStay).toBeGreaterThan(0);
  },
);
