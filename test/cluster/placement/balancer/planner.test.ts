import { describe, expect, it } from "vitest";
import { adviceFor } from "../../../../src/cluster/placement/balancer/capacity-advice.ts";
import { fairShares } from "../../../../src/cluster/placement/balancer/fair-shares.ts";
import { plan } from "../../../../src/cluster/placement/balancer/planner.ts";
import { progressOf } from "../../../../src/cluster/placement/balancer/progress.ts";
import type { Shard } from "../../../../src/cluster/placement/shard-map.ts";
import { encodeState } from "../../../../src/core/metadata/codec.ts";
import { SHARDS_OF_NODE_MAX } from "../../../../src/core/metadata/homes.ts";
import { present } from "../../../../src/kernel/assert.ts";
import { hashOfText } from "../../../core/metadata/cluster.ts";
import { GIB, MINUTE_MS, type Spec, specs, Table } from "./table.ts";

const LOST_MS = 30 * MINUTE_MS;

/** Sizes within 10 % of a GiB. */
const uneven = ({ name }: Shard): number =>
  Math.round(GIB * (0.9 + (0.2 * Number.parseInt(hashOfText(name).slice(0, 4), 16)) / 0xffff));

const counts = (t: Table): number[] => [...t.state.members.keys()].map((node) => t.count(node));
const zonesOf = (t: Table): number[] =>
  t.holds.map((nodes) => new Set(nodes.map((node) => t.state.members.get(node)?.zone)).size);
const spec = (id: string, zone = ""): Spec => ({ id, region: id.slice(0, 2), zone, weight: 100 });

function shareOf(t: Table, node: string): number {
  const all = t.shards.reduce((sum, [shard]) => sum + t.bytesOf(shard), 0);
  return all * present(fairShares([...t.state.members.values()], 3).get(node), "it is a member");
}

describe("the first holders of a home", () => {
  it("are in different zones, and as many at each node as its weight asks for", () => {
    const t = new Table(specs("eu", 6, 3, [100, 100, 100, 300, 300, 300])).home("a", { eu: 3 });
    expect([counts(t), new Set(zonesOf(t))]).toEqual([[4, 4, 4, 12, 12, 12], new Set([3])]);
    expect(t.plan(true)).toMatchObject({ transfers: [], notes: [] });
  });

  it("go to the nodes that other homes have left empty", () => {
    const t = new Table(specs("eu", 9));
    for (const home of ["a", "b", "c"]) t.home(home, { eu: 3 }, 1);
    expect(new Set(counts(t))).toEqual(new Set([1]));
  });

  it("share a zone only if there are too few zones, and the plan says so", () => {
    const t = new Table(specs("eu", 6, 2)).home("a", { eu: 3 }, 4);
    expect(new Set(zonesOf(t))).toEqual(new Set([2]));
    expect(t.plan().notes.join()).toContain("zone z1 of region eu has more than one copy");
  });

  it("are refused, and not cut short, if a node would hold too many shards", () =>
    expect(() => new Table(specs("eu", 3)).home("a", { eu: 3 }, 256)).toThrow("more than 128 shards"));
});

