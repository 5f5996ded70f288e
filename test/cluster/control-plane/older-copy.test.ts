import { expect, it } from "vitest";
import type { CommandRequest } from "../../../src/cluster/control-plane/api.ts";
import { recover } from "../../../src/cluster/control-plane/quorum-recovery.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { agreed, alike, elected, inCluster, POLICY, planeOf, planes, voters } from "./clusters.ts";
import { joinWish, tokenWish } from "./joining.ts";

// `eu` votes alone. An older copy of its directory knows neither `us` nor what was agreed since.

const NODES = ["eu", "us"].map((name) => ({ name, region: name }));
const LACKS = /committed changes are missing .* `starling recover`/;

function votesAlone(config: Config, name: string): Config {
  const owners = config.cluster.owners.filter(({ id }) => name === "eu" && id === "eu");
  return { ...config, cluster: { ...config.cluster, owners, start: { kind: name === "eu" ? "owners" : "joined" } } };
}

const policyOf = (bucket: string): CommandRequest => ({ ...POLICY, bucket });

async function withOlderCopy(cluster: SimCluster): Promise<void> {
  cluster.start("eu");
  await cluster.until(() => planes(cluster)[0]?.state != null, 20_000, "it founded");
  const wallMs = Math.floor(present(cluster.member("eu").node, "it runs").env.clock.wallMs());
  await agreed(cluster, "eu", tokenWish(cluster, 1, wallMs));
  const copy = cluster.wholeImage("eu");
  await agreed(cluster, "eu", joinWish(cluster, { name: "us", region: "us", replace: null }));
  cluster.start("us");
  const isActive = (): boolean => planeOf(cluster, "eu").state?.members.get("us")?.state === "active";
  await cluster.until(isActive, 60_000, "us is active");
  for (const bucket of ["b1", "b2", "b3"]) await agreed(cluster, "eu", policyOf(bucket));
  await alike(cluster);
  cluster.crash("eu", "machine");
  cluster.restoreWhole("eu", copy);
  cluster.start("eu");
  await cluster.until(
    () => planeOf(cluster, "us").state !== null && cluster.member("eu").running !== null,
    9_000,
    "up",
  );
}

it.each(["eu", "us"])("agrees on nothing in the place of what it forgot, and goes on when %s is recovered", (name) =>
  inCluster(
    7,
    async (cluster) => {
      await withOlderCopy(cluster);
      await cluster.until(() => LACKS.test(planeOf(cluster, "eu").waitsFor ?? ""), 10_000, "it has noticed");
      for (const asked of ["eu", "us"])
        await expect(planeOf(cluster, asked).propose(policyOf("later"), 5_000)).rejects.toThrow(LACKS);
      expect(planeOf(cluster, "eu").status()).toMatchObject({ state: "aside", reason: expect.stringMatching(LACKS) });
      expect((await cluster.request("eu", { method: "PUT", path: "/v1/kv/b/k", body: "v" })).status).toBe(204);

      await cluster.stop(name);
      const node = cluster.kernel.makeEnv({ ...cluster.member(name).spec, host: cluster.member(name).host });
      await recover({ config: cluster.config(name), env: node.env, voters: [name], cluster: "test" });
      node.crash();
      cluster.start(name);
      await cluster.until(() => planes(cluster).length === 2, 20_000, "both run");
      await alike(cluster);
      for (const asked of ["eu", "us"]) await agreed(cluster, asked, policyOf(`after-${asked}`));
      await alike(cluster);
      const { members, policies } = present(planeOf(cluster, "eu").state, "it is known");
      expect([...members.keys()].sort()).toEqual(["eu", "us"]);
      expect([...policies.keys()].sort()).toEqual(["after-eu", "after-us", "b1", "b2", "b3"]);
      await cluster.until(() => planes(cluster).every(({ waitsFor }) => waitsFor === null), 20_000, "all is well");
    },
    { nodes: NODES, config: votesAlone },
  ),
);

it("a voter that went back and one that only heard of a change elect nobody, and wait for the voter that has the change", () =>
  inCluster(7, async (cluster) => {
    await cluster.startAll();
    await voters(cluster, 3);
    const leader = await elected(cluster);
    const [has = "", heard = ""] = cluster.names.filter((name) => name !== leader);
    const copy = cluster.wholeImage(leader);
    cluster.kernel.cut(leader, heard);
    await agreed(cluster, leader, policyOf("kept"));
    await alike(cluster);
    for (const name of [leader, has]) cluster.crash(name);
    cluster.restoreWhole(leader, copy);
    cluster.heal();
    cluster.start(leader);
    const terms = (): number[] => planes(cluster).map((plane) => plane.status().term);
    const [term] = terms();
    await cluster.kernel.sleep(15_000);
    expect(terms()).toEqual([term, term]);
    expect(planeOf(cluster, heard).waitsFor).toMatch(/waits for a leader that has them/);
    cluster.start(has);
    await cluster.until(() => planeOf(cluster, heard).status().leader === has, 20_000, "the longest log leads");
    await agreed(cluster, heard, policyOf("later"));
    await alike(cluster);
    expect([...present(planeOf(cluster, leader).state, "it is known").policies.keys()].sort()).toEqual([
      "kept",
      "later",
    ]);
  }));

/** The leader and one voter commit a change while the third voter is partitioned from both. Then that one voter goes back to a copy
 *  from before the change, and for a while reaches only the third. Returns the nodes that have the change in the end. */
async function keepersAfterRollback(cluster: SimCluster, { removesLog }: { removesLog: boolean }): Promise<string[]> {
  const { kernel } = cluster;
  await cluster.startAll();
  await voters(cluster, 3);
  await kernel.sleep(1_000);
  const leader = await elected(cluster);
  const [rolledBack = "", late = ""] = cluster.names.filter((name) => name !== leader);
  const copy = cluster.wholeImage(rolledBack);
  for (const other of [leader, rolledBack]) kernel.cut(late, other);
  await agreed(cluster, leader, policyOf("acknowledged"));
  kernel.cut(leader, rolledBack);
  cluster.crash(rolledBack);
  if (removesLog) {
    cluster.wipe(rolledBack);
    cluster.restoreImage(rolledBack, copy.data);
  } else cluster.restoreWhole(rolledBack, copy);
  kernel.heal(late, rolledBack);
  cluster.start(rolledBack);
  await kernel.sleep(20_000);
  for (const bucket of ["a", "b"]) {
    const proposal = planeOf(cluster, late).propose(policyOf(bucket), 5_000);
    if (removesLog) await expect(proposal).rejects.toMatchObject({ slug: "no-leader" });
    else expect(await proposal).toMatchObject({ ok: true });
  }
  cluster.heal();
  await kernel.sleep(40_000);
  await voters(cluster, 3);
  await alike(cluster);
  return cluster.names.filter((name) => planeOf(cluster, name).state?.policies.has("acknowledged"));
}

it("one voter of three that goes back with its Raft log can lose an acknowledged change, as the manual warns", () =>
  inCluster(1, async (cluster) => {
    expect(await keepersAfterRollback(cluster, { removesLog: false })).toEqual([]);
  }));

it("the same voter loses no change if the operator removes the Raft log from the copy, and it votes again", () =>
  inCluster(1, async (cluster) => {
    expect(await keepersAfterRollback(cluster, { removesLog: true })).toEqual(cluster.names);
  }));
