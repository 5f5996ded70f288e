import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { type SimCluster, THREE_REGIONS } from "../../sim/cluster.ts";
import { agreed, alike, elected, inCluster, POLICY, planeOf, planes, voters } from "./clusters.ts";

// Two of three voters start again, and the third one is down.

const FOUR = [...THREE_REGIONS, { name: "eu2", region: "eu" }];

/** Leaves all voters stopped. Two of them have directories from before the policy `kept`. */
async function twoWentBack(cluster: SimCluster): Promise<{ readonly back: string[]; readonly whole: string }> {
  await cluster.startAll();
  const [whole = "", ...back] = await voters(cluster, 3);
  await alike(cluster);
  const copies = back.map((name) => ({ name, image: cluster.wholeImage(name) }));
  await agreed(cluster, whole, { ...POLICY, bucket: "kept" });
  // The next entry saves that the policy is committed.
  await agreed(cluster, whole, { ...POLICY, bucket: "kept", policy: { show: "lww" } });
  await alike(cluster);
  for (const name of [whole, ...back]) cluster.crash(name, "machine");
  for (const { name, image } of copies) cluster.restoreWhole(name, image);
  return { back, whole };
}

const policiesAt = (cluster: SimCluster, name: string): string[] =>
  [...present(planeOf(cluster, name).state, "it is known").policies.keys()].sort();

it("voters that went back elect nobody if a member without a vote knows more, and say what to do", () =>
  inCluster(
    7,
    async (cluster) => {
      const { back, whole } = await twoWentBack(cluster);
      const leaders: string[] = [];
      cluster.onNodeStarted = (name, { plane }) =>
        void plane.onChange(() => plane.status().role === "leader" && leaders.push(name));
      for (const name of back) cluster.start(name);
      await cluster.kernel.sleep(10_000);
      expect(leaders).toEqual([]);
      for (const name of back) expect(planeOf(cluster, name).waitsFor).toMatch(/waits for a leader that has them/);
      cluster.start(whole);
      await cluster.until(() => leaders.includes(whole), 30_000, "the voter with the whole log leads");
      await agreed(cluster, whole, { ...POLICY, bucket: "later" });
      await alike(cluster);
      for (const name of cluster.names) expect(policiesAt(cluster, name)).toEqual(["kept", "later"]);
    },
    { nodes: FOUR },
  ));

it("after an ordinary restart they elect a leader by themselves, though the third one never answers", () =>
  inCluster(7, async (cluster) => {
    await cluster.startAll();
    const [dead = "", ...others] = await voters(cluster, 3);
    for (const name of cluster.names) cluster.crash(name, "machine");
    cluster.cutNode(dead);
    for (const name of others) cluster.start(name);
    await cluster.until(() => planes(cluster).length === 2, 20_000, "they run");
    await agreed(cluster, await elected(cluster, 10_000), POLICY);
  }));

it("if nobody who knows more was there, the voter that comes back says what is lost, and votes again", () => {
  const lines: string[] = [];
  return inCluster(
    7,
    async (cluster) => {
      const { back, whole } = await twoWentBack(cluster);
      for (const name of back) cluster.start(name);
      await cluster.until(() => planes(cluster).length === 2, 20_000, "they run");
      const leader = await elected(cluster);
      for (const bucket of ["b1", "b2", "b3", "b4"]) await agreed(cluster, leader, { ...POLICY, bucket });
      cluster.start(whole);
      const isCaughtUp = (): boolean => {
        const { followers, voters: all } = planeOf(cluster, leader).status();
        return all.length === 3 && followers.every(({ lagEntries }) => lagEntries === 0);
      };
      await cluster.until(isCaughtUp, 60_000, "all three have the leader's log");
      expect(lines).toContainEqual(expect.stringMatching(/raft\.damaged.*agreed up to version \d+ are lost/));
    },
    { onLog: (line) => void lines.push(JSON.stringify(line)) },
  );
});