describe("although the steward plans again after each change", () => {
  const shapes = [
    ["equal nodes in three zones", 3, [100]],
    ["weights from 50 to 400", 3, [50, 100, 100, 200, 400]],
    ["two zones", 2, [100]],
  ] as const;
  it.each(shapes)("a node that comes or goes moves at most 1.2 times what it must: %s", (_, zones, weights) => {
    const nodes = specs("eu", 10, zones, weights);
    const t = new Table(nodes.slice(0, 3)).home("a", { eu: 3 });
    t.bytesOf = uneven;
    for (const node of nodes.slice(3)) {
      const moved = t.join(node).settle();
      expect(moved).toBeLessThanOrEqual(1.2 * shareOf(t, node.id));
      expect(moved).toBeGreaterThan(shareOf(t, node.id) - 2 * GIB);
      expect([t.bytesAt(node.id), t.state.sharding?.newcomers]).toEqual([moved, undefined]);
    }
    for (const { id } of nodes.slice(5)) {
      const held = t.bytesAt(id);
      expect([t.do("drain", { member: id }).settle(), t.count(id)]).toEqual([held, 0]);
    }
    expect([t.mostComing, new Set(zonesOf(t))]).toEqual([2, new Set([zones])]);
  });

  it("nodes that come together get their shares, and no shard moves twice", () => {
    const t = new Table(specs("eu", 3)).home("a", { eu: 3 });
    for (const node of specs("eu", 6).slice(3)) t.join(node).look();
    t.settle();
    expect([t.moved, new Set(counts(t))]).toEqual([24 * GIB, new Set([8])]);
  });

  it("a newcomer gets its share of a home that is empty, beside a large one", () => {
    const t = new Table(specs("eu", 3)).home("large", { eu: 3 }).home("empty", { eu: 3 });
    t.bytesOf = ({ home, index }) => (home === "large" ? 100 * GIB : 1_000 * index);
    t.join(spec("eu4")).settle();
    const held = t.shards.filter(([, { holds }]) => holds.includes("eu4")).map(([{ home }]) => home);
    expect(["large", "empty"].map((home) => held.filter((one) => one === home).length)).toEqual([12, 12]);
  });

  it("a newcomer gets its share of many homes with one shard", () => {
    const t = new Table(specs("eu", 3));
    for (let i = 0; i < 8; i++) t.home(`h${i}`, { eu: 3 }, 1);
    t.join(spec("eu4")).settle();
    expect(counts(t)).toEqual([6, 6, 6, 6]);
  });

  it("a node in a new zone parts the copies that shared one", () => {
    const t = new Table(specs("eu", 4, 2)).home("a", { eu: 3 });
    expect(t.join(spec("eu5", "z3")).settle()).toBe(16 * GIB);
    expect([new Set(zonesOf(t)), t.plan().notes]).toEqual([new Set([3]), []]);
  });
});

it("100 nodes hold 256 shards: the table is small, and a dead node is made good without a copy too many", () => {
  const t = new Table(specs("eu", 100, 3));
  const before = encodeState(t.state).length;
  t.home("a", { eu: 3 }, 256).bytesOf = uneven;
  expect(encodeState(t.state).length - before).toBeLessThan(64_000);
  const held = t.bytesAt("eu7");
  t.silentMs.set("eu7", LOST_MS);
  expect([t.settle(), t.count("eu7")]).toEqual([held, 0]);
  expect([new Set(t.holds.map(({ length }) => length)), new Set(zonesOf(t))]).toEqual([new Set([3]), new Set([3])]);
});

it("the order of the members in the state changes no plan", () => {
  const t = new Table(specs("eu", 12, 3)).home("a", { eu: 3 }).join(spec("eu13", "z1"));
  const { facts } = t.do("drain", { member: "eu2" });
  const members = new Map([...facts.state.members].reverse());
  expect(plan({ ...facts, state: { ...facts.state, members } })).toEqual(plan(facts));
});

