import { expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { Stability } from "../../src/replica/stability/stability.ts";
import { put, ReplicaCluster } from "./cluster.ts";

// A replica may know of no other owner although another node can write: after a rollback, or when a holder was replaced.
// Then "all other owners have it" is not true just because the list is empty.

it("nothing is stable while there may be an unknown owner, and only deliveries don't wait for a former one", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { replica } = await cluster.start("eu");
    const request = put("k", "v");
    const dot = present((await replica.write(request)).dots[0], "the write has a dot");
    const { partition, sessionVector } = await replica.read(request);
    const stability = new Stability({ owners: replica.owners, partitions: [] });
    const results = (): Record<string, boolean> => ({
      rights: stability.isStableAmongOwners(partition, dot),
      edits: replica.documents.settled(request)(dot),
      deletions: replica.documents.isKnownToAll(request, sessionVector),
    });
    expect(results()).toEqual({ rights: true, edits: true, deletions: true });
    replica.owners.awaitsFormerOwner = true;
    expect(results()).toEqual({ rights: true, edits: false, deletions: false });
    replica.owners.awaitsFormerOwner = false;
    replica.owners.mayBeMore = () => true;
    expect(results()).toEqual({ rights: false, edits: false, deletions: false });
  });
});
