import { expect, it } from "vitest";
import { fileTally } from "./attachments.ts";
import { liveWithObjects } from "./life.ts";

const SEEDS = [1, 2, 3, 4, 5];

it.each(SEEDS)(
  "no chunk is lost among uploads, copies, deletes, sweeps, cuts and lost disks: seed %i",
  async (seed) => {
    expect(await liveWithObjects(seed)).toBeGreaterThan(0);
  },
);

it("files of records outlast the same life, and share their bytes with objects", async () => {
  await liveWithObjects(1, true);
  expect(fileTally.mustStay).toBeGreaterThan(0);
});
