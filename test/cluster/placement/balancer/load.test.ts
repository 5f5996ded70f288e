import { describe, expect, it } from "vitest";
import { adviceFor } from "../../../../src/cluster/placement/balancer/capacity-advice.ts";
import { relieveHotNode } from "../../../../src/cluster/placement/balancer/hot-nodes.ts";
import { LoadHistory } from "../../../../src/cluster/placement/balancer/load-history.ts";
import { type NamedTransfer, namedTransfer } from "../../../../src/cluster/placement/balancer/named-transfer.ts";
import type { Transfer } from "../../../../src/cluster/placement/balancer/planned-layout.ts";
import { stepsOf } from "../../../../src/cluster/placement/balancer/schedule.ts";
import { Utilization } from "../../../../src/cluster/placement/load/utilization.ts";
import { seededRng } from "../../../../src/kernel/rng.ts";
import { seedsFor } from "../../../seed.ts";
import { GIB, MINUTE_MS, specs, Table } from "./table.ts";

const DAY_MS = 24 * 60 * MINUTE_MS;

function begin(t: Table, transfer: Transfer | null): Table {
  const steps = stepsOf({ corrections: [] }, transfer ? [{ ...transfer, waits: null }] : []);
  return t.do("change-holders", { steps });
}

/** The transfers for load within this time, each with its minute. No other transfer may follow one. */
function watch(t: Table, minutes: number): [number, string][] {
  const [history, made]: [LoadHistory, [number, string][]] = [new LoadHistory(), []];
  for (let minute = 0; minute < minutes; minute++, t.wallMs += MINUTE_MS) {
    history.note(t.facts, t.wallMs);
    const transfer = relieveHotNode(t.facts, history.periods);
    if (!transfer) continue;
    made.push([minute, transfer.shard.name]);
    expect(begin(t, transfer).settle()).toBe(0);
  }
  return made;
}

/** Three nodes with three shards or two. Those that eu1 has now get this load. */
function hotAtFirst(loadOf: (nth: number) => number): Table {
  const t = new Table(specs("eu", 3)).home("a", { eu: 1 }, 8);
  const hot = t.shards.flatMap(([{ name }, { holds }]) => (holds.includes("eu1") ? [name] : []));
  t.loadOf = ({ name }) => (hot.includes(name) ? loadOf(hot.indexOf(name)) : 1);
  return t;
}

describe("a node that is much busier than the others", () => {
  it("gives one shard away after five minutes, and the next one after the cooldown", () => {
    const t = hotAtFirst(() => 300);
    expect(watch(t, 60).map(([minute]) => minute)).toEqual([5, 15]);
    expect(t.count("eu1")).toBe(1);
  });

  it("keeps its shards in a burst, under little load, and if the load is that of one shard", () => {
    const burst: Table = hotAtFirst(() => (burst.wallMs % (5 * MINUTE_MS) === 0 ? 1 : 9_000));
    for (const t of [burst, hotAtFirst(() => 30), hotAtFirst((nth) => (nth === 0 ? 9_000 : 1))])
      expect(watch(t, 30)).toEqual([]);
  });

  it("gives nothing to a node that is silent or full", () => {
    const t = hotAtFirst(() => 300);
    t.silentMs.set("eu2", MINUTE_MS);
    t.disks.set("eu3", { totalBytes: 100 * GIB, otherBytes: 84 * GIB });
    expect(watch(t, 10)).toEqual([]);
  });

  it("doesn't get a shard back from a rebalance for a day", () => {
    const t = hotAtFirst(() => 300);
    const moved = watch(t, 20).map(([, shard]) => shard);
    t.loadOf = () => 0;
    const stayed = t.shards.find(([, { holds }]) => holds.includes("eu1"))?.[0].name;
    t.bytesOf = ({ name }) => (name === stayed ? 0 : moved.includes(name) ? 1.1 * GIB : GIB);
    const again = (): unknown[] => t.plan(true).transfers.filter(({ shard }) => moved.includes(shard.name));
    expect(again()).toEqual([]);
    t.wallMs += DAY_MS;
    expect(again()).not.toEqual([]);
  });

  it.each(seedsFor("balancer", { gate: 5, all: 15 }))(
    "any steady load comes to rest, and no layout returns (seed %i)",
    (seed) => {
      const rng = seededRng(seed);
      const t = new Table(specs("eu", 6, 3, [100, 100, 50, 200])).home("a", { eu: 1 + (seed % 3) });
      const loads = t.shards.map(() => 2_000 * rng.unit() ** 4);
      t.loadOf = ({ index }) => loads[index] ?? 0;
      for (const seen = new Set([String(t.holds)]); watch(t, 6).length > 0; t.wallMs += DAY_MS) {
        expect(seen).not.toContain(String(t.holds));
        seen.add(String(t.holds));
      }
    },
  );
});

