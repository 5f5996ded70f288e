import { describe, expect, it } from "vitest";
import { SimCluster } from "../cluster.ts";
import { founded } from "../homes.ts";
import { allReady, del, everywhere, get, json, ops, put } from "./kit.ts";

const HOUR = 3_600_000;
const clocks = (offsets: Record<string, number>) =>
  Object.entries(offsets).map(([name, offsetMs]) => ({ name, region: name, clock: { offsetMs } }));
const add = (c: SimCluster, node: string, key: string, element: string, query = "") =>
  ops(c, node, key, [{ op: "add", elements: [element] }], query);

async function allGone(cluster: SimCluster, withinMs: number): Promise<void> {
  const records = (): number[] => cluster.names.map((name) => cluster.replica(name).status().records);
  await cluster.until(() => records().every((count) => count === 0), withinMs, "what is over was removed");
}

describe("a node whose clock is an hour ahead", () => {
  it("of two: removes nothing before it is over by both clocks, and everything then", async () => {
    const cluster = new SimCluster({ seed: 5, nodes: clocks({ eu: 0, us: HOUR }) });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      await put(cluster, "eu", "session", "ann", "?ttl=5m");
      expect(await get(cluster, "eu", "session")).toBe("ann");
      await cluster.kernel.sleep(240_000);
      expect(await get(cluster, "eu", "session")).toBe("ann");
      await allGone(cluster, 300_000);
    });
  });

  it("of three, all well: does not empty a record because its clock was set wrongly a moment ago", async () => {
    const cluster = new SimCluster({ seed: 7 });
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      await cluster.kernel.sleep(20_000);
      await add(cluster, "eu", "cart", "tea", "?ttl=30m");
      await cluster.converged();
      // Until its peers have told it their time again, which takes a second or two, it believes its own.
      cluster.member("us").node?.clock.jump(HOUR);
      await add(cluster, "us", "cart", "milk");
      await cluster.kernel.sleep(5_000);
      expect(await everywhere(cluster, "cart")).toEqual(Array(3).fill(["milk", "tea"]));
    });
  });

  it("of three: replaces a record that it takes for ended, where the client names what it had read", async () => {
    const cluster = new SimCluster({ seed: 7 });
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      await cluster.kernel.sleep(20_000);
      const written = await put(cluster, "eu", "order", "placed", "?ttl=30m");
      await cluster.converged();
      cluster.member("us").node?.clock.jump(HOUR);
      const context = written.headers.get("starling-context") ?? "";
      await put(cluster, "us", "order", "paid", "?ttl=30m", { "starling-context": context });
      await cluster.kernel.sleep(5_000);
      expect(await everywhere(cluster, "order")).toEqual(["paid", "paid", "paid"]);
      const read = await cluster.request("ap", { method: "GET", path: "/v1/kv/b/order" });
      expect(read.headers.get("starling-conflict")).toBeNull();
    });
  });

  it("of three: nor when it restarts while another one is down", async () => {
    const cluster = new SimCluster({ seed: 6, nodes: clocks({ eu: 0, us: HOUR, ap: 0 }) });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      await cluster.kernel.sleep(10_000);
      await add(cluster, "eu", "cart", "tea", "?ttl=30m");
      await cluster.converged();
      cluster.crash("ap");
      cluster.crash("us");
      cluster.start("us");
      await cluster.kernel.sleep(30_000);
      await add(cluster, "us", "cart", "milk");
      await cluster.kernel.sleep(5_000);
      expect(await get(cluster, "eu", "cart")).toEqual(["milk", "tea"]);
    });
  });

  it("by 37 hours, for a minute: goes on to know the requests that it has taken", async () => {
    const cluster = new SimCluster({ seed: 9 });
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      const count = () => ops(cluster, "us", "n", [{ op: "increment" }], "", { "idempotency-key": "one" });
      await count();
      cluster.member("us").node?.clock.jump(37 * HOUR);
      await cluster.kernel.sleep(60_000);
      cluster.member("us").node?.clock.jump(-37 * HOUR);
      // What it has in memory is no proof.
      cluster.crash("us");
      cluster.start("us");
      await cluster.until(() => cluster.member("us").running !== null, 20_000, "us is back");
      await cluster.converged();
      await count();
      expect(await get(cluster, "us", "n")).toBe(1);
    });
  });

  it("and is alone: keeps on its disk what the time that passed doesn't end", async () => {
    const cluster = new SimCluster({ seed: 8, nodes: clocks({ eu: 0 }) });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await put(cluster, "eu", "session", "ann", "?ttl=10m");
      cluster.member("eu").node?.clock.jump(HOUR);
      expect(await get(cluster, "eu", "session")).toBe(404);
      await put(cluster, "eu", "other", "x", "?ttl=10s");
      await cluster.kernel.sleep(60_000);
      cluster.member("eu").node?.clock.jump(-HOUR);
      expect(await get(cluster, "eu", "session")).toBe("ann");
      await allGone(cluster, 3_700_000);
    });
  });
});

