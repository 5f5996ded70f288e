import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import type { Op, Seen, TtlOptions } from "../../crdt/index.ts";
import {
  coexistingValuesOf,
  counter,
  encodeElement,
  endsOf,
  lifeOf,
  phaseAt,
  planRecord,
  register,
  set,
  slotTypeOf,
} from "../../crdt/index.ts";
import { Replica, stampOfPlan } from "../../crdt/replicas.test-kit.ts";
import { fromUtf8, utf8 } from "../../src/kernel/bytes.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { nameSeeds, seedsFor } from "../seed.ts";
import { planByDots } from "./dot-expiry-writer.ts";

const sha256 = (bytes: Uint8Array): Uint8Array => createHash("sha256").update(bytes).digest();
const NEVER = Number.NEGATIVE_INFINITY;
/** Nobody can tell whether what is over was prolonged. */
const unsure = (): { nowMs: number; removableMs: number } => ({ nowMs: NEVER, removableMs: NEVER });

const TTL_MS = 20;

/** A node that writes one record by a clock of the test's. */
class Node {
  readonly replica: Replica;
  readonly #plan: typeof planRecord;
  #stamps = 0;

  constructor(name: string, plan: typeof planRecord) {
    this.#plan = plan;
    this.replica = new Replica(makeActorId(parseNodeId(name), 1, 1), sha256);
  }