describe("a silent holder", () => {
  const four = (): Table => new Table([...specs("eu", 4), ...specs("us", 2)]).home("a", { eu: 3, us: 1 }, 4);

  it("keeps its shards for 30 minutes, is given up before its replacement comes, and gets its share when it is back", () => {
    const t = four();
    t.silentMs.set("eu1", LOST_MS - 1);
    expect(t.look()).toBe(false);
    t.silentMs.set("eu1", LOST_MS);
    t.look();
    expect([t.count("eu1"), t.moved]).toEqual([0, 0]);
    expect(t.settle()).toBe(3 * GIB);
    t.silentMs.clear();
    expect([t.settle(), t.count("eu1")]).toEqual([3 * GIB, 3]);
  });

  const kept: [string, (t: Table) => unknown, string[], string][] = [
    ["its region is cut off", () => {}, ["us1", "us2"], "which may be a network partition"],
    ["no node can take its place", (t) => t.home("a", { eu: 4, us: 1 }, 4).settle(), ["eu1"], "can take its place"],
    ["every node is to hold the home", (t) => t.home("a", { eu: "all" }, 4).settle(), ["eu1"], "every node of"],
    ["it has the last copy", (t) => t.home("a", { us: 1 }, 4).settle(), ["us1"], "no live holder"],
  ];
  it.each(kept)("is never given up if %s", (_, prepare, silent, why) => {
    const t = four();
    prepare(t);
    for (const node of silent) t.silentMs.set(node, 100 * LOST_MS);
    expect([t.look(), t.plan().notes.join()]).toEqual([false, expect.stringContaining(why)]);
  });

  /** One shard with this many copies, of whose holders the first ones are lost. */
  function withLost(copies: number, lost: number): Table {
    const t = new Table(specs("eu", 2 * copies)).home("a", { eu: copies }, 1);
    for (const node of t.holds[0]?.slice(0, lost) ?? []) t.silentMs.set(node, LOST_MS);
    return t;
  }

  it.each([2, 3, 4, 5, 6, 7])("is given up only while each quorum of %i copies overlaps each later one", (copies) => {
    for (let lost = 1; lost < copies; lost++) {
      const t = withLost(copies, lost);
      const first = t.holds[0] ?? [];
      // The worst write is on all lost holders. New holders get it from the more than half that they copy from.
      const lacking = first.slice(Math.floor(copies / 2) + 1);
      while (t.look() || t.endOne()) {
        const holds = t.holds[0] ?? [];
        expect(2 * holds.filter((node) => lacking.includes(node)).length).toBeLessThanOrEqual(holds.length);
      }
      const left = t.holds[0]?.filter((node) => t.silentMs.has(node));
      expect([lost, left?.length, t.holds[0]?.length]).toEqual([lost, 2 * lost <= copies ? 0 : lost, copies]);
    }
  });

  it("stays if it is the second of three, until the first one's replacement has its copy", () => {
    const t = withLost(3, 1);
    t.look();
    t.look();
    t.silentMs.set("eu2", LOST_MS).set("eu1", LOST_MS);
    t.settle();
    expect([t.holds, t.plan().notes]).toEqual([
      [["eu2", "eu3"]],
      [expect.stringMatching(/^a\.0: eu2 is unreachable.* w=quorum: bring eu2 back.*`starling cluster remove eu2`$/)],
    ]);
  });

  it("that stays keeps no other shard from the node that was copying from it", () => {
    const t = new Table(specs("eu", 3)).home("a", { eu: 3 }, 2).home("b", { eu: 1 }, 1).join(spec("eu4"));
    const [lost, steps] = [["eu1", "eu2", "eu3"].filter((node) => node !== t.holds[2]?.[0]), [1, 2]];
    t.do("change-holders", { steps: steps.map((shard) => ({ step: "come", shard, node: "eu4", instead: null })) });
    for (const node of lost) t.silentMs.set(node, LOST_MS);
    t.home("b", { eu: 2 }, 1).settle();
    expect(t.holds.map((holds) => holds.includes("eu4"))).toEqual([false, false, true]);
  });

  it("is never given up in maintenance", () => {
    const t = four().do("maintenance", { member: "eu1", on: true });
    t.silentMs.set("eu1", 100 * LOST_MS);
    expect(t.look()).toBe(false);
  });

  it("is given up while it goes, and no further copy is made", () => {
    const t = new Table(specs("eu", 4)).home("a", { eu: 3 }, 1).do("drain", { member: "eu1" });
    t.look();
    t.silentMs.set("eu1", MINUTE_MS);
    t.settle();
    expect(t.shards[0]?.[1].change).toMatchObject({ kind: "going", node: "eu1", cause: "drain" });
    t.silentMs.set("eu1", LOST_MS);
    expect([t.settle(), t.holds]).toEqual([0, [["eu2", "eu3", "eu4"]]]);
  });
});