describe("a record that one side of a cut keeps alive, while it ends on the other", () => {
  it("is whole after the cut, with what the other side began there, and each part ends in its time", async () => {
    const cluster = new SimCluster({ seed: 4 });
    await cluster.kernel.run(async () => {
      await founded(cluster);
      for (const key of ["cart", "emptied"])
        for (const item of ["tea", "milk"]) await add(cluster, "us", key, item, "?ttl=20s");
      await cluster.converged();
      cluster.cutRegion("us");
      for (let i = 0; i < 4; i++) {
        await cluster.kernel.sleep(10_000);
        for (const key of ["cart", "emptied"]) await add(cluster, "eu", key, `bread ${i}`, "?ttl=20s");
      }
      const bread = ["bread 0", "bread 1", "bread 2", "bread 3"];
      expect(await get(cluster, "eu", "cart")).toEqual([...bread, "milk", "tea"]);
      expect(await get(cluster, "us", "cart")).toBe(404);
      // Whoever writes here has seen nothing. The second write says the end again for what the first one wrote.
      for (const key of ["cart", "emptied"]) {
        await add(cluster, "us", key, "cheese", "?ttl=10m");
        await add(cluster, "us", key, "salt");
        expect(await get(cluster, "us", key)).toEqual(["cheese", "salt"]);
      }
      await del(cluster, "us", "emptied");
      cluster.heal();
      await cluster.converged();
      expect(await everywhere(cluster, "cart")).toEqual(Array(3).fill([...bread, "cheese", "milk", "salt", "tea"]));
      expect(await everywhere(cluster, "emptied")).toEqual(Array(3).fill([...bread, "milk", "tea"]));
      await cluster.kernel.sleep(30_000);
      expect(await everywhere(cluster, "cart")).toEqual(Array(3).fill(["cheese", "salt"]));
      await allGone(cluster, 700_000);
      await cluster.converged();
    });
  });
});

describe("an undo of values that had an end", () => {
  it("brings them back with it, and not at all after it", async () => {
    const cluster = new SimCluster({ seed: 15 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      cluster.cutRegion("us");
      for (const key of ["late", "soon"])
        for (const [node, name] of [
          ["eu", "ann"],
          ["us", "anna"],
        ] as const)
          await put(cluster, node, key, name, "?ttl=60s");
      const endMs = cluster.kernel.nowMs + 60_000;
      cluster.heal();
      await cluster.converged();
      const { conflicts } = (await cluster.getJson("eu", "/v1/conflicts")) as {
        conflicts: { id: string; key: string }[];
      };
      const undo = async (key: string): Promise<number> => {
        const id = encodeURIComponent(conflicts.find((one) => one.key === key)?.id ?? "");
        const path = `/v1/conflicts/${id}/undo`;
        return (await cluster.request("eu", { method: "POST", path, headers: json, body: "{}" })).status;
      };
      for (const key of ["late", "soon"]) await del(cluster, "eu", key);
      expect(await undo("soon")).toBe(200);
      await cluster.converged();
      expect(await everywhere(cluster, "soon")).not.toContain(404);
      await cluster.until(() => cluster.kernel.nowMs > endMs + 100, 60_000, "the end came");
      expect(await everywhere(cluster, "soon")).toEqual([404, 404, 404]);
      expect(await undo("late")).toBe(409);
      expect(await everywhere(cluster, "late")).toEqual([404, 404, 404]);
    });
  });
});
