import { describe, expect, it } from "vitest";
import { recover } from "../../../src/cluster/control-plane/quorum-recovery.ts";
import { present } from "../../../src/kernel/assert.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { parseRegion } from "../../../src/kernel/ids.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { agreed, alike, elected, get, inCluster, planeOf, planes, put, startOne, voters } from "./clusters.ts";
import { joinWish, tokenWish } from "./joining.ts";

const BOTH_REGIONS = /node\.region is sa, but test has ap in region ap.*set node\.region = "ap".*--replace ap/;

const inSa = (config: Config): Config => ({ ...config, node: { ...config.node, region: parseRegion("sa") } });
const joinedInSa = (config: Config): Config => ({
  ...inSa(config),
  cluster: { ...config.cluster, owners: [], start: { kind: "joined" } },
});

async function withoutAp(cluster: SimCluster): Promise<void> {
  await cluster.startAll();
  await voters(cluster, cluster.names.length);
  expect(await put(cluster, "ap", "k")).toBe(204);
  await cluster.converged();
  await cluster.stop("ap");
  await elected(cluster);
}

async function failureOf(cluster: SimCluster, name: string): Promise<string | null> {
  await cluster.until(() => cluster.member(name).failure !== null, 30_000, `${name} has ended`);
  return cluster.member(name).failure;
}

async function recoverIn(cluster: SimCluster, config: Config): Promise<void> {
  const { spec, host } = cluster.member(config.node.id);
  const node = cluster.kernel.makeEnv({ ...spec, host });
  await recover({ config, env: node.env, voters: [config.node.id], cluster: "test" }).finally(() => node.crash());
}

describe("a member whose settings contradict the agreed state", () => {
  it("doesn't start with another region or salt, and starts again with the agreed ones", () =>
    inCluster(3, async (cluster) => {
      await withoutAp(cluster);
      const started: string[] = [];
      cluster.onNodeStarted = (name) => started.push(name);
      cluster.start("ap", inSa);
      expect(await failureOf(cluster, "ap")).toMatch(BOTH_REGIONS);
      await expect(recoverIn(cluster, inSa(cluster.config("ap")))).rejects.toThrow(BOTH_REGIONS);
      const salt = utf8("another salt, as long as one has to be");
      cluster.start("ap", (config) => ({ ...config, cluster: { ...config.cluster, salt } }));
      expect(await failureOf(cluster, "ap")).toMatch(/cluster\.salt isn't the salt of test/);
      expect(started).toEqual([]);
      await startOne(cluster, "ap");
      await alike(cluster);
      expect(await get(cluster, "ap", "k")).toBe(200);
    }));

  it("serves nothing and claims nothing if it learns that later, and ends once a leader confirms it", () =>
    inCluster(3, async (cluster) => {
      await withoutAp(cluster);
      await cluster.stop("us");
      await cluster.until(() => planeOf(cluster, "eu").status().leader === null, 20_000, "nobody leads");
      const before = planeOf(cluster, "eu").state?.members.get("ap");
      cluster.wipe("ap");
      cluster.start("ap", joinedInSa);
      const hasNoticed = (): boolean => BOTH_REGIONS.test(cluster.member("ap").running?.plane.waitsFor ?? "");
      await cluster.until(hasNoticed, 20_000, "it has heard the state");
      expect([await put(cluster, "ap", "k"), await get(cluster, "ap", "k")]).toEqual([503, 503]);
      const agreedRegion = { id: "ap", region: "ap" };
      expect(await cluster.getJson("eu", "/cluster/status")).toMatchObject({ nodes: [agreedRegion, {}, {}] });
      const upgrade = await cluster.getJson("eu", "/cluster/upgrade");
      expect(upgrade).toMatchObject({ nodes: [{ ...agreedRegion, configuredRegion: "sa" }, {}, {}] });
      cluster.start("us");
      expect(await failureOf(cluster, "ap")).toMatch(BOTH_REGIONS);
      expect(planeOf(cluster, "eu").state?.members.get("ap")?.instance).toBe(before?.instance);
    }));
});

describe("a node moves to another region", () => {
  it("by taking its own place, even if it hears of its former self first", () =>
    inCluster(
      3,
      async (cluster) => {
        await withoutAp(cluster);
        // Three of five voters agree on the join, and us doesn't hear of it.
        await cluster.stop("us");
        await elected(cluster);
        const wallMs = Math.floor(present(cluster.member("eu").node, "it runs").env.clock.wallMs());
        await agreed(cluster, "eu", tokenWish(cluster, 1, wallMs));
        await agreed(cluster, "eu", joinWish(cluster, { name: "ap", region: "sa", replace: "ap" }));
        for (const knowing of ["eu", "af", "au"]) for (const name of ["us", "ap"]) cluster.kernel.cut(knowing, name);
        cluster.wipe("ap");
        cluster.start("us");
        cluster.start("ap", joinedInSa);
        const hasHeard = (): boolean => BOTH_REGIONS.test(cluster.member("ap").running?.plane.waitsFor ?? "");
        await cluster.until(hasHeard, 20_000, "it has heard the old state");
        cluster.heal();
        const isActive = (): boolean =>
          cluster.member("ap").running?.plane.state?.members.get("ap")?.state === "active";
        await cluster.until(isActive, 60_000, "it is active");
        expect(planeOf(cluster, "eu").state?.members.get("ap")?.region).toBe("sa");
        await cluster.converged();
        expect(await get(cluster, "ap", "k")).toBe(200);
      },
      { nodes: ["eu", "us", "ap", "af", "au"].map((name) => ({ name, region: name })) },
    ));

  it("by a recovery, if it is the only member", () =>
    inCluster(
      3,
      async (cluster) => {
        await cluster.startAll();
        await elected(cluster);
        expect(await put(cluster, "eu", "k")).toBe(204);
        await cluster.stop("eu");
        cluster.start("eu", inSa);
        expect(await failureOf(cluster, "eu")).toContain("`starling recover --voters eu --cluster test`");
        await recoverIn(cluster, inSa(cluster.config("eu")));
        cluster.start("eu", inSa);
        await cluster.until(() => planes(cluster)[0]?.status().leader === "eu", 20_000, "it leads again");
        expect(planeOf(cluster, "eu").state?.members.get("eu")?.region).toBe("sa");
        expect(await get(cluster, "eu", "k")).toBe(200);
      },
      { nodes: [{ name: "eu", region: "eu" }] },
    ));
});