it("a copy to a silent node is cancelled after five minutes, and goes to another node", () => {
  const t = new Table(specs("eu", 5)).home("a", { eu: 3 }, 1).do("drain", { member: "eu1" });
  t.look();
  t.silentMs.set("eu4", 4 * MINUTE_MS);
  expect(t.look()).toBe(false);
  t.silentMs.set("eu4", 5 * MINUTE_MS);
  t.settle();
  expect(t.holds).toEqual([["eu2", "eu3", "eu5"]]);
});

it("missing copies are made before a newcomer gets its share", () => {
  const t = new Table(specs("eu", 6)).home("a", { eu: 3 }).join(spec("eu7"));
  t.do("remove", { member: "eu6", cluster: "birds" }).look();
  expect(new Set(t.shards.flatMap(([, { change }]) => change?.cause ?? []))).toEqual(new Set(["missing"]));
});

it("a home whose regions change leaves the old region only after the new one has its copies", () => {
  const t = new Table([...specs("eu", 3), ...specs("us", 4)]).home("a", { eu: 3 }, 4).home("a", { us: 2 }, 4);
  while (t.look() || t.endOne())
    for (const [, { holds }] of t.shards)
      if (!holds.includes("eu1")) expect(holds.filter((node) => node.startsWith("us"))).toHaveLength(2);
  expect(counts(t)).toEqual([0, 0, 0, 2, 2, 2, 2]);
  t.home("a", { us: 1 }, 4).settle();
  expect([counts(t), t.moved]).toEqual([[0, 0, 0, 1, 1, 1, 1], 8 * GIB]);
});

it("a drain is refused if a region would have fewer nodes than a home's copies", () => {
  const t = new Table([...specs("eu", 3), ...specs("us", 2)]).home("a", { eu: 3, us: "all" }, 1);
  expect(() => t.do("drain", { member: "eu1" })).toThrow("region eu would have 2 of the 3 nodes that home a needs");
  t.do("drain", { member: "us1" }).look();
  expect(() => t.do("drain", { member: "us2" })).toThrow("region us would have 0 of the 1");
  expect([t.do("drain-cancel", { member: "us1" }).settle(), t.count("us1")]).toEqual([0, 1]);
});

it("no node gets more shards than it may hold", () => {
  const t = new Table(specs("eu", 4)).home("a", { eu: 3 }, 128).home("b", { eu: 1 }, 128);
  const { transfers, notes } = t.do("drain", { member: "eu4" }).plan();
  expect([t.count("eu1"), transfers]).toEqual([SHARDS_OF_NODE_MAX, []]);
  expect(notes.join()).toContain("eu4 is draining, but no other node");
});

describe("a disk", () => {
  function withDisks(...otherGib: number[]): Table {
    const t = new Table(specs("eu", otherGib.length)).home("a", { eu: 1 });
    for (const [i, gib] of otherGib.entries())
      t.disks.set(`eu${i + 1}`, { totalBytes: 100 * GIB, otherBytes: gib * GIB });
    return t;
  }

  it("takes no shard that would leave it less than 15 % free", () => {
    const t = withDisks(0, 80, 0, 0).do("drain", { member: "eu4" });
    t.disks.set("eu3", { totalBytes: 100 * GIB, otherBytes: 82 * GIB });
    t.settle();
    expect(counts(t)).toEqual([7, 5, 4, 0]);
  });

  it("with less than 8 % free gives away as many shards as it must, if another node has room", () => {
    expect(withDisks(84, 0).settle()).toBe(0);
    expect(withDisks(87, 0).settle()).toBe(3 * GIB);
    const t = withDisks(87, 80);
    expect([t.settle(), t.plan().notes]).toEqual([0, [expect.stringContaining("the disk of eu1 stays nearly full")]]);
  });
});

