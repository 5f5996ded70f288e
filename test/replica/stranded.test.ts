import { describe, expect, it } from "vitest";
import { encodeEntry } from "../../crdt/index.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { ReplicaCluster } from "./cluster.ts";
import { registersAt, run } from "./damaging.ts";

/** An entry of a run of eu that eu's disk knows nothing of. */
function entry(first: number): Uint8Array {
  const content = { kind: "register", contentType: "text/plain", bytes: utf8(`value ${first}`) } as const;
  const stamp = { hlc: { ms: 1, counter: first }, author: "a", suspect: false };
  const actor = makeActorId(parseNodeId("eu"), 1, 1);
  return encodeEntry({ actor, first, bucket: "test", key: "k", adds: [{ path: [], content }], removes: [], stamp });
}

/** The second entry waits at us for a minute, while ap is cut off. */
function whileCutOff(then: (cluster: ReplicaCluster) => Promise<void>): Promise<void> {
  const cluster = new ReplicaCluster(1, ["eu", "us", "ap"], { historyMs: 20_000 });
  cluster.tuning = { layout: { partitionBits: 1, leafBits: 1 } };
  return run(cluster, async () => {
    await cluster.startAll();
    await cluster.kernel.sleep(3_000);
    for (const name of ["eu", "us"]) cluster.kernel.cut("ap", name);
    await cluster.at("us").receive([entry(2)]);
    await cluster.kernel.sleep(60_000);
    expect(cluster.at("us").status().earlyEntries).toBe(1);
    await then(cluster);
  });
}

describe("an entry that waits for an earlier one", () => {
  it("is dropped once all owners have shown that they lack the earlier one", () =>
    whileCutOff(async (cluster) => {
      cluster.kernel.heal();
      await cluster.until(() => cluster.at("us").status().earlyEntries === 0, "dropped");
      expect(await registersAt(cluster, "us", "k")).toEqual([]);
    }));

  it("is applied if an owner that was away brings the earlier one", () =>
    whileCutOff(async (cluster) => {
      await cluster.at("ap").receive([entry(1)]);
      cluster.kernel.heal();
      await cluster.until(() => cluster.at("us").status().earlyEntries === 0, "applied");
      expect((await registersAt(cluster, "us", "k")).sort()).toEqual(["value 1", "value 2"]);
    }));
});