  write(nowMs: number, ops: readonly Op[], wish: Partial<TtlOptions> = {}, seen: Seen = "blind"): void {
    const { actor, state } = this.replica;
    const said = { nowMs, sure: unsure, ...wish };
    const { apart, ...plan } = this.#plan(this.replica.row("k"), ops, seen, actor, said);
    for (const part of apart ? [plan, apart] : [plan]) {
      const { adds, removes } = part;
      const first = state.vector.seq(actor) + 1;
      const bare = { hlc: { ms: nowMs, counter: this.#stamps++ }, author: "", suspect: false };
      const stamp = stampOfPlan(bare, part, { actor, seq: first });
      if (adds.length + removes.length > 0)
        this.replica.receive({ actor, first, bucket: "b", key: "k", adds, removes, stamp });
    }
  }

  add(nowMs: number, element: string, endMs?: number): void {
    const slot = { op: "add", elements: [encodeElement(element)] } as const;
    this.write(nowMs, [{ path: [], slot }], endMs === undefined ? {} : { endMs });
  }

  put(nowMs: number, value: string, endMs?: number, seen: Seen = "blind"): void {
    const slot = { op: "assign", contentType: "text/plain", bytes: utf8(value) } as const;
    this.write(nowMs, [{ path: [], slot }], endMs === undefined ? {} : { endMs }, seen);
  }

  shows(nowMs: number): string {
    const row = this.replica.row("k");
    const life = lifeOf(row);
    const cells = [...(life ? phaseAt(life, nowMs).row : row).cells.values()];
    const registers = register.show(cells.filter(({ content }) => slotTypeOf(content) === "register"));
    const elements = set.show(cells.filter(({ content }) => slotTypeOf(content) === "set"));
    return [...registers.map(({ bytes }) => fromUtf8(bytes)), ...elements.map((one) => fromUtf8(one).slice(1))]
      .map((text) => text.replace(/[^a-z]/g, ""))
      .sort()
      .join(" ");
  }

  hears(...others: readonly Node[]): void {
    for (const { replica } of others) for (const entry of replica.log) this.replica.receive(entry);
  }
}

function nodes(plan: typeof planRecord): [Node, Node] {
  return [new Node("eu", plan), new Node("us", plan)];
}

/** The current writer, and the writer of the rows that feature levels below 6 have stored. */
const WRITERS = [
  ["lifetimes", planRecord],
  ["TTLs by dots", planByDots],
] as const;

describe.each(WRITERS)("with %s, a record that is written again before its expired values are removed", (_, plan) => {
  it("shows the new values alone, each life until its own end, also while operations say the new end again", () => {
    const [eu] = nodes(plan);
    eu.add(0, "tea", 10);
    eu.add(20, "milk", 100);
    eu.add(30, "bread");
    eu.write(40, [], { endMs: 200 });
    expect([5, 45, 150, 200].map((ms) => eu.shows(ms))).toEqual(["bread milk tea", "bread milk", "bread milk", ""]);
    eu.add(210, "cheese");
    eu.add(220, "salt");
    expect([220, 1e9].map((ms) => eu.shows(ms))).toEqual(["cheese salt", "cheese salt"]);
  });

  it("has its old values whole when somebody had prolonged them, until the end that was said there", () => {
    const [eu, us] = nodes(plan);
    us.add(0, "tea", 10);
    eu.hears(us);
    eu.add(5, "bread", 50);
    us.add(20, "milk", 100);
    us.add(21, "salt");
    for (const node of [eu, us]) node.hears(eu, us);
    for (const node of [eu, us])
      expect([30, 60, 100].map((ms) => node.shows(ms))).toEqual(["bread milk salt tea", "milk salt", ""]);
  });

  it("on both sides of a cut shows what both began, and not what had ended before", () => {
    const [eu, us] = nodes(plan);
    eu.add(0, "tea", 10);
    us.hears(eu);
    eu.add(20, "milk", 100);
    us.add(20, "bread", 90);
    us.add(30, "salt");
    eu.add(30, "cheese");
    for (const node of [eu, us]) node.hears(eu, us);
    for (const node of [eu, us]) {
      expect(node.shows(40)).toBe("bread cheese milk salt");
      node.write(50, []);
      expect(node.shows(50)).toBe("bread cheese milk salt");
    }
    eu.add(60, "pepper", 200);
    expect([60, 200].map((ms) => eu.shows(ms))).toEqual(["bread cheese milk pepper salt", ""]);
  });

  it("keeps lives apart whose values one node wrote in turn", () => {
    const [eu, us] = nodes(plan);
    eu.add(0, "first", 10);
    us.hears(eu);
    us.write(5, [], { endMs: 100 });
    eu.add(20, "second", 30);
    eu.hears(us);
    expect([25, 40].map((ms) => eu.shows(ms))).toEqual(["first second", "first"]);
    // It must hold for the first value, and not for the second, which the same node wrote later.
    eu.write(40, [], { endMs: 300 });
    eu.add(41, "third");
    expect([42, 200, 300].map((ms) => eu.shows(ms))).toEqual(["first third", "first third", ""]);
  });

  it("is no conflict of old values with new ones, where it was over for sure", () => {
    const [eu, us] = nodes(plan);
    eu.put(0, "old", 10);
    us.hears(eu);
    const heard = { sure: () => ({ nowMs: 20, removableMs: 5 }) };
    eu.write(20, [{ path: [], slot: { op: "assign", contentType: "", bytes: utf8("new") } }], heard);
    expect([eu.shows(20), coexistingValuesOf(eu.replica.row("k")).cells.size]).toEqual(["new", 1]);
    us.write(5, [], { endMs: 50 });
    eu.hears(us);
    expect([eu.shows(20), coexistingValuesOf(eu.replica.row("k")).cells.size]).toEqual(["new old", 2]);
  });

  it("loses its old values to a write whose client had read them", () => {
    const [eu] = nodes(plan);
    eu.put(0, "old", 10);
    const all = [...eu.replica.row("k").cells.values()].map(({ dot }) => dot);
    eu.put(20, "new", 100, all);
    expect([5, 20].map((ms) => eu.shows(ms))).toEqual(["new", "new"]);
  });

  it("goes without its old values when it is deleted", () => {
    const [eu] = nodes(plan);
    eu.put(0, "old", 10);
    eu.put(20, "new", 100);
    expect([5, 20].map((ms) => eu.shows(ms))).toEqual(["new old", "new"]);
    eu.write(30, [{ path: [], removeAll: true }]);
    expect([5, 30, 1e9].map((ms) => eu.shows(ms))).toEqual(["old", "", ""]);
  });

  it("leaves nothing behind once the old values may go", () => {
    const [eu] = nodes(plan);
    eu.add(0, "tea", 10);
    eu.add(20, "milk", 100);
    eu.write(30, [], { sure: () => ({ nowMs: 30, removableMs: 20 }) });
    const left = [...eu.replica.row("k").cells.values()].map(({ content }) => content.kind);
    // With lifetimes, the element's stamp has its expiry.
    expect([left, eu.shows(30)]).toEqual([plan === planByDots ? ["element", "expiry"] : ["element"], "milk"]);
    eu.write(110, [], { sure: () => ({ nowMs: 110, removableMs: 110 }) });
    expect(eu.replica.row("k").cells.size).toBe(0);
  });

  it("keeps its first values however often it begins anew, and a bounded number of later ones", () => {
    const [eu, us] = nodes(plan);
    eu.put(0, "first", 10);
    us.hears(eu);
    us.write(5, [], { endMs: 10_000 });
    for (let ms = 20; ms < 2_000; ms += 20) eu.put(ms, "later", ms + 10);
    expect(eu.replica.row("k").cells.size).toBeLessThan(60);
    eu.hears(us);
    expect(eu.shows(5_000)).toBe("first");
  });
});

describe.each(WRITERS)("with %s, concurrent values with different TTLs", (_, plan) => {
  it("end each at its own time if they are registers, unless a writer that saw one has prolonged it", () => {
    const [eu, us] = nodes(plan);
    eu.put(0, "short", 10);
    us.put(0, "long", 100);
    for (const node of [eu, us]) node.hears(eu, us);
    expect([5, 10, 100].map((ms) => us.shows(ms))).toEqual(["long short", "long", ""]);
    expect(endsOf(us.replica.row("k"))).toEqual([10, 100]);
    eu.write(5, [], { endMs: 200 });
    us.hears(eu);
    expect([150, 200].map((ms) => us.shows(ms))).toEqual(["long short", ""]);
  });

  it("end together if operations made them: an increment carries on the sums that another node has prolonged", () => {
    const [eu, us] = nodes(plan);
    const increment = (by: bigint): Op[] => [{ path: [], slot: { op: "increment", by } }];
    us.write(0, increment(5n), { endMs: 10 });
    eu.hears(us);
    eu.write(5, [], { endMs: 100 });
    us.write(5, increment(1n));
    eu.hears(us);
    const life = lifeOf(eu.replica.row("k"));
    expect(life && counter.show([...phaseAt(life, 50).row.cells.values()])).toBe(6n);
  });
});

describe.each(WRITERS)("with %s, a set that three nodes write and sync now and then", (_, plan) => {
  const seeds = seedsFor("set with TTLs", { gate: 100, all: 200 });

  it(`has each element as long as some writer who saw it had said, and nothing for longer than all had (${nameSeeds(seeds)})`, () => {
    for (const seed of seeds) {
      const rng = seededRng(seed);
      const all = ["eu", "us", "ap"].map((name) => new Node(name, plan));
      const saidMs = new Map<string, number>();
      let [nowMs, lastMs] = [0, 0];
      for (let i = 0; i < 26; i++) {
        nowMs += rng.below(12);
        const [node, other] = [all[rng.below(3)], all[rng.below(3)]] as [Node, Node];
        if (rng.below(3) === 0) node.hears(other);
        // Without an end of its own it gets that of the record. One that begins has a first end, as in a bucket with a ttl.
        const isSaid = rng.below(3) > 0;
        const element = String.fromCharCode(97 + i);
        const ends = isSaid ? { endMs: nowMs + TTL_MS } : { firstEndMs: nowMs + TTL_MS };
        const begins = node.shows(nowMs) === "";
        node.write(nowMs, [{ path: [], slot: { op: "add", elements: [encodeElement(element)] } }], ends);
        if (!isSaid && !begins) continue;
        lastMs = nowMs + TTL_MS;
        for (const shown of node.shows(nowMs).split(" ")) saidMs.set(shown, lastMs);
      }
      for (const node of all) node.hears(...all);
      for (let ms = nowMs; ms <= lastMs; ms++) {
        const due = [...saidMs].filter(([, untilMs]) => untilMs > ms).map(([element]) => element);
        const shown = all.map((node) => node.shows(ms));
        expect([seed, ms, new Set(shown).size]).toEqual([seed, ms, 1]);
        expect([seed, ms, due.filter((element) => !shown[0]?.includes(element))]).toEqual([seed, ms, []]);
      }
      expect([seed, all[0]?.shows(lastMs)]).toEqual([seed, ""]);
    }
  });
});