describe("a rebalance", () => {
  it("evens out what the steward leaves alone, with the transfers of its dry run", () => {
    const t = new Table(specs("eu", 4)).home("a", { eu: 2 });
    t.bytesOf = (shard) => (shard.index % 2 === 0 ? 3 * GIB : GIB);
    expect(t.settle()).toBe(0);
    const { bytesLeft } = progressOf(t.facts, t.plan(true), 0);
    expect([bytesLeft > 0, t.rebalance().settle()]).toEqual([true, bytesLeft]);
    for (const node of t.state.members.keys())
      expect(Math.abs(t.bytesAt(node) - 16 * GIB)).toBeLessThanOrEqual(2 * GIB);
    expect([t.plan(true).transfers, t.state.sharding?.asked]).toEqual([[], undefined]);
  });

  it("parts busy shards", () => {
    const t = new Table(specs("eu", 4)).home("a", { eu: 1 });
    t.loadOf = ({ index }) => (index % 4 === 0 ? 1_000 : 1);
    const busy = (): Set<string> => new Set(t.holds.filter((_, index) => index % 4 === 0).flat());
    expect([t.settle(), busy().size]).toEqual([0, 1]);
    t.rebalance().settle();
    expect([busy().size, counts(t)]).toEqual([4, [4, 4, 4, 4]]);
  });

  it("forgets the transfers to a node that has left", () => {
    const t = new Table(specs("eu", 3)).home("a", { eu: 2 }).join(spec("eu4")).rebalance();
    expect([t.do("remove", { member: "eu4", cluster: "birds" }).settle(), t.state.sharding?.asked]).toEqual([
      0,
      undefined,
    ]);
  });
});

it("the time left follows from how fast the copies under way have been", () => {
  const t = new Table(specs("eu", 3)).home("a", { eu: 3 }, 4).join(spec("eu4"));
  t.look();
  const { facts } = t;
  expect(progressOf(facts, plan(facts), 1_000)).toMatchObject({ bytesLeft: 3 * GIB, leftMs: null });
  const told = present(facts.reports.of("eu4"), "it is a member");
  const shards = new Map([...told.shards].map(([shard, one]) => [shard, { ...one, bytes: GIB / 2 }]));
  const of = (node: string) => (node === "eu4" ? { ...told, shards } : facts.reports.of(node));
  const later = { ...facts, reports: { of } };
  expect(progressOf(later, plan(later), 1_024)).toMatchObject({ bytesLeft: 2 * GIB, leftMs: 2_048 });
});

describe("a home is said to need another node", () => {
  const advice = (t: Table): unknown[] => adviceFor(t.state, t.facts.reports).map(({ kind, zone }) => [kind, zone]);
  function filled(nodes: Spec[], ...otherGib: number[]): Table {
    const t = new Table(nodes).home("a", { eu: 3 }, 1);
    for (const [i, gib] of otherGib.entries())
      t.disks.set(`eu${i + 1}`, { totalBytes: 100 * GIB, otherBytes: gib * GIB });
    return t;
  }

  it.each([
    ["never while there is room", filled(specs("eu", 4, 3), 80, 10, 10, 10), []],
    ["if a region has too few nodes", filled(specs("eu", 2)), [["too-few-nodes", null]]],
    ["if the disks fill up", filled(specs("eu", 4), 70, 80, 80, 80), [["disks-filling", null]]],
    ["if one disk fills up, and no other can relieve it", filled(specs("eu", 3), 80, 0, 0), [["disks-filling", null]]],
    ["if one zone fills up", filled(specs("eu", 4, 3), 10, 80, 10, 10), [["zone-filling", "z2"]]],
    ["if one zone is small", filled([...specs("eu", 6, 2), spec("eu7", "z3")]), [["zone-small", "z3"]]],
  ])("%s", (_, t, expected) => expect(advice(t)).toEqual(expected));
});
