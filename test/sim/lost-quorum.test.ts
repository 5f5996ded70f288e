import { expect, it } from "vitest";
import { allShards, type Shard } from "../../src/cluster/placement/shard-map.ts";
import { present } from "../../src/kernel/assert.ts";
import { inCluster, startOne } from "../cluster/control-plane/clusters.ts";
import type { SimCluster } from "./cluster.ts";
import { founded, holdersNow, newestState, setHome, settled, takeSteps } from "./homes.ts";
import { recoverIfNeeded } from "./lost-quorum.ts";
import { get, put } from "./scenarios/kit.ts";

/** Three voters, of which `eu` and `us` hold the only shard of a home. */
function withHome(run: (c: SimCluster, shard: Shard) => Promise<void>): Promise<void> {
  return inCluster(1, async (c) => {
    await founded(c);
    await setHome(c, "home", { buckets: ["b"], regions: { eu: 1, us: 1 }, shards: 1 });
    expect((await put(c, "eu", "old", "kept", "?w=all")).status).toBe(204);
    await run(c, present(allShards(newestState(c))[0], "the home has one"));
  });
}

async function emptyAtOnce(c: SimCluster, nodes: readonly string[]): Promise<void> {
  for (const node of nodes) {
    c.crash(node);
    c.wipe(node);
  }
  for (const node of nodes) await startOne(c, node);
}

it("a new holder joins only after a recovery if two of three voters have lost their Raft logs", () =>
  withHome(async (c, shard) => {
    await takeSteps(c, { step: "give-up", shard: shard.number, node: "us" });
    expect(await recoverIfNeeded(c)).toBe(false);
    c.crash("us");
    await takeSteps(c, { step: "come", shard: shard.number, node: "us", instead: null });
    await emptyAtOnce(c, ["us", "ap"]);
    await c.kernel.sleep(15_000);
    expect(holdersNow(c, shard).holds).toEqual(["eu"]);

    expect(await recoverIfNeeded(c)).toBe(true);
    await settled(c, 60_000);
    expect(holdersNow(c, shard).holds).toEqual(["eu", "us"]);
    for (const node of c.names) expect(await get(c, node, "old")).toBe("kept");
  }));

it("the simulated operator leaves a lost quorum alone if the holders only have to converge", () =>
  withHome(async (c) => {
    await emptyAtOnce(c, ["us", "ap"]);
    expect(await recoverIfNeeded(c)).toBe(false);
    await settled(c, 60_000);
    expect(await get(c, "us", "old")).toBe("kept");
  }));
