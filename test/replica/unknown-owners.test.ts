import { expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { OwnActors } from "../../src/replica/write/own-actors.ts";
import { put, ReplicaCluster } from "./cluster.ts";

// After a rollback, a replica may know of no other owner although there is one. Then "all other owners have it" is not true just
// because the list is empty.

it("nothing counts as received by all owners while there may be an unknown owner", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { replica } = await cluster.start("eu");
    const request = put("k", "v");
    const dot = present((await replica.write(request)).dots[0], "the write has a dot");
    const { partition, sessionVector } = await replica.read(request);
    const runs = new OwnActors(replica.node, [], new Map());
    runs.others = () => [];
    runs.mayBeMore = () => replica.owners.mayBeMore();
    const results = (): Record<string, boolean> => ({
      rights: runs.isStable(partition, dot),
      edits: replica.documents.settled(request)(dot),
      deletions: replica.documents.isKnownToAll(request, sessionVector),
    });
    expect(results()).toEqual({ rights: true, edits: true, deletions: true });
    replica.owners.mayBeMore = () => true;
    expect(results()).toEqual({ rights: false, edits: false, deletions: false });
  });
});
