import { describe, expect, it } from "vitest";
import { lawsOf } from "../../crdt/contract.test-kit.ts";
import { admitEntry, counter, type Entry, type Op, planWrite } from "../../crdt/index.ts";
import { Play, Replica } from "../../crdt/replicas.test-kit.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { lawTools, RUNS, subjects } from "./law-subjects.ts";

describe("laws of the counter", () => {
  for (const law of lawsOf(subjects.counter, lawTools)) it(law.claim, { timeout: 900_000 }, () => law.check(RUNS));

  it("an entry doesn't wait for a value that a client saw at another node, and that may be lost", () => {
    const [us, eu] = [parseNodeId("us"), parseNodeId("eu")];
    const node = new Replica(makeActorId(us, 1, 1), null);
    const entryOf = (ops: readonly Op[], seen: Parameters<typeof planWrite>[2]): Entry => {
      const plan = planWrite(node.row("k"), ops, seen, node.actor);
      const [first, ms] = [node.state.vector.seq(node.actor) + 1, node.log.length];
      const stamp = { hlc: { ms, counter: 0 }, author: "a", suspect: false };
      return { actor: node.actor, first, bucket: "b", key: "k", ...plan, stamp };
    };
    const count: Op = { path: [], slot: { op: "increment", by: 1n } };
    node.receive(entryOf([count], "blind"));

    node.actor = makeActorId(us, 2, 2);
    const sawElsewhere = { actor: makeActorId(eu, 1, 3), seq: 7 };
    const entry = entryOf([{ path: [], removeAll: true }, count], [sawElsewhere]);
    expect(entry.adds.map(({ content }) => content.kind)).toEqual(["past", "counter"]);
    expect(entry.removes).toContainEqual(sawElsewhere);
    expect(admitEntry(node.state, entry)).toBe("next");
  });

  // Random schedules seldom come here.
  it("a write may remove a count of its own node that it lacks, and others wait for that count", () => {
    const play = new Play(subjects.counter, lawTools, []);
    const [other, here, third] = [play.any(0), play.any(1), play.any(2)];
    const count = (by: bigint): Op => ({ path: [], slot: { op: "increment", by } });
    const runOfB = (start: number) => makeActorId(parseNodeId("b"), start, 0);
    play.write(here, "k", [count(1n)]);
    [other.actor, here.actor] = [runOfB(4), runOfB(5)];
    play.write(other, "k", [count(10n)]);
    play.write(here, "k", [{ path: [], removeAll: true }, count(100n)], other);

    for (const entry of here.log) third.receive(entry);
    expect(counter.show([...third.row("k").cells.values()])).toBe(1n);
    for (const replica of play.replicas) {
      for (const entry of play.entries) replica.receive(entry);
      expect(counter.show([...replica.row("k").cells.values()])).toBe(101n);
    }
  });
});
