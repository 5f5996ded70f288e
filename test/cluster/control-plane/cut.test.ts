import { describe, expect, it } from "vitest";
import { PROFILES } from "../../../gossip/index.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { agreed, alike, another, elected, inCluster, POLICY, planeOf, voters } from "./clusters.ts";

// Members that gossip calls alive, and that don't reach each other.

async function setPolicy(cluster: SimCluster, name: string): Promise<{ status: number; slug: string | undefined }> {
  const response = await cluster.request(name, {
    method: "PUT",
    path: "/v1/policies/carts?timeoutMs=1000",
    headers: { "content-type": "application/json" },
    body: '{"show":"siblings"}',
  });
  return { status: response.status, slug: /"type":"([^"]+)"/.exec(await response.text())?.[1] };
}

describe("a voter", () => {
  it("that alone doesn't reach the leader hears what is agreed, reads and proposes through another one", () =>
    inCluster(7, async (cluster) => {
      await cluster.startAll();
      await voters(cluster, 3);
      const leader = await elected(cluster);
      const far = another(cluster, leader);
      cluster.kernel.cut(leader, far);
      await agreed(cluster, leader, POLICY);
      await alike(cluster);
      await cluster.until(() => planeOf(cluster, far).status().leader === null, 10_000, "it has lost the leader");
      await agreed(cluster, far, { ...POLICY, bucket: "far" }, 10_000);
      await agreed(cluster, leader, { ...POLICY, bucket: "near" });
      expect([...(await planeOf(cluster, far).read(5_000)).policies.keys()]).toContain("near");
      expect(planeOf(cluster, leader).status().role).toBe("leader");
    }));

  it("that reaches nobody refuses changes, also while gossip still calls the others alive", () => {
    // Which takes long to call somebody dead.
    const config = (its: Config): Config => ({ ...its, gossip: { ...its.gossip, profile: PROFILES.geo } });
    const run = async (cluster: SimCluster): Promise<void> => {
      await cluster.startAll();
      await voters(cluster, 3);
      const leader = await elected(cluster);
      const lost = another(cluster, leader);
      cluster.cutRegion(lost);
      await cluster.until(() => planeOf(cluster, lost).status().leader === null, 10_000, "it has lost the leader");
      for (let second = 0; second < 20; second++) {
        expect(await setPolicy(cluster, lost)).toEqual({ status: 503, slug: "no-leader" });
        await expect(planeOf(cluster, lost).read(500)).rejects.toThrow("the group has no leader now: try again");
      }
    };
    return inCluster(8, run, { config });
  });
});
