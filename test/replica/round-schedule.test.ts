import { expect, test } from "vitest";
import type { NodeId, Region } from "../../src/kernel/ids.ts";
import { RoundSchedule } from "../../src/replica/sync/round-schedule.ts";
import type { ReplicaSet } from "../../src/replica/types/replica-set.ts";

const INTERVAL_MS = 2_000;

/** How many peers get a round in each interval after a write. No round finds its peer even. */
function roundsAfterWrite(nodes: number, intervals: number): number[] {
  const region = "eu" as Region;
  const all = Array.from({ length: nodes }, (_, i) => ({ id: `n${i}` as NodeId, region }));
  const regions = new Map(all.map(({ id }) => [id, region]));
  const peers = all.slice(1).map(({ id }) => ({ node: id, region, isUp: true, roundBeganMs: null, wasEven: false }));
  let nowMs = 0;
  const schedule = new RoundSchedule({
    clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
    syncIntervalMs: INTERVAL_MS,
    owners: { self: "n0", all, regions } as unknown as ReplicaSet,
    region,
    peers: () => peers,
    logPos: () => 1,
  });
  return Array.from({ length: intervals }, () => {
    nowMs += INTERVAL_MS;
    return peers.filter((peer) => schedule.isDue(peer)).length;
  });
}

test("the more peers a node has, the longer writes must pause before it compares with all", () => {
  expect(roundsAfterWrite(6, 2)).toEqual([1, 5]);
  expect(roundsAfterWrite(24, 6)).toEqual([1, 1, 1, 1, 1, 23]);
  expect(roundsAfterWrite(100, 6)).toEqual([1, 1, 1, 1, 1, 99]);
});
