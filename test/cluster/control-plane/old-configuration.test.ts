import { describe, expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { bearer, type SimCluster } from "../../sim/cluster.ts";
import { sendJson } from "../../sim/homes.ts";
import { DATA_DIR } from "../../sim/observed.ts";
import { alike, inCluster, planeOf, startOne, voters } from "./clusters.ts";

// A new Raft log begins with the first snapshot of the cluster, in which the founder is the only voter.

const FOUNDER = "ap";
const OTHERS = ["eu", "us"];

/** What happens to the founder's process between the snapshot and the entries. */
const INTERRUPTIONS: Record<string, (cluster: SimCluster) => Promise<void>> = {
  "keeps running": async () => {},
  "is stopped and started": async (cluster) => {
    await cluster.stop(FOUNDER);
    await startOne(cluster, FOUNDER);
  },
  "loses power as soon as the snapshot is on its disk": async (cluster) => {
    const { disk } = present(cluster.member(FOUNDER).node, "it runs");
    await cluster.kernel.until(() => disk.raftImage(DATA_DIR)?.snapshot != null, 1_000);
    cluster.crash(FOUNDER, "machine");
    await startOne(cluster, FOUNDER);
  },
};

/** Empties the founder, and partitions it from the others when its new log has the snapshot and no entry. */
async function interruptReplay(cluster: SimCluster): Promise<void> {
  const { kernel } = cluster;
  cluster.crash(FOUNDER);
  cluster.wipe(FOUNDER);
  await kernel.sleep(3_000);
  cluster.start(FOUNDER);
  await kernel.until(() => cluster.member(FOUNDER).running?.plane.status().indexes.last === 1, 60_000);
  for (const other of OTHERS) kernel.cut(FOUNDER, other);
}

describe.each(Object.entries(INTERRUPTIONS))(
  "an emptied founder that has only the first snapshot, and %s",
  (_, interrupt) => {
    it.each([0, 300, 1_000])("doesn't lead, so no acknowledged change is lost (after a pause of %i ms)", (pauseMs) =>
      inCluster(1, async (cluster) => {
        const { kernel } = cluster;
        await cluster.startAll();
        await voters(cluster, 3);
        await kernel.sleep(pauseMs);
        await interruptReplay(cluster);
        await interrupt(cluster);

        const acknowledged: string[] = [];
        const request = { method: "PUT", headers: { "content-type": "application/json" }, body: '{"show":"siblings"}' };
        for (let i = 0; i < 30; i++) {
          await kernel.sleep(100);
          void cluster.request(FOUNDER, { ...request, path: `/v1/policies/b${i}` }, { timeoutMs: 20_000 }).then(
            ({ ok }) => ok && acknowledged.push(`b${i}`),
            () => {}, // the request timed out
          );
        }
        await kernel.sleep(1_000);
        const { role, indexes } = planeOf(cluster, FOUNDER).status();
        cluster.heal();
        await kernel.sleep(20_000);
        const lost = acknowledged.filter((bucket) => !planeOf(cluster, "eu").state?.policies.has(bucket));
        expect({ lost, role, lastIndex: indexes.last }).toEqual({ lost: [], role: "follower", lastIndex: 1 });
        expect(planeOf(cluster, FOUNDER).waitsFor).toBeNull();
        await voters(cluster, 3);
        await alike(cluster);
      }),
    );

    it("accepts no revoked token, and doesn't report itself as the only voter", () =>
      inCluster(
        1,
        async (cluster) => {
          await cluster.startAll();
          await voters(cluster, 3);
          const [valid, revoked] = [await makeToken(cluster), await makeToken(cluster)];
          const path = `/v1/tokens/${revoked.split(".")[0]}`;
          expect((await cluster.request("eu", { method: "DELETE", path })).status).toBe(204);
          await alike(cluster);
          await interruptReplay(cluster);
          await interrupt(cluster);
          const statusWith = async (token: string): Promise<number> =>
            (await cluster.request(FOUNDER, { method: "GET", path: "/cluster/nodes", headers: bearer(token) })).status;
          expect([await statusWith(valid), await statusWith(revoked)]).toEqual([200, 401]);
          expect(planeOf(cluster, FOUNDER).status()).toMatchObject({ indexes: { last: 1 }, voters: OTHERS });
        },
        { secured: true },
      ));
  },
);

async function makeToken(cluster: SimCluster): Promise<string> {
  const response = await sendJson(cluster, "eu", "POST", "/v1/tokens", { roles: ["admin"] });
  return ((await response.json()) as { secret: string }).secret;
}
