import { expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { allReady, del, everywhere, get, ops, put } from "./kit.ts";

// A machine may start with any time. Its node finds that out one round trip after its links are up.

const HOUR = 3_600_000;
const nodesWith = (offsetMs: number, names = ["eu", "us", "ap"]) => ({
  nodes: names.map((name) => ({ name, region: name, clock: { offsetMs: name === "us" ? offsetMs : 0 } })),
});

/** Resolves in the first millisecond in which us takes requests again. */
async function restart(c: SimCluster): Promise<void> {
  c.crash("us");
  c.start("us");
  while (c.member("us").running === null) await c.kernel.sleep(1);
}

it("a node that starts with its clock ahead hides no valid record, and removes what clients remove", () =>
  inCluster(
    1,
    async (c) => {
      await allReady(c);
      await ops(c, "eu", "members", [{ op: "add", elements: ["ann", "bob"] }], "?ttl=30m");
      for (const key of ["session", "notice"]) await put(c, "eu", key, 1, "?ttl=30m");
      await c.converged();
      await restart(c);
      const writes = [ops(c, "us", "members", [{ op: "remove", elements: ["bob"] }]), del(c, "us", "session")];
      const reads: Promise<unknown>[] = [];
      for (let i = 0; i < 200; i++) {
        reads.push(get(c, "us", "notice"));
        await c.kernel.sleep(10);
      }
      expect(new Set(await Promise.all(reads))).toEqual(new Set([1]));
      expect((await Promise.all(writes)).map(({ status }) => status)).toEqual([200, 204]);
      await c.converged();
      expect(await everywhere(c, "members")).toEqual([["ann"], ["ann"], ["ann"]]);
      expect(await everywhere(c, "session")).toEqual([404, 404, 404]);
    },
    nodesWith(HOUR),
  ));

it("a node that starts with its clock behind gives a record its whole time, and other writes don't wait", () =>
  inCluster(
    1,
    async (c) => {
      await allReady(c);
      await restart(c);
      const expiring = put(c, "us", "session", 1, "?ttl=30m");
      expect((await put(c, "us", "plain", 1)).status).toBe(204);
      expect(c.replica("us").status().clock.clocks).toBeLessThan(3);
      expect((await expiring).status).toBe(204);
      await c.converged();
      expect(await everywhere(c, "session")).toEqual([1, 1, 1]);
    },
    nodesWith(-HOUR),
  ));

it.each([
  ["is cut off", ["eu", "us", "ap"]],
  ["is the only one", ["us"]],
])("a node that %s when it starts goes on with its own clock", (_, names) =>
  inCluster(
    1,
    async (c) => {
      await allReady(c);
      c.cutRegion("us");
      await restart(c);
      expect((await put(c, "us", "session", 1, "?ttl=30m")).status).toBe(204);
      expect(await get(c, "us", "session")).toBe(1);
    },
    nodesWith(0, names),
  ),
);
