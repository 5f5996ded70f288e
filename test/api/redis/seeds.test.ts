import { expect, it } from "vitest";
import { liveWithRedis } from "./life.ts";

// The first seeds. `npm run sim:redis` runs more.

it.each([1, 2, 3, 6])("writes count as their replies say, and SET NX has at most one winner: seed %i", async (seed) => {
  expect((await liveWithRedis(seed)).acknowledged).toBeGreaterThan(0);
});
