import { describe, expect, it } from "vitest";
import { allShards } from "../../src/placement/map.ts";
import { inCluster } from "../plane/clusters.ts";
import type { SimCluster } from "../sim/cluster.ts";
import { founded, newestState, nodesIn, setHome, settled } from "../sim/homes.ts";
import { del, Follower, put } from "../sim/scenarios/kit.ts";

const nodes = nodesIn({ eu: 2, us: 1 });

function withHome(seed: number, settings: object, run: (c: SimCluster) => Promise<void>): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: "all" }, shards: 4, ...settings });
    await run(c);
  };
  return inCluster(seed, inHome, { nodes });
}

/** Writes the keys `name0`, `name1`, … and notes them in `all`. */
async function write(
  c: SimCluster,
  node: string,
  name: string,
  count: number,
  all: Map<string, unknown>,
): Promise<void> {
  for (let i = 0; i < count; i++) {
    expect((await put(c, node, `${name}${i}`, i)).status).toBe(204);
    all.set(`${name}${i}`, i);
  }
}

async function restart(c: SimCluster, node: string): Promise<void> {
  c.start(node);
  await c.until(() => c.member(node).running !== null, 20_000, `${node} runs`);
}

const snapshots = ({ told }: Follower): number => told.filter((line) => line.startsWith("snapshot")).length;

describe("the changes of a bucket in a home", () => {
  it("come from all shards at any node, and go on at another node with only what is new", () =>
    withHome(1, {}, async (c) => {
      const [all, reader] = [new Map<string, unknown>(), new Follower()];
      await write(c, "us1", "old", 20, all);
      await settled(c);
      await reader.follow(c, "us1", 1_000);
      expect([reader.records, snapshots(reader), allShards(newestState(c)).length]).toEqual([all, 1, 4]);
      for (const node of c.names) {
        await write(c, "eu1", node, 1, all);
        await del(c, "eu2", `old${c.names.indexOf(node)}`);
        await settled(c);
        await reader.follow(c, node, 1_000);
        expect(reader.told.sort()).toEqual([`deleted old${c.names.indexOf(node)} undefined`, `record ${node}0 0`]);
      }
    }));

  it("go on without a snapshot when the holders die in turn", () =>
    withHome(2, {}, async (c) => {
      const [all, reader] = [new Map<string, unknown>(), new Follower()];
      const following = reader.follow(c, "us1", 60_000);
      await write(c, "us1", "a", 10, all);
      await settled(c);
      c.crash("eu1", "machine");
      await write(c, "eu2", "b", 10, all);
      await restart(c, "eu1");
      await settled(c);
      c.crash("eu2", "machine");
      await write(c, "eu1", "c", 10, all);
      await following;
      expect([reader.records, snapshots(reader)]).toEqual([all, 1]);
    }));
});
