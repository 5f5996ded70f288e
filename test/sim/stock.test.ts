import { describe, expect, it } from "vitest";
import { forEachSeed, nameSeeds, seedsFor } from "../seed.ts";
import { sellStock } from "./stock.ts";

/** More: STOCK_SEEDS=2000 npx vitest run test/sim/stock.test.ts */
const SEEDS = seedsFor("stock", { gate: 16, all: 30, campaign: process.env.STOCK_SEEDS });
const TIMEOUT_MS = 36_000_000;

describe(`nodes that sell from one counter with bounds (${nameSeeds(SEEDS)})`, () => {
  it(
    "none sells what isn't there, and connected nodes sell all that no disk forgot",
    async () => {
      const sum = { stock: 0, left: 0 };
      await forEachSeed(SEEDS, async (seed) => {
        const { violations, faults, stock, left, isForgotten } = await sellStock(seed);
        expect(violations, `with ${faults}`).toEqual([]);
        if (isForgotten) return;
        expect(left, `left of ${stock} with ${faults}`).toBeLessThanOrEqual(stock * 0.05);
        sum.stock += stock;
        sum.left += left;
      });
      console.log(`sold ${sum.stock - sum.left} of ${sum.stock} where no disk forgot anything`);
      expect(sum.left).toBeLessThanOrEqual(sum.stock * 0.05);
    },
    TIMEOUT_MS,
  );
});
