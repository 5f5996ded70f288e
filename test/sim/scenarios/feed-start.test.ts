import { expect, it, vi } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { Replica } from "../../../src/replica/replica.ts";
import { SimCluster } from "../cluster.ts";
import { founded, heldAt, nodesIn, runningAt, setHome, settled } from "../homes.ts";
import { Follower, put } from "./kit.ts";

// A node that starts without reachable peers is ready, but only until a peer's link comes up. That can happen while a
// new change feed waits for the entries that its reader's token covers.

/** During its next wait for a token's entries, the replica learns that it is behind. It has caught up 2 s later. */
function fallBehindDuringWait(c: SimCluster, { readiness, summaries }: Replica): void {
  vi.spyOn(summaries, "expand").mockImplementationOnce(async (_, timeoutMs) => {
    const check = vi.spyOn(readiness, "check").mockReturnValue({ ready: false, warning: "catching up" });
    void c.kernel.sleep(2_000).then(() => check.mockRestore());
    await c.kernel.sleep(timeoutMs);
    return null;
  });
}

it.each([
  { where: "without a home", hasHome: false, node: "eu1" },
  { where: "at a holder", hasHome: true, node: "eu1" },
  { where: "outside the home", hasHome: true, node: "us1" },
])("a feed $where sends no old snapshot if its replica falls behind while it opens", async ({ hasHome, node }) => {
  const c = new SimCluster({ seed: 1, nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) });
  await c.kernel.run(async () => {
    await founded(c);
    if (hasHome) await setHome(c, "west", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
    await put(c, "eu1", "k", "first");
    await settled(c);
    const reader = new Follower();
    await reader.follow(c, node, 1_000);
    await put(c, "eu1", "later", "second");

    const { replica, placement } = runningAt(c, "eu1");
    const held = hasHome && present(heldAt(c, "eu1", placement.shardOf({ bucket: "b", key: "k" })), "eu1 is a holder");
    const source = held ? held.replica : replica;
    fallBehindDuringWait(c, source);
    await reader.follow(c, node, 3_000);
    expect(source.summaries.expand).toHaveBeenCalled();
    expect(reader.told).toEqual(['record later "second"']);
  });
});
