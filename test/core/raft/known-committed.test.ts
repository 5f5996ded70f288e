import { expect, it } from "vitest";
import { coreConfig, RAFT_SETTINGS } from "../../../src/cluster/raft-driver/settings.ts";
import { bootstrapState } from "../../../src/core/raft/core.ts";
import type { Message } from "../../../src/core/raft/messages.ts";
import { Raft } from "../../../src/core/raft/raft.ts";
import { EMPTY_BYTES } from "../../../src/kernel/bytes.ts";
import { seededRng } from "../../../src/kernel/rng.ts";

// Node `a` has a log that ends at index 1, and learns outside that log that a later index is committed.

function nodeAmong(voters: readonly string[], knownCommitted: number): Raft {
  const raft = new Raft(coreConfig("a", RAFT_SETTINGS), bootstrapState(voters, EMPTY_BYTES), seededRng(1));
  raft.setKnownCommitted(knownCommitted);
  return raft;
}

/** Carries out all that the node has to do, and returns the messages to other nodes. */
function drain(raft: Raft): Message[] {
  const sent: Message[] = [];
  while (raft.hasReady) {
    const { messages, afterDurable } = raft.ready();
    raft.durable();
    sent.push(...messages, ...afterDurable);
  }
  return sent.filter(({ to }) => to !== raft.id);
}

function timeOut(raft: Raft): Message[] {
  for (let i = 0; i < 2 * RAFT_SETTINGS.electionTicks; i++) raft.tick();
  return drain(raft);
}

it.each([
  [1, "leader"],
  [2, "follower"],
])("a sole voter that knows index %i to be committed ends as %s", (knownCommitted, role) => {
  const raft = nodeAmong(["a"], knownCommitted);
  timeOut(raft);
  expect(raft.role).toBe(role);
});

it("a voter ignores a candidate whose log ends before the committed index, although that log is longer than its own", () => {
  const raft = nodeAmong(["a", "b", "c"], 5);
  const repliesTo = (lastIndex: number): Message[] => {
    raft.step({ type: "vote", from: "b", to: "a", term: 2, pre: false, transfer: false, lastIndex, lastTerm: 1 });
    return drain(raft);
  };
  expect(repliesTo(4)).toEqual([]);
  expect(repliesTo(5)).toMatchObject([{ granted: true }]);
});

it("a voter with too short a log doesn't campaign, also when told to take over, but it gives up a silent leader", () => {
  const raft = nodeAmong(["a", "b", "c"], 5);
  raft.step({ type: "heartbeat", from: "b", to: "a", term: 1, committed: 1, read: 0 });
  drain(raft);
  raft.step({ type: "timeout-now", from: "b", to: "a", term: 1 });
  expect([drain(raft), raft.leader]).toEqual([[], "b"]);
  expect([timeOut(raft), raft.leader]).toEqual([[], null]);
});
