import { describe, expect, it } from "vitest";
import { allShards } from "../../src/placement/map.ts";
import { startOne } from "../plane/clusters.ts";
import { newestState, settled } from "../sim/homes.ts";
import { del, Follower } from "../sim/scenarios/kit.ts";
import { withHome, write } from "./streams-kit.ts";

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
      await startOne(c, "eu1");
      await settled(c);
      c.crash("eu2", "machine");
      await write(c, "eu1", "c", 10, all);
      await following;
      expect([reader.records, snapshots(reader)]).toEqual([all, 1]);
    }));
});
