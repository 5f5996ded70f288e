import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { LEVEL_KNOWN } from "../../../src/kernel/features.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { type SimCluster, THREE_REGIONS } from "../../sim/cluster.ts";
import { agreed, alike, another, elected, inCluster, POLICY, planeOf, startOne, voters } from "./clusters.ts";

// No leader sends entries to these members, so their logs stay behind the state that others tell them.

const BY = { by: "tester", reason: null, ifVersion: null } as const;
const FOUR = [...THREE_REGIONS, { name: "eu2", region: "eu" }];

async function healthAt(cluster: SimCluster, name: string): Promise<unknown> {
  return JSON.parse(await (await cluster.request(name, { method: "GET", path: "/cluster/health" })).text());
}

function elsewhere(config: Config): Config {
  const advertise = { ...config.client.advertise, port: 8001 };
  return { ...config, node: { ...config.node, zone: "b" }, client: { ...config.client, advertise } };
}

it("a former voter is healthy after a restart, and announces its level, its addresses and its zone", () =>
  inCluster(
    5,
    async (cluster) => {
      await cluster.startAll();
      const seated = await voters(cluster, 3);
      const leader = await elected(cluster);
      const former = present(seated.filter((id) => id !== leader)[0], "three vote");
      const autopilot = { on: false, deadAfterMs: 60_000, stabiliseMs: 10_000, votersMax: 3 } as const;
      await agreed(cluster, leader, { kind: "set-autopilot", settings: autopilot, ...BY });
      await agreed(cluster, leader, { kind: "demote", member: former, to: "none", ...BY });
      await voters(cluster, 2);
      await agreed(cluster, leader, POLICY);
      await alike(cluster);
      await cluster.stop(former);
      const member = () => present(planeOf(cluster, leader).state?.members.get(former), "it is a member");
      const { instance, addresses, weight, zone } = member();
      // The same program can't announce a lower level, but one that differs shows the same.
      const said = { instance: present(instance, "it has a log"), addresses, weight, zone };
      const protocol = { min: 1, max: LEVEL_KNOWN + 1 };
      await agreed(cluster, leader, { kind: "update-member", member: former, ...said, protocol, ...BY });

      cluster.start(former, elsewhere);
      await cluster.until(() => member().zone === "b", 20_000, "it has announced itself");
      expect(member()).toMatchObject({
        role: "none",
        protocol: { max: LEVEL_KNOWN },
        addresses: { client: expect.stringMatching(/:8001$/) },
      });
      await cluster.kernel.sleep(10_000);
      for (const name of cluster.names) expect(await healthAt(cluster, name)).toMatchObject({ state: "healthy" });
    },
    { nodes: FOUR },
  ));

it("a voter that can't reach the leader gets no advice to recover while that leader lives", () =>
  inCluster(5, async (cluster) => {
    await cluster.startAll();
    await voters(cluster, 3);
    const leader = await elected(cluster);
    const apart = another(cluster, leader);
    cluster.kernel.cut(leader, apart);
    await agreed(cluster, leader, POLICY);
    await alike(cluster);
    await cluster.stop(apart);
    await startOne(cluster, apart);
    await cluster.kernel.sleep(10_000);
    expect(planeOf(cluster, leader).status().role).toBe("leader");
    expect(planeOf(cluster, apart).waitsFor).toBeNull();
  }));
