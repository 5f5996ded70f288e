import { expect, it } from "vitest";
import { allShards } from "../../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../../src/kernel/assert.ts";
import type { SimCluster } from "../../../sim/cluster.ts";
import {
  heldAt,
  holdersNow,
  newestState,
  nodesIn,
  proposeAt,
  setHome,
  settled,
  takeSteps,
} from "../../../sim/homes.ts";
import { del, get, ops, put } from "../../../sim/scenarios/kit.ts";
import { inCluster, startOne } from "../../control-plane/clusters.ts";
import { atRest, found, GIVE_UP_MS, leaderOf, optionsWith, post, table } from "./scene.ts";

// What a shard must wait for after it has lost a holder.

const shardOf = (c: SimCluster) => present(allShards(newestState(c))[0], "the home has a shard");
const leader = (c: SimCluster): string => present(leaderOf(c), "the cluster has a leader");

/** Runs a test in five nodes, with a shard that has three holders although its home may ask for fewer. The balancer is
 *  paused. Neither of the first two holders is the leader. */
function withThreeHolders(copies: number, run: (c: SimCluster, holders: [string, string, string]) => Promise<void>) {
  const prepared = async (c: SimCluster): Promise<void> => {
    await found(c);
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: copies }, shards: 1 });
    await post(c, leader(c), "/cluster/rebalance/pause");
    const holds = (): string[] => table(c)[0] ?? [];
    for (const node of c.names.filter((name) => !holds().includes(name)).slice(0, 3 - copies))
      await takeSteps(c, { step: "come", shard: shardOf(c).number, node, instead: null });
    await settled(c);
    const wanted = holds().toSorted((a, b) => Number(a === leader(c)) - Number(b === leader(c)));
    await c.kernel.sleep(10_000);
    await run(c, wanted as [string, string, string]);
  };
  return inCluster(5, prepared, { nodes: nodesIn({ eu: 5 }), ...optionsWith([]) });
}

async function giveUp(c: SimCluster, node: string): Promise<void> {
  const steps = [{ step: "give-up", shard: shardOf(c).number, node } as const];
  await proposeAt(c, leader(c), { kind: "change-holders", steps, by: "tester", reason: null, ifVersion: null }, 20_000);
  expect(table(c)[0]).not.toContain(node);
}

it("a second holder isn't given up if the last one hasn't synced since the first loss", () =>
  withThreeHolders(2, async (c, [first, second, last]) => {
    for (const node of [first, second]) c.kernel.cut(last, node);
    expect((await put(c, first, "k", 1, "?w=quorum")).status).toBe(204);
    c.crash(first);
    await giveUp(c, first);
    c.crash(second);
    await post(c, leader(c), "/cluster/rebalance/resume");
    await c.kernel.sleep(3 * GIVE_UP_MS);
    expect(await get(c, last, "k", "?r=quorum")).toBeGreaterThan(500);

    c.heal();
    await startOne(c, second);
    await settled(c);
    await c.kernel.sleep(10_000);
    expect(await get(c, last, "k", "?r=quorum")).toBe(1);
  }));

it("a second holder is given up if the last one has synced since the first loss, also after its restart", () =>
  withThreeHolders(3, async (c, [first, second, last]) => {
    for (const node of [first, second]) c.kernel.cut(last, node);
    expect((await put(c, first, "k", 1, "?w=quorum")).status).toBe(204);
    c.crash(first);
    await giveUp(c, first);
    c.heal();
    await c.kernel.sleep(20_000);
    c.crash(second);
    await c.stop(last);
    await startOne(c, last);
    await c.kernel.sleep(5_000);
    await post(c, leader(c), "/cluster/rebalance/resume");
    await c.until(() => table(c)[0]?.includes(second) === false, 4 * GIVE_UP_MS, "the second holder is given up");
    await atRest(c);
    expect(await get(c, last, "k", "?r=quorum")).toBe(1);
  }));

it.each(["hands over", "loses its disk", "is removed"])(
  "a tombstone waits until a holder that was given up %s",
  (how) =>
    withThreeHolders(3, async (c, [away, , stays]) => {
      const increment = (by: number, query = "") => ops(c, away, "n", [{ op: "increment", by }], query);
      const rowsLeft = (): number => heldAt(c, stays, shardOf(c))?.replica.status().records ?? -1;
      await increment(10, "?w=all");
      for (const node of c.names) if (node !== away) c.kernel.cut(away, node);
      expect((await del(c, stays, "n")).status).toBe(204);
      await giveUp(c, away);
      expect((await increment(1)).status).toBe(200);
      await c.kernel.sleep(60_000);

      if (how !== "hands over") c.crash(away);
      c.heal();
      if (how === "is removed")
        await post(c, leader(c), `/cluster/nodes/${away}/remove`, { cluster: newestState(c).cluster.name });
      if (how === "loses its disk") {
        c.restoreWhole(away, { ...c.wholeImage(away), shards: new Map() });
        await startOne(c, away);
      }
      await c.until(() => !holdersNow(c, shardOf(c)).former, 60_000, "the shard waits no longer");
      await settled(c);
      await c.kernel.sleep(40_000);
      expect([await get(c, stays, "n"), rowsLeft()]).toEqual(how === "hands over" ? [1, 1] : [404, 0]);
    }),
);
