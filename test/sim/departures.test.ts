import { expect, it } from "vitest";
import { allShards } from "../../src/cluster/placement/shard-map.ts";
import { present } from "../../src/kernel/assert.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { inCluster, startOne } from "../cluster/control-plane/clusters.ts";
import { Violations } from "./checkers/history.ts";
import type { SimCluster } from "./cluster.ts";
import { Departures } from "./departures.ts";
import { founded, holdersNow, newestState, nodesIn, setHome, settled } from "./homes.ts";
import { SHARDS_DIR } from "./observed.ts";
import { Replicas } from "./replicas.ts";
import { get, put } from "./scenarios/kit.ts";

async function decommissionHolderOfLostShard(c: SimCluster): Promise<void> {
  await founded(c);
  await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
  const shard = present(allShards(newestState(c))[0], "the home has one");
  const holder = present(holdersNow(c, shard).holds[0], "the shard has one");
  expect((await put(c, holder, "old", "lost")).status).toBe(204);
  c.crash(holder);
  present(c.member(holder).node, "it ran").disk.empty(SHARDS_DIR);
  await startOne(c, holder);

  const replicas = new Replicas(() => c, new Violations(), { layout: { partitionBits: 0, leafBits: 1 }, home: null });
  const departures = new Departures(c, replicas, seededRng(1));
  departures.begin("leave", holder);
  await departures.end();

  await settled(c, 60_000);
  expect(newestState(c).members.has(holder)).toBe(false);
  for (const node of c.names) expect(await get(c, node, "old")).toBe(404);
}

it("the simulated operator accepts the loss of a shard that keeps its holder from leaving", () =>
  inCluster(1, decommissionHolderOfLostShard, { nodes: nodesIn({ eu: 4 }) }));
