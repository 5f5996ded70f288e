import { expect, it } from "vitest";
import { emptyPartition, VersionVector } from "../../crdt/index.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { ChangedKeys } from "../../src/replica/read/changed-keys.ts";

it("a reader is told nothing of a log that was cut while it was read: it begins anew", async () => {
  const actor = makeActorId(parseNodeId("us"), 1_000, 7);
  const state = emptyPartition();
  state.vector.rise(actor, 5);
  const options = {
    partitions: [{ state, shown: new Map(), stable: null }],
    owners: { others: [] },
    clock: { monotonicMs: () => 0 },
    ends: { nowMs: () => 0, between: async function* () {} },
    events: { awaitingPurge: () => [] },
    // A copy of the partition takes the place of what the log still had when somebody asked for it.
    store: {
      readLogOf: async () => {
        state.floor.rise(actor, 5);
        return [];
      },
    },
  };
  const seen = [{ partition: 0, vector: new VersionVector([[actor, 2]]) }];
  const changes = new ChangedKeys(options, () => true, seen);
  expect(changes.reachesBack()).toBe(true);
  expect(await changes.take()).toEqual({ keys: [], seen });
  expect(changes.reachesBack()).toBe(false);
});

it("a reader that resumes during a snapshot transfer begins anew, because the log lacks the rows that were copied", () => {
  const actor = makeActorId(parseNodeId("us"), 1_000, 7);
  const state = { ...emptyPartition(), ahead: new Map([[0, new VersionVector([[actor, 5]])]]) };
  state.vector.rise(actor, 2);
  const options = {
    partitions: [{ state, shown: new Map(), stable: null }],
    owners: { others: [] },
    clock: { monotonicMs: () => 0 },
    ends: { nowMs: () => 0, between: async function* () {} },
    events: { awaitingPurge: () => [] },
    store: { readLogOf: async () => [] },
  };
  const changes = new ChangedKeys(options, () => true, [{ partition: 0, vector: state.vector.copy() }]);
  expect(changes.reachesBack()).toBe(false);
  changes.restart();
  expect(changes.reachesBack()).toBe(true);
});
