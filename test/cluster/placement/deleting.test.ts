import { describe, expect, it } from "vitest";
import type { SimCluster } from "../../sim/cluster.ts";
import { settled } from "../../sim/homes.ts";
import { type Ask, clientAt, numbered, OUTSIDE, puts, withHome } from "./records-kit.ts";

const RECORDS = 1_000;
const left = async (ask: Ask): Promise<number> => (await ask("DELETE /v1/kv/homed?all&dryRun")).json.records;

/** Begins a deletion at a node that is near the holders, so that the next request comes while it runs. */
async function begun(c: SimCluster, ask: Ask): Promise<string> {
  await ask("POST /v1/batch", { items: puts("homed", numbered(RECORDS)) });
  await settled(c);
  const { status, headers } = await ask("DELETE /v1/kv/homed?all");
  expect(status).toBe(202);
  return headers.get("location") ?? "";
}

describe("a deletion in a home", () => {
  it("is cancelled in all shards, and shows the sum of what they have deleted", () =>
    withHome(1, { regions: { eu: 1 }, shards: 2 }, async (c) => {
      const ask = clientAt(c, "eu1");
      const operation = await begun(c, ask);
      expect((await ask(`DELETE ${operation}`)).json.state).toBe("cancelled");
      await c.kernel.sleep(2_000);
      const records = await left(ask);
      expect(records).toBeGreaterThan(0);
      expect((await ask(`GET ${operation}`)).json).toMatchObject({
        state: "cancelled",
        progress: { done: RECORDS - records },
      });
    }));

  it("waits for the only holder of a shard, and doesn't begin without one", () =>
    withHome(2, { regions: { eu: 1 }, shards: 2 }, async (c) => {
      const ask = clientAt(c, "eu1");
      const operation = await begun(c, ask);
      c.crash("eu2", "machine");
      const problems = [expect.stringMatching(/^shard eu\.\d: /)];
      expect((await ask(`GET ${operation}`)).json).toMatchObject({ state: "running", problems, waitsFor: ["eu2"] });
      await c.kernel.sleep(5_000);

      await ask("POST /v1/batch", { items: puts("homed", numbered(10, "new")) });
      const kept = async (): Promise<unknown[]> => (await ask("GET /v1/kv/homed?partial")).json.items;
      const before = await kept();
      expect(await clientAt(c, OUTSIDE)("DELETE /v1/kv/homed?all")).toMatchObject({
        status: 503,
        json: { type: "no-holder" },
      });
      await c.kernel.sleep(1_000);
      expect([before.length > 0, await kept()]).toEqual([true, before]);

      c.start("eu2");
      await c.kernel.sleep(20_000);
      expect((await ask(`GET ${operation}`)).json.state).toBe("done");
      expect(await left(ask)).toBe(before.length);
    }));
});