describe("an operator's move of a shard", () => {
  const move = (t: Table, asked: NamedTransfer): Table => begin(t, namedTransfer(t.facts, asked));

  it("may be repeated, and lasts through load and a join, until a rebalance", () => {
    const t = new Table(specs("eu", 2)).home("a", { eu: 1 }, 4);
    for (const to of ["eu2", "eu1"])
      for (const [{ name }] of t.shards.filter(([, { holds }]) => !holds.includes(to)))
        move(move(t, { shard: name, to }), { shard: name, to }).settle();
    t.loadOf = () => 500;
    expect(watch(t, 10)).toEqual([]);
    t.join({ id: "eu3", region: "eu", zone: "", weight: 100 }).settle();
    expect(t.count("eu1")).toBe(4);
    t.rebalance().settle();
    expect([t.count("eu1"), t.shards.filter(([, { placed }]) => placed)]).toEqual([2, []]);
  });

  const small = (): Table =>
    new Table([...specs("eu", 4, 2), ...specs("us", 1), ...specs("ap", 1)]).home("a", { eu: 2, us: 1 }, 1);

  it("keeps the copies in different zones, and outlasts a lower number of copies", () => {
    const t = small();
    move(t, { shard: "a.0", to: "eu4" }).settle();
    move(t, { shard: "a.0", to: "eu3" }).settle();
    expect(t.holds).toEqual([["eu3", "eu4", "us1"]]);
    t.home("a", { eu: 1 }, 1).settle();
    expect(t.holds).toEqual([["eu3"]]);
  });

  it.each<[string, Partial<NamedTransfer>, ((t: Table) => unknown)?]>([
    ["there is no shard a.1", { shard: "a.1" }],
    ["eu9 is no member", { to: "eu9" }],
    ["eu1 holds shard a.0 already", { to: "eu1" }],
    ["no region of home a", { to: "ap1" }],
    ["eu4 doesn't hold shard a.0", { from: "eu4" }],
    ["a copy stays in its region", { from: "us1" }],
    ["eu3 doesn't answer", {}, (t) => t.silentMs.set("eu3", 1)],
    ["eu2 must be reachable", {}, (t) => t.silentMs.set("eu2", 1)],
    ["in the state draining", {}, (t) => t.do("drain", { member: "eu3" })],
    ["15 % of its disk", {}, (t) => t.disks.set("eu3", { totalBytes: GIB, otherBytes: 0 })],
    ["eu4 is still coming", {}, (t) => move(t, { shard: "a.0", to: "eu4" })],
    ["first get its number of copies", {}, (t) => t.home("a", { eu: 3 }, 1)],
  ])("is refused: %s", (why, asked, prepare) => {
    const t = small();
    prepare?.(t);
    expect(() => move(t, { shard: "a.0", to: "eu3", ...asked })).toThrow(why);
  });
});

describe("advice about load", () => {
  it.each([
    [16, [0.9, 0.8, 0.7], /busy for 80 % of the last 10 minutes: add a node there$/],
    [16, [0.9, 0.3, 0.3], /^$/],
    [16, [1, 1], /^$/],
    [1, [0.9, 0.9, 0.1], /more shards/],
  ])("%i shards at nodes as busy as %j", (shards, busy, expected) => {
    const { state } = new Table(specs("eu", 3)).home("a", { eu: 2 }, shards);
    const disk = { freeBytes: null, totalBytes: null, shards: new Map() };
    const reports = new Map(busy.map((utilization, i) => [`eu${i + 1}`, { ...disk, utilization }]));
    expect(String(adviceFor(state, { of: (node) => reports.get(node) }).map(({ message }) => message))).toMatch(
      expected,
    );
  });

  it("rests on the last ten minutes", () => {
    const utilization = new Utilization();
    const told = [0, 5, 10, 15, 20].map((at) => utilization.note(at * MINUTE_MS, Math.min(at, 10) * MINUTE_MS));
    expect(told).toEqual([null, null, 1, 0.5, 0]);
  });
});
