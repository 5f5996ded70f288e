import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import {
  type Cell,
  closeRow,
  coexistingValuesOf,
  decodeEntry,
  decodeRow,
  dotKey,
  encodeElement,
  encodeEntry,
  encodeRow,
  endsOf,
  garbageIn,
  idOfDot,
  incarnationsAfter,
  isPresent,
  largeCells,
  lifeOf,
  NEVER,
  needsIncarnations,
  type Op,
  onceOf,
  phaseAt,
  plainValues,
  planRecord,
  type Row,
  type TtlOptions,
  withIncarnations,
  withLifetimes,
  withoutHidden,
  withSureTime,
} from "../../crdt/index.ts";
import { Replica } from "../../crdt/replicas.test-kit.ts";
import { project } from "../../src/core/conflicts/projection.ts";
import { fromUtf8, utf8 } from "../../src/kernel/bytes.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { valuesToCarry } from "../../src/replica/migration/values.ts";
import { seedsFor } from "../seed.ts";
import { planByDots } from "./dot-expiry-writer.ts";

// The rules of crdt/ttl/ttl.ts on single rows. test/sim/serial-order judges the same rules through whole nodes.

const sha256 = (bytes: Uint8Array): Uint8Array => createHash("sha256").update(bytes).digest();
/** Another owner is unreachable, so nothing may be removed. */
const unsure = () => ({ nowMs: -NEVER, removableMs: -NEVER });

const add = (...names: string[]): Op[] => [{ path: [], slot: { op: "add", elements: names.map(encodeElement) } }];
const increment = (by: number): Op[] => [{ path: [], slot: { op: "increment", by: BigInt(by) } }];
const put = (text: string): Op[] => [
  { path: [], slot: { op: "assign", contentType: "text/plain", bytes: utf8(text) } },
];
const RESET: Op[] = [{ path: [], slot: { op: "reset" } }];
const DELETE: Op[] = [{ path: [], removeAll: true }];

class Node {
  readonly replica: Replica;
  /** The feature level whose stored form this node writes. Level 2 has no incarnations, and 5 has no lifetimes. */
  level: 2 | 5 | 6 = 6;
  /** How far this node's stamps are ahead of the time. */
  aheadMs = 0;

  constructor(name: string) {
    this.replica = new Replica(makeActorId(parseNodeId(name), 1, 1), sha256);
  }

  get row(): Row {
    return this.replica.row("k");
  }

  write(nowMs: number, ops: readonly Op[], wish: Partial<TtlOptions> = {}): this {
    const { actor, state } = this.replica;
    const ttl = { nowMs, sure: unsure, ...wish };
    const plan = this.level === 6 ? planRecord : planByDots;
    const { adds, removes, lifetimes = [], sureMs } = plan(withoutHidden(this.row), ops, "blind", actor, ttl);
    const first = state.vector.seq(actor) + 1;
    const id = () => idOfDot({ actor, seq: first });
    const hlc = { ms: nowMs + this.aheadMs, counter: first };
    const bare = withSureTime({ hlc, author: "", suspect: false }, sureMs);
    const isNamed = this.level >= 5 && needsIncarnations(adds);
    const incarnations = isNamed ? incarnationsAfter(this.#shown(nowMs), id) : undefined;
    const stamp = withLifetimes(incarnations ? withIncarnations(bare, incarnations) : bare, adds, lifetimes, id);
    const entry = { actor, first, bucket: "b", key: "k", adds, removes, stamp };
    if (adds.length + removes.length > 0) this.replica.receive(decodeEntry(encodeEntry(entry)));
    return this;
  }

  #shown(nowMs: number): Row {
    const row = onceOf(decodeRow(encodeRow(this.row)));
    const life = lifeOf(row);
    return life ? phaseAt(life, nowMs).row : row;
  }

