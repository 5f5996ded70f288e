import { describe, expect, it } from "vitest";
import { SimCluster } from "../cluster.ts";
import { allReady, del, everywhere, get, json, ops, said } from "./kit.ts";

// Who sells from a counter with bounds can't sell more than there is, though its bounds are not everywhere yet.

const inField = (op: object) => ({ op: "update", field: "free", ops: [op] });
const open = (value: number) => ({ op: "bound", value, min: 0 });
const take = { op: "take" };

async function slugOf(response: Awaited<ReturnType<typeof ops>>): Promise<unknown> {
  return response.status === 200 ? 200 : ((await response.json()) as { type: string }).type;
}

describe("places that are taken where the counter has not arrived", () => {
  it("are refused, also in a field of a record that is there, and never sold twice", async () => {
    const cluster = new SimCluster({ seed: 31 });
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      await ops(cluster, "eu", "day", [{ op: "update", field: "name", ops: [{ op: "assign", value: "Monday" }] }]);
      await cluster.converged();
      cluster.cutRegion("ap");
      await ops(cluster, "eu", "day", [inField(open(3))]);
      await ops(cluster, "eu", "seats", [open(3)]);
      const sold = { day: 0, seats: 0 };
      const refused = new Set<unknown>();
      const sell = async (node: string, times: number): Promise<void> => {
        for (let i = 0; i < times; i++)
          for (const [key, op] of [["day", inField(take)] as const, ["seats", take] as const]) {
            const slug = await slugOf(await ops(cluster, node, key, [op]));
            if (slug === 200) sold[key] += 1;
            else refused.add(`${node} ${slug}`);
          }
      };
      await sell("ap", 3);
      expect([...refused]).toEqual(["ap no-bounds"]);
      expect([await get(cluster, "ap", "day"), await get(cluster, "ap", "seats")]).toEqual([{ name: "Monday" }, 404]);
      await sell("eu", 2);
      cluster.heal();
      await cluster.converged();
      for (const node of ["ap", "us", "eu"]) await sell(node, 2);
      expect(sold).toEqual({ day: 3, seats: 3 });
      await cluster.converged();
      expect(await everywhere(cluster, "seats")).toEqual([0, 0, 0]);
    });
  });
});

describe("a counter with bounds", () => {
  it("is taken from and given back to once by each request, and by a batch whole or not at all", async () => {
    const cluster = new SimCluster({ seed: 32 });
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      await ops(cluster, "eu", "seats", [open(5)]);
      await ops(cluster, "eu", "plain", [{ op: "increment", by: 5 }]);
      await cluster.converged();
      for (const [name, list] of Object.entries({ a: [{ ...take, by: 4 }], b: [{ op: "giveBack", by: 2 }] }))
        for (const node of ["eu", "us"])
          expect(await slugOf(await ops(cluster, node, "seats", list, "", { "idempotency-key": name }))).toBe(200);
      await cluster.converged();
      expect(await get(cluster, "eu", "seats")).toBe(3);
      const batch = async (query: string, ...keys: string[]): Promise<string> => {
        const items = keys.map((key) => ({ action: "ops", bucket: "b", key, ops: [take] }));
        const body = JSON.stringify({ items });
        return said(await cluster.request("eu", { method: "POST", path: `/v1/batch${query}`, headers: json, body }));
      };
      expect(await batch("?atomic", "seats", "plain")).toMatch(/^409 .*"type":"no-bounds"/);
      expect(await batch("?atomic", "seats", "none")).toMatch(/^409 .*"type":"no-bounds"/);
      expect(await get(cluster, "eu", "seats")).toBe(3);
      expect(await batch("", "seats", "plain")).toMatch(/^200 .*"value":2.*"type":"no-bounds"/);
      expect(await said(await ops(cluster, "eu", "seats", [{ ...take, by: -1 }]))).toMatch(/^400 .*0 or more/);
    });
  });

  it("says that it has bounds to who begins it again, and to released clients what it always said", async () => {
    const cluster = new SimCluster({ seed: 33 });
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      await ops(cluster, "eu", "seats", [open(5)]);
      await ops(cluster, "eu", "seats", [take]);
      const again = await ops(cluster, "eu", "seats", [open(5)]);
      const problem = { type: "wrong-type", because: "has-bounds", value: 4, min: 0, max: null };
      expect([again.status, await again.json()]).toEqual([409, expect.objectContaining(problem)]);
      await ops(cluster, "eu", "name", [{ op: "assign", value: "Ann" }]);
      const clash = await ops(cluster, "eu", "name", [open(5)]);
      expect(await clash.json()).not.toHaveProperty("because");
    });
  });
});

describe("a delete with the context of a client's last count", () => {
  it.each(["eu", "us"])(
    "at %s takes the shares that nodes have moved since, and leaves a count that it never saw",
    async (node) => {
      const cluster = new SimCluster({ seed: 33 });
      await cluster.kernel.run(async () => {
        await allReady(cluster);
        const contextOf = async (key: string, list: object[]): Promise<Record<string, string>> => {
          const { headers } = await ops(cluster, "eu", key, list);
          return { "starling-context": headers.get("starling-context") ?? "" };
        };
        const whole = await contextOf("whole", [open(50)]);
        const field = await contextOf("field", [inField(open(50))]);
        const sold = await contextOf("sold", [open(50)]);
        // The other nodes ask for their shares only after the cut, so the count stands between two states.
        cluster.cutRegion("eu");
        await ops(cluster, "eu", "counted", [{ ...open(50), sellAlone: true }]);
        const counted = await contextOf("counted", [take]);
        cluster.heal();
        await cluster.kernel.sleep(10_000);
        await ops(cluster, "eu", "sold", [take]);
        await cluster.converged();
        await del(cluster, node, "whole", whole);
        await ops(cluster, node, "field", [{ op: "removeField", field: "free" }], "", field);
        await del(cluster, node, "counted", counted);
        await del(cluster, node, "sold", sold);
        const values = () => Promise.all(["whole", "field", "counted", "sold"].map((key) => get(cluster, node, key)));
        expect(await values()).toEqual([404, 404, 404, expect.any(Number)]);
        await cluster.converged();
        expect(await values()).toEqual([404, 404, 404, expect.any(Number)]);
      });
    },
  );
});
