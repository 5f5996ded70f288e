import { expect, it } from "vitest";
import { ElectionMonitor, RECENT_MAX, RECENT_MS } from "../../../src/cluster/raft-driver/election-monitor.ts";
import { RaftStats } from "../../../src/cluster/raft-driver/stats.ts";
import type { Span, Spans } from "../../../src/kernel/span.ts";
import { NAMES, type SimGroup, withGroup } from "./sim-group.ts";

// What the Raft driver counts and traces.

function trace(group: SimGroup, node: string, ended: object[]): void {
  const begin = (name: string): Span => ({
    context: "",
    child: begin,
    end: (attributes) => void ended.push({ node, name, ...attributes }),
  });
  const spans: Pick<Spans, "begin"> = { begin };
  Object.assign(group.nodes.get(node)?.env ?? {}, { spans });
}

it("an election has a span, and so has a snapshot where it is taken, sent and restored", () =>
  withGroup(async (group) => {
    const spans: object[] = [];
    await group.found();
    const first = await group.elected();
    for (const name of NAMES) trace(group, name, spans);
    group.crash(first);
    const leader = await group.elected();
    const { host, links } = group.at(leader);
    const { term } = host.status();
    expect(spans).toContainEqual({ node: leader, name: "raft election", result: "won", leader, term });

    await group.say(leader, "word");
    spans.length = 0;
    const { index, bytes } = await host.snapshot();
    await group.start(first);
    trace(group, first, spans);
    await group.level();
    await group.kernel.sleep(1_000);
    expect(spans).toContainEqual({ node: leader, name: "raft snapshot take", index, bytes });
    expect(spans).toContainEqual({ node: leader, name: "raft snapshot send", to: first, index, bytes });
    expect(spans).toContainEqual({ node: first, name: "raft snapshot restore", index, bytes });
    expect(links.stats.snapshotsSent).toEqual({ arrived: 1, failed: 0 });
    expect(group.at(first).host.measurements().seconds.restoreSnapshot.counts).toContain(1);
  }));

it("a snapshot that is too large has a failed span, and the log keeps its size", () =>
  withGroup(
    async (group) => {
      const spans: object[] = [];
      await group.found(["n1"]);
      await group.say("n1", "w".repeat(500));
      trace(group, "n1", spans);
      await expect(group.at("n1").host.snapshot()).rejects.toThrow();
      expect(spans).toMatchObject([{ name: "raft snapshot take", "error.type": "snapshot-too-large" }]);
      expect(group.at("n1").host.measurements().group?.logBytes).toBeGreaterThan(500);
    },
    1,
    { snapshotBytesMax: 100 },
  ));

it("counters go on when a member lays its log aside and takes part again", () =>
  withGroup(async (group) => {
    await group.found(["n1"]);
    group.crash("n1");
    let answer: true | string = true;
    const { host } = await group.start("n1", { mayTakePart: () => answer });
    await group.say("n1", "word");
    const { bytes } = await host.snapshot();
    for (answer of ["it has no role", true] as const) await host.reconsider();
    await group.say("n1", "another");
    expect(host.status().figures).toMatchObject({
      proposalsApplied: 2,
      snapshotsTaken: 1,
      leaders: 2,
      snapshotBytes: bytes,
    });
  }));

it("a leader that hands over is no recent election at any voter", () =>
  withGroup(async (group) => {
    await group.found();
    for (const next of NAMES) {
      group.at(await group.elected()).host.transfer(next);
      await group.kernel.sleep(2_000);
      expect(group.leader()).toBe(next);
    }
    expect(group.running().map(({ host }) => host.measurements().group?.recentElections)).toEqual([0, 0, 0]);
  }));

it("a newcomer doesn't count the terms before it, and recent elections are limited in number and age", () => {
  let nowMs = 0;
  const raft = { id: "n1", role: "follower" as const, term: 0, leader: "n2" };
  const stats = new RaftStats();
  const monitor = new ElectionMonitor({ clock: { monotonicMs: () => nowMs, wallMs: () => 0 } }, raft, stats);
  raft.term = 40;
  monitor.observe();
  expect([stats.counts.terms, monitor.recent]).toEqual([1, 0]);
  for (; raft.term <= 1_040; raft.term++) monitor.observe();
  expect([stats.counts.terms, monitor.recent]).toEqual([1_001, RECENT_MAX]);
  nowMs = RECENT_MS;
  expect(monitor.recent).toBe(0);
});