  /** What the record shows at each of these times. */
  shows(...times: number[]): unknown[] {
    return times.map((nowMs) => {
      const shown = project(this.#shown(nowMs));
      if (shown?.type === "register") return fromUtf8(shown.bytes);
      if (shown?.type === "set") return shown.elements.toSorted().join(" ");
      return shown?.type === "counter" ? Number(shown.value) : null;
    });
  }
}

function sync(...nodes: Node[]): void {
  for (const to of nodes)
    for (const from of nodes) for (const entry of [...from.replica.log]) to.replica.receive(entry);
}

/** Two nodes that both have what these operations write at the time 0. */
function sharing(ops: readonly Op[], wish: Partial<TtlOptions> = {}): [Node, Node] {
  const nodes: [Node, Node] = [new Node("eu").write(0, ops, wish), new Node("us")];
  sync(...nodes);
  return nodes;
}

describe("a change of the TTL", () => {
  it("applies to a concurrent increment", () => {
    const [eu, us] = sharing(increment(5));
    sync(eu.write(1, [], { endMs: 60 }), us.write(10, increment(1)));
    expect(us.shows(59, 60)).toEqual([6, null]);
  });

  it("starts again for an increment that was accepted after its end", () => {
    const [eu, us] = sharing(increment(5));
    sync(eu.write(0, [], { endMs: 60 }), us.write(70, increment(1)));
    expect(eu.shows(70, 129, 130)).toEqual([1, 1, null]);
  });

  it("doesn't start again for increments that have seen the late one", () => {
    const [eu, us] = sharing(increment(5));
    sync(eu.write(0, [], { endMs: 60 }), us.write(70, increment(1)));
    sync(eu.write(100, increment(1)), us.write(120, increment(1)));
    expect(eu.shows(129, 130)).toEqual([3, null]);
  });

  it("stays in the row as long as a late value needs it", () => {
    const [eu, us] = sharing(add("old"));
    sync(eu.write(0, [], { endMs: 60 }), us.write(70, add("late")));
    const at = (nowMs: number) => eu.write(nowMs, [], { sure: () => ({ nowMs, removableMs: nowMs }) });
    expect(at(80).shows(129, 130)).toEqual(["late", null]);
    expect(at(130).row.cells.size).toBe(0);
  });

  it("ends late values at the same time after a move", () => {
    const [eu, us] = sharing(increment(5));
    sync(eu.write(0, [], { endMs: 60 }), us.write(70, increment(1)));
    const source = { row: eu.write(100, increment(1)).row, parts: new Map(), doubled: [], ended: new Set<string>() };
    const { actor } = eu.replica;
    const cells = valuesToCarry(source, actor).map(({ path, content, stamp }, at) => {
      const dot = { actor, seq: at + 1 };
      return [dotKey(dot), { dot, path, content, stamp }] as const;
    });
    expect(endsOf(closeRow({ cells: new Map(cells), stubs: new Map() }))).toEqual(endsOf(source.row));
  });

  it("can be removed from a late value", () => {
    const [eu, us] = sharing(add("old"));
    sync(eu.write(0, [], { endMs: 60 }), us.write(70, add("late")));
    expect(eu.write(80, [], { endMs: null }).write(90, add("new")).shows(1e9)).toEqual(["late new"]);
  });

  it("spares a concurrent PUT", () => {
    const [eu, us] = sharing(put("old"));
    sync(eu.write(1, [], { endMs: 60 }), us.write(10, put("new")));
    expect(eu.shows(1e9)).toEqual(["new"]);
  });

  it("applies to the values that it saw, although their stamps are later than its end", () => {
    const [eu, us] = [new Node("eu"), new Node("us")];
    us.aheadMs = 1_000;
    sync(eu, us.write(0, add("a")));
    expect(eu.write(1, [], { endMs: 60 }).shows(59, 60)).toEqual(["a", null]);
  });

  it("doesn't bring back an expired value of its lifetime", () => {
    const [eu, us] = sharing(add("old"));
    sync(eu.write(1, [], { endMs: 60 }), us.write(70, add("late")));
    expect(eu.write(80, [], { endMs: 200 }).shows(80, 200)).toEqual(["late", null]);
  });

  it("ends a value that has joined another lifetime with a TTL of its own", () => {
    const [eu, us] = [new Node("eu").write(0, increment(1), { endMs: 50 }), new Node("us").write(0, increment(1))];
    for (const entry of us.replica.log) eu.replica.receive(entry);
    sync(eu.write(5, increment(1)), us.write(5, [], { endMs: 60 }));
    expect(eu.shows(59, 60)).toEqual([3, null]);
  });

  it("doesn't apply to a document that is created after a concurrent delete", () => {
    const edit: Op[] = [{ path: [], slot: { op: "edit", engine: "yjs", update: Uint8Array.of(1) } }];
    const [eu, us] = sharing(edit);
    sync(eu.write(1, [], { endMs: 60 }), us.write(1, DELETE));
    expect(lifeOf(eu.write(2, edit).row)?.lasting.cells.size).toBe(1);
  });

  it("is not written by a delete in a bucket with a default TTL", () => {
    const [eu] = sharing(add("a"), { firstEndMs: 60 });
    expect(eu.write(1, DELETE, { firstEndMs: 61 }).row.cells.size).toBe(0);
  });

  it("leaves a bounded row while an owner is unreachable, and nothing afterwards", () => {
    const eu = new Node("eu");
    for (let ms = 0; ms < 5_000; ms += 10) eu.write(ms, increment(1)).write(ms, [], { endMs: ms + 5 });
    expect(eu.row.cells.size).toBeLessThan(120);
    expect(eu.write(5_000, [], { sure: () => ({ nowMs: 5_000, removableMs: 5_000 }) }).row.cells.size).toBe(0);
  });

  it("that a concurrent delete has left is no record, and is due for removal", () => {
    const [eu, us] = sharing(add("a"), { endMs: 60 });
    sync(eu.write(7, [], { endMs: null }), us.write(8, DELETE));
    expect([isPresent(eu.row), endsOf(eu.row)]).toEqual([false, [7]]);
  });
});

describe("a record whose expiry covers dots", () => {
  const stored = (): [Node, Node] => {
    const [eu, us] = [new Node("eu"), new Node("us")];
    eu.level = 5;
    sync(eu.write(0, add("a"), { endMs: 60 }), us);
    eu.level = 6;
    return [eu, us];
  };

  it("keeps that expiry through operations", () => {
    const [eu] = stored();
    expect(eu.write(10, add("b")).shows(59, 60)).toEqual(["a b", null]);
  });

  it("loses the old cell with its first change of the TTL", () => {
    const [eu, us] = stored();
    sync(eu.write(10, [], { endMs: 30 }), us.write(10, add("b")));
    expect([eu.shows(29, 30), lifeOf(eu.row)?.byDots]).toEqual([["a b", null], null]);
  });

  /** A node of 0.2.0 that has lost its disk writes the old form. It extends a TTL after the end of a change. */
  const extended = (): Node => {
    const [eu, emptied] = [new Node("eu"), new Node("us")];
    [eu.level, emptied.level] = [2, 2];
    eu.write(0, add("a"), { endMs: 60 });
    eu.level = 6;
    emptied.write(40, add("b"), { endMs: 60 }).write(55, add("c"), { endMs: 200 });
    sync(eu.write(10, [], { endMs: 30 }), emptied);
    return eu;
  };

  it("keeps an expiry that was set after the end of a concurrent change", () => {
    expect(extended().shows(56, 199, 200)).toEqual(["b c", "b c", null]);
  });

  it("doesn't keep that change from being removed", () => {
    const eu = extended().write(56, [], { sure: () => ({ nowMs: 56, removableMs: 56 }) });
    expect(lifeOf(eu.row)?.changes).toEqual([]);
    expect(eu.write(57, add("d")).shows(199, 200)).toEqual(["b c d", null]);
  });
});

describe("a PUT with a TTL", () => {
  it("stores fewer bytes than with an expiry cell, and is never read as a plain value", () => {
    const [before, now] = ([5, 6] as const).map((level) => {
      const node = Object.assign(new Node("eu"), { level });
      for (const text of ["a", "b"]) node.write(1.9e12, put(text), { endMs: 1.9e12 + 60_000 });
      return encodeRow(node.row);
    }) as [Uint8Array, Uint8Array];
    expect(now.length).toBeLessThan(before.length);
    expect(plainValues(now)).toBeNull();
  });

  it("is in no conflict with the PUT that follows its end", () => {
    const sure = () => ({ nowMs: 60, removableMs: -NEVER });
    const eu = new Node("eu").write(0, put("old"), { endMs: 60 }).write(60, put("new"), { sure });
    expect([eu.row.cells.size, coexistingValuesOf(eu.row).cells.size]).toEqual([2, 1]);
  });

  it("is in conflict with a concurrent PUT whose clock is past its end", () => {
    const [eu, us] = [new Node("eu"), Object.assign(new Node("us"), { aheadMs: 1_000 })];
    sync(eu.write(0, put("a"), { endMs: 60 }), us.write(0, put("b")));
    expect(coexistingValuesOf(eu.row).cells.size).toBe(2);
  });
});

it.each(seedsFor("lifetimes", { gate: 4, all: 20 }))("a large row expires as a small row does (seed %i)", (seed) => {
  const rng = seededRng(seed);
  const nodes = sharing(add(...Array.from({ length: 200 }, (_, at) => `first ${at}`)));
  for (let nowMs = 1; nowMs < 120; nowMs++) {
    const node = nodes[rng.below(2)] as Node;
    const ttl = [{}, {}, { endMs: nowMs + 1 + rng.below(40) }, { endMs: null }][rng.below(4)];
    node.write(nowMs, rng.below(3) > 0 ? add(`at ${nowMs}`) : [], ttl);
    if (rng.below(15) === 0) sync(...nodes);
    const large = closeRow({ cells: new Map(node.row.cells), stubs: new Map() });
    const phasesOf = (row: Row) => lifeOf(row)?.phases.map(({ untilMs, row: { cells } }) => [untilMs, cells.size]);
    if (largeCells(large)) expect(phasesOf(large)).toEqual(phasesOf({ ...large, cells: new Map(large.cells) }));
  }
});

it("a write to a large record with a TTL reads few of its values", () => {
  const eu = new Node("eu").write(0, add(...Array.from({ length: 20_000 }, (_, at) => `${at}`)));
  const read = new Set<string>();
  const watched = [...eu.write(1, [], { endMs: 60 }).row.cells].map(([key, { stamp, ...cell }]) => {
    const onRead = { get: () => read.add(key) && stamp, enumerable: true };
    return [key, Object.defineProperty(cell, "stamp", onRead) as Cell] as const;
  });
  const row = closeRow({ cells: new Map(watched), stubs: new Map() });
  const write = () => {
    planRecord(row, add("new"), "blind", eu.replica.actor, { nowMs: 2, endMs: 70 });
    expect(endsOf(row)).toEqual([60]);
  };
  write();
  read.clear();
  write();
  expect(read.size).toBeLessThan(2_000);
});

describe("a reset", () => {
  it("beside a delete leaves no record, and is garbage", () => {
    const [eu, us] = sharing(increment(5));
    sync(eu.write(1, DELETE), us.write(1, RESET));
    expect([eu.shows(2), isPresent(eu.row), garbageIn(eu.row).hidden.length]).toEqual([[null], false, 1]);
  });

  it("that a level below 6 has stored shows by itself, also after a second reset", () => {
    const [eu, us] = sharing(increment(5));
    const { actor } = us.replica;
    const seen = [{ actor: eu.replica.actor, base: 1, plus: 5n, minus: 0n }];
    const adds = [{ path: [], content: { kind: "reset", seen } } as const];
    const stamp = { hlc: { ms: 1, counter: 0 }, author: "", suspect: false };
    us.replica.receive({ actor, first: 1, bucket: "b", key: "k", adds, removes: [], stamp });
    sync(eu.write(1, DELETE), us);
    expect(eu.write(2, RESET).shows(3)).toEqual([0]);
  });

  it("whose counts haven't arrived shows by itself, also after a second reset", () => {
    const [eu] = sharing([{ path: [], slot: { op: "reset", leavesDot: true } }]);
    expect(eu.write(1, RESET).shows(2)).toEqual([0]);
  });

  it("alone leaves a counter of 0", () => {
    const [eu] = sharing(increment(5));
    expect(eu.write(1, RESET).write(2, RESET).shows(3)).toEqual([0]);
  });
});
