import { describe, expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { seedsFor } from "../../seed.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { agreed, alike, elected, get, inCluster, POLICY, planeOf, planes, put, startOne, voters } from "./clusters.ts";

function instanceOf(cluster: SimCluster, asked: string, of: string): string | null {
  return planeOf(cluster, asked).state?.members.get(of)?.instance ?? null;
}

describe("the founding", () => {
  it("is one node's; the others claim their places and come to vote", () =>
    inCluster(1, async (cluster) => {
      await cluster.startAll();
      expect([...(await voters(cluster, 3))].sort()).toEqual(["ap", "eu", "us"]);
      await alike(cluster);
      const members = present(planeOf(cluster, "eu").state, "it was founded").members;
      for (const { state, role, instance, addresses } of members.values()) {
        expect({ state, role }).toEqual({ state: "active", role: "voter" });
        expect(instance).toMatch(/^[0-9a-f]{32}$/);
        expect(addresses.peer).toMatch(/:7003$/);
      }
      expect(new Set([...members.values()].map(({ instance }) => instance)).size).toBe(3);
    }));

  it.each(["eu", "us", "ap"])(
    "shows a voter where its vote counts: the leader may die as soon as %s shows three",
    (at) =>
      inCluster(10, async (cluster) => {
        await cluster.startAll();
        const roles = async (): Promise<string[]> => {
          const { nodes } = (await cluster.getJson(at, "/cluster/nodes")) as { nodes: { role: string }[] };
          return nodes.map(({ role }) => role);
        };
        while (String(await roles()) !== "voter,voter,voter") await cluster.kernel.sleep(10);
        const leader = present(
          cluster.names.find((name) => planeOf(cluster, name).status().role === "leader"),
          "somebody took them in",
        );
        cluster.crash(leader);
        expect(await elected(cluster)).not.toBe(leader);
      }),
  );

  it.each([1, 2, 3])("makes nodes ready when any one of them may die (seed %i)", (seed) =>
    inCluster(20 + seed, async (cluster) => {
      await cluster.startAll();
      const isReady = async (name: string): Promise<boolean> =>
        (await cluster.request(name, { method: "GET", path: "/health/ready" })).status === 200;
      while (!(await Promise.all(cluster.names.map(isReady))).every(Boolean)) await cluster.kernel.sleep(10);
      const leader = present(
        cluster.names.find((name) => planeOf(cluster, name).status().role === "leader"),
        "one leads",
      );
      cluster.crash(leader);
      expect(await elected(cluster)).not.toBe(leader);
    }),
  );

  it("waits for more than half of the other owners, in whatever order they start, and accepts no write meanwhile", () =>
    inCluster(2, async (cluster) => {
      cluster.start("ap");
      cluster.start("eu");
      await cluster.until(() => cluster.member("ap").running !== null, 20_000, "ap is up");
      await cluster.kernel.sleep(30_000);
      expect(planeOf(cluster, "ap").state).toBeNull();
      expect(planeOf(cluster, "ap").waitsFor).toMatch(/waiting for .*us/);
      expect(await put(cluster, "ap", "k")).toBe(503);
      cluster.start("us");
      await voters(cluster, 3);
    }));

  it.each(seedsFor("bootstrap", { gate: 5, all: 10 }))(
    "of the expected number, whoever comes when, makes one cluster (seed %i)",
    (seed) =>
      inCluster(
        seed,
        async (cluster) => {
          const rng = seededRng(seed);
          for (const name of [...cluster.names].sort(() => rng.below(3) - 1)) {
            cluster.start(name);
            await cluster.kernel.sleep(rng.below(4_000));
          }
          await voters(cluster, 3);
          await alike(cluster, 60_000);
          expect(planes(cluster)).toHaveLength(3);
          await cluster.until(() => cluster.whyNotConverged() === null, 60_000, "all own");
          expect(await put(cluster, "us", "k")).toBe(204);
        },
        { config: expecting(3) },
      ),
  );

  it("of an expected number that never comes is waited for, and no data is taken", () =>
    inCluster(
      3,
      async (cluster) => {
        cluster.start("eu");
        cluster.start("us");
        await cluster.kernel.sleep(60_000);
        for (const plane of planes(cluster)) expect(plane.state).toBeNull();
        expect(planeOf(cluster, "eu").waitsFor).toMatch(/waiting for 3 nodes.*2 are there/);
        expect(await put(cluster, "eu", "k")).toBe(503);
      },
      { config: expecting(3) },
    ));
});

function expecting(count: number): (config: Config) => Config {
  return (config) => ({ ...config, cluster: { ...config.cluster, owners: [], start: { kind: "expect", count } } });
}

describe("a member whose directory was emptied", () => {
  it.each(["us", "ap"])(
    "comes back without a vote until it has been taken in again, and nothing is lost (%s)",
    (name) =>
      inCluster(4, async (cluster) => {
        await cluster.startAll();
        await voters(cluster, 3);
        await agreed(cluster, "eu", POLICY);
        expect(await put(cluster, name, "k")).toBe(204);
        await cluster.converged();
        const before = instanceOf(cluster, "eu", name);
        const { incarnation, id } = present(planeOf(cluster, "eu").state, "founded").cluster;
        cluster.crash(name);
        cluster.wipe(name);
        cluster.start(name);
        await cluster.until(
          () => {
            const after = instanceOf(cluster, "eu", name);
            return after !== null && after !== before;
          },
          60_000,
          "its new log is known",
        );
        await voters(cluster, 3, 120_000);
        await alike(cluster);
        await cluster.converged();
        expect(planeOf(cluster, name).state?.policies.has("carts")).toBe(true);
        expect(planeOf(cluster, name).state?.cluster).toMatchObject({ incarnation, id });
      }),
  );

  it.each([0, 1])(
    "says of nothing that it isn't there before it has its copy again, after %i further restarts",
    (restarts) =>
      inCluster(12, async (cluster) => {
        await cluster.startAll();
        await voters(cluster, 3);
        expect(await put(cluster, "us", "k")).toBe(204);
        await cluster.converged();
        cluster.crash("us");
        cluster.wipe("us");
        for (let i = 0; i <= restarts; i++) {
          cluster.crash("us");
          await startOne(cluster, "us");
          // It has heard of its cluster, and hardly begun to copy.
          while (planeOf(cluster, "us").state === null) await cluster.kernel.sleep(1);
        }
        const seen = new Set<number>();
        for (let status = 0; status !== 200; await cluster.kernel.sleep(5)) {
          status = await get(cluster, "us", "k");
          seen.add(status);
        }
        expect([...seen]).toEqual([503, 200]);
      }),
  );

  it("never elects a leader that lacks what was committed: alone with one that was cut off, it decides nothing", () =>
    inCluster(5, async (cluster) => {
      await cluster.startAll();
      await voters(cluster, 3);
      const leader = await elected(cluster);
      const [behind = "", emptied = ""] = cluster.names.filter((name) => name !== leader);
      cluster.cutNode(behind);
      await cluster.kernel.sleep(3_000);
      await agreed(cluster, leader, POLICY);
      cluster.crash(emptied);
      cluster.wipe(emptied);
      cluster.crash(leader);
      cluster.heal();
      cluster.start(emptied);
      await cluster.kernel.sleep(60_000);
      for (const name of [behind, emptied]) expect(planeOf(cluster, name).status().role).not.toBe("leader");
      cluster.start(leader);
      await voters(cluster, 3, 120_000);
      const hasAll = (): boolean => planes(cluster).every((plane) => plane.state?.policies.has("carts"));
      await cluster.until(hasAll, 60_000, "what was committed is everywhere");
      expect(planes(cluster)).toHaveLength(3);
    }));
});
