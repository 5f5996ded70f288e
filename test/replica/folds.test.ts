import { describe, expect, it } from "vitest";
import {
  ActorIndex,
  type Cell,
  closeRow,
  countedAgain,
  cutoffOf,
  type DotKey,
  EMPTY_ROW,
  encodeRow,
  foldIntentsIn,
  garbageIn,
  ignoredIn,
  largeCells,
  mayHide,
  namesOf,
  type Op,
  openRow,
  runsOf,
  TOMBSTONES_MAX,
  VersionVector,
} from "../../crdt/index.ts";
import { ENDED_MOVES_MAX, type EndedMove } from "../../src/core/metadata/moves.ts";
import { type ActorId, parseNodeId, parseRegion, startOfActor } from "../../src/kernel/ids.ts";
import { foldOf } from "../../src/replica/gc/counter-folder.ts";
import { FOLD_TUNING, FoldSchedule } from "../../src/replica/gc/fold-schedule.ts";
import { valuesToCarry } from "../../src/replica/migration/values.ts";
import { ReplicaSet } from "../../src/replica/types/replica-set.ts";
import { FULL_STATE } from "../core/metadata/kinds-and-events/full-state.ts";
import { DELETE, increment, OneRow, RESET, run } from "./folds-kit.ts";

// The rules of folding, on single rows. test/sim/folds has the random schedules, and test/db/exact/folds.test.ts the whole nodes.

const [A, B, C, LATER] = [run("a", 10), run("b", 20), run("c", 30), run("a", 100)];
const FOLDED = /folded into one sum/;

/** 1 at a, 20 at b and -300 at c. */
function counted(path: readonly string[] = [], record = new OneRow()): OneRow {
  record.write(A, increment(1n, path));
  record.write(B, increment(20n, path));
  record.write(C, increment(-300n, path));
  return record;
}

const cellsOf = ({ row }: OneRow): Cell[] => [...row.cells.values()];
const dotsOf = ({ shown }: OneRow) => ({ seen: { dots: [...shown.cells.values()].map(({ dot }) => dot) } });

describe("a fold", () => {
  it("keeps the value, what resets have cancelled, and the later sums of a rewritten cell", () => {
    const record = counted();
    record.write(B, RESET);
    record.write(A, increment(4n));
    record.write(run("a", 50), increment(-7n));
    record.write(LATER, increment(50n));
    record.foldBefore(40);
    expect([record.value(), record.folds, runsOf(cellsOf(record), null).length]).toEqual([47n, 1, 3]);
    expect(cellsOf(record).map(({ content }) => content.kind)).not.toContain("reset");
    expect(mayHide(record.row)).toBe(false);
  });

  it("leaves a reset that names later sums, and the next reset forgets the folded ones", () => {
    const record = counted();
    record.write(B, RESET);
    record.foldBefore(25);
    expect(record.value()).toBe(0n);
    const [{ content } = { content: null }] = record.write(LATER, RESET).adds;
    expect(content).toMatchObject({ seen: [{ actor: C }, { plus: 0n, minus: 0n }] });
  });

  it("counts once if two owners write it, and an increment leaves it in its cell", () => {
    const record = counted();
    record.write(run("a", 50), increment(2n));
    record.seal(40);
    const other = record.copy();
    record.fold(() => true, run("a", 50));
    record.apply(...other.fold());
    record.write(LATER, increment(1n));
    expect([record.value(), record.folds, cellsOf(record).length]).toEqual([-276n, 2, 4]);
  });

  it("waits until all owners have the sums, and then the highest seal", () => {
    const record = counted();
    expect(record.seal(40, 1, ({ actor }) => actor !== B).adds).toEqual([]);
    const higher = record.copy().seal(40);
    const { first } = record.seal(25);
    record.apply(higher);
    expect(record.fold(({ seq }) => seq === first)).toEqual([]);
    expect(foldOf({ bucket: "b", key: "k" }, new VersionVector()).plan(record.row)).toEqual([]);
    record.fold();
    expect([record.value(), cellsOf(record).length]).toEqual([-279n, 1]);
  });

  it.each<[string, (other: OneRow) => ReturnType<OneRow["write"]>, bigint]>([
    ["an increment", (other) => other.write(B, increment(5n)), -274n],
    ["a TTL", (other) => other.write(LATER, increment(5n), { life: { ttlMs: 1 } }), -274n],
  ])("is given up after %s that was concurrent with its seal", (_, write, value) => {
    const record = counted();
    const concurrent = write(record.copy());
    record.seal(40);
    record.apply(concurrent);
    record.fold();
    expect([record.value(), record.folds, foldIntentsIn(record.row)]).toEqual([value, 0, []]);
  });

  it("doesn't separate the copies of an increment", () => {
    const plain = counted();
    plain.write(C, increment(20n));
    const stretches = runsOf(cellsOf(plain), null).slice(1);
    const copies = { values: [], counts: [{ path: [], plus: 20n, minus: 0n, stretches }] };
    const record = new OneRow({ ...plain.row, copies });
    record.foldBefore(25);
    expect([record.value(), startOfActor(cutoffOf(record.row)?.actor ?? A)]).toEqual([-279n, 20]);
    // The receipt of the second copy may arrive after the seal.
    plain.seal(25);
    const late = new OneRow({ ...plain.row, copies });
    late.fold();
    expect([late.value(), late.folds]).toEqual([-279n, 0]);
  });

  it("leaves records with a TTL and counters with bounds alone", () => {
    const [expiring, bounded] = [counted(), new OneRow()];
    expiring.write(C, increment(1n), { life: { ttlMs: 1 } });
    bounded.write(A, { path: [], slot: { op: "bound", value: 5n, min: 0n, max: null } });
    expect([expiring.seal(40).adds, bounded.seal(40).adds]).toEqual([[], []]);
  });

  it.each([0, 70, 1_100])("ignores a late sum, also beside %i other fields", (fields) => {
    const record = counted(["n"]);
    const late = record.copy();
    const changes = [late.write(B, increment(5n, ["n"])), late.write(run("b", 50), increment(1n, ["n"]))];
    record.foldBefore(40);
    const flags = Array.from({ length: fields }, (_, at) => ({ path: [`${at}`], content: { kind: "flag" } as const }));
    record.add(LATER, { adds: flags, removes: [] });
    record.apply(...changes);
    record.row = closeRow(openRow(record.row));
    expect(largeCells(record.row) !== null).toBe(fields > 0);
    expect([record.value(["n"]), ignoredIn(record.row)]).toMatchObject([-278n, [{ actor: B, to: 25n }]]);
    record.fold();
    expect([record.value(["n"]), ignoredIn(record.row)]).toEqual([-278n, []]);
  });

  it("moves in its own cell, and a seal moves too", () => {
    const record = counted();
    record.foldBefore(15);
    record.seal(25);
    const source = { row: record.row, parts: new Map(), doubled: [], ended: new Set<string>() };
    const moved = new OneRow();
    moved.add(LATER, { adds: valuesToCarry(source, LATER), removes: [] });
    expect([moved.value(), moved.folds, cellsOf(moved).length, foldIntentsIn(moved.row).length]).toEqual([
      -279n,
      1,
      3,
      1,
    ]);
  });
});

describe("at a seal", () => {
  it("an increment leaves the sums of earlier runs where the fold finds them", () => {
    const record = counted();
    record.seal(40);
    const concurrent = record.copy().write(LATER, increment(1n));
    record.fold();
    record.apply(concurrent);
    expect([record.value(), ignoredIn(record.row)]).toEqual([-278n, []]);
  });

  it.each<[string, Op, bigint | null]>([
    ["delete", DELETE, null],
    ["reset", RESET, 0n],
  ])("a %s takes the concurrent fold, however many removals follow", (_, op, value) => {
    const record = counted();
    record.seal(40);
    const folds = record.copy().fold();
    for (let at = 0; at < TOMBSTONES_MAX; at++) {
      record.write(run("d", 100 + at), increment(1n, []));
      record.write(LATER, op);
    }
    expect(cellsOf(record).length).toBeLessThan(TOMBSTONES_MAX + (op === RESET ? 10 : 5));
    record.apply(...folds);
    expect(record.value()).toBe(value);
  });

  it("the cap on tombstones spares the seal and the tombstone of its fold", () => {
    const record = counted(["n"]);
    const churn = (times: number): void => {
      for (let at = 0; at < times; at++) {
        record.write(run("d", 100), increment(1n, ["other"]));
        record.write(LATER, { path: ["other"], removeAll: true });
      }
    };
    churn(TOMBSTONES_MAX / 2);
    record.seal(40);
    const folds = record.copy().fold();
    record.write(LATER, { path: ["n"], removeAll: true });
    churn(TOMBSTONES_MAX);
    expect(foldIntentsIn(record.row)).toHaveLength(1);
    record.apply(...folds);
    expect(record.value(["n"])).toBe(null);
  });

  it("a removal of a part is refused, and a removal of later counts leaves the fold", () => {
    const record = new OneRow();
    record.write(A, increment(1n));
    const part = record.sight(DELETE);
    counted([], record).seal(40);
    const folds = record.copy().fold();
    expect(() => record.write(LATER, DELETE, part)).toThrow(FOLDED);
    const other = new OneRow();
    record.apply(other.write(run("d", 100), increment(7n)));
    record.write(LATER, DELETE, other.sight(DELETE));
    record.apply(...folds);
    expect(record.value()).toBe(-278n);
  });

  it("a removal that saw the fold elsewhere takes its counts at once", () => {
    const record = counted();
    record.seal(40);
    const ahead = record.copy();
    const folds = ahead.fold();
    expect(() => record.copy().write(LATER, DELETE, dotsOf(ahead))).toThrow(FOLDED);
    record.write(LATER, DELETE, ahead.sight(DELETE));
    expect(record.value()).toBe(null);
    record.apply(...folds);
    expect(record.value()).toBe(null);
  });
});

describe("after a fold", () => {
  it("a removal that saw exactly the folded counts takes them, also across two folds", () => {
    const record = counted();
    const sight = record.sight(RESET);
    record.foldBefore(25);
    record.foldBefore(40);
    record.write(LATER, increment(7n));
    record.write(LATER, RESET, sight);
    expect(record.value()).toBe(7n);
  });

  it("a removal that saw other counts of the same amount is refused", () => {
    const record = new OneRow();
    record.write(A, increment(5n));
    const sight = record.sight(DELETE);
    record.write(B, RESET);
    record.write(A, increment(5n));
    record.foldBefore(40);
    expect(() => record.write(LATER, DELETE, sight)).toThrow(FOLDED);
  });

  it("a context of a map removes one of its counters, or all", () => {
    const record = counted(["y"], counted(["x"]));
    const seen = { ...dotsOf(record).seen, names: namesOf(cellsOf(record)) };
    record.foldBefore(40);
    const other = record.copy();
    record.write(LATER, { path: ["x"], removeAll: true }, { seen });
    other.write(LATER, DELETE, { seen });
    expect([record.value(["x"]), record.value(["y"]), other.shown.cells.size]).toEqual([null, -279n, 0]);
  });

  it("a context with dots only must have seen it, for a removal and for a TTL", () => {
    const record = counted();
    const before = dotsOf(record);
    record.foldBefore(40);
    expect(() => record.write(LATER, DELETE, before)).toThrow(/read the record again/);
    expect(() => record.write(LATER, increment(1n), { ...before, life: { ttlMs: 1 } })).toThrow(FOLDED);
    record.write(LATER, increment(1n), before);
    record.write(LATER, DELETE, dotsOf(record));
    expect(record.value()).toBe(null);
  });

  it("a repeated count and an undo before the line are refused, also once the fold is deleted", () => {
    const record = counted();
    const back = countedAgain(cellsOf(record));
    const { ranges } = namesOf(cellsOf(record).slice(0, 1));
    const repeat: Op = { path: [], slot: { op: "increment", by: 1n, repeats: { kind: "ranges", ranges, copies: [] } } };
    record.foldBefore(40);
    const fold = countedAgain(cellsOf(record));
    for (const _ of ["stored", "deleted"]) {
      expect(() => record.write(LATER, repeat)).toThrow(/count again if the amount is missing/);
      expect(() => record.write(LATER, { path: [], back })).toThrow(/an undo can't restore them/);
      record.write(LATER, DELETE);
    }
    expect(garbageIn(record.row).idle).not.toEqual([]);
    expect(() => new OneRow().write(LATER, { path: [], back: fold })).toThrow(/an undo can't restore them/);
  });
});

const NO_PAST = { members: new Map(), removed: { ...FULL_STATE.removed, ids: new Map() }, moves: new Map() };

it("no run is folded within the lag after an upgrade, or sooner because the cluster has shrunk", () => {
  const [actors, owners] = [new ActorIndex(), new ReplicaSet(parseNodeId("a"), [])];
  actors.addAll([A, B, C]);
  const tuning = { lagMs: 100, leastSums: 1, laterRuns: (count: number) => 1 + count };
  const schedule = new FoldSchedule({ actors, owners, tuning, earliestNowMs: () => 1_000 });
  const lineWith = (past: object): number | undefined => {
    owners.past = { ...NO_PAST, ...past };
    return schedule.termsOf("b")?.cutoffMs;
  };
  const removedAt = (atMs: number) => ({ removed: { ids: new Map([["gone", { atMs }]]) } });
  expect([lineWith({ foldsSinceMs: 850 }), lineWith({ foldsSinceMs: 950 })]).toEqual([30, undefined]);
  expect([lineWith(removedAt(850)), lineWith(removedAt(950))]).toEqual([30, 20]);
});

it("a bucket has no line during a move and for the lag after it, also if the move may be forgotten", () => {
  const [actors, owners] = [new ActorIndex(), new ReplicaSet(parseNodeId("a"), [])];
  actors.addAll([A, B, C]);
  const tuning = { lagMs: 100, leastSums: 1, laterRuns: () => 1 };
  const schedule = new FoldSchedule({ actors, owners, tuning, earliestNowMs: () => 1_000 });
  const lineAfter = (endedMoves: readonly EndedMove[], moves = new Map<string, unknown>()): number | undefined => {
    owners.past = { ...NO_PAST, moves: moves as never, endedMoves: [...endedMoves] };
    return schedule.termsOf("b")?.cutoffMs;
  };
  const ended = (bucket: string, endedAtMs: number) => ({ bucket, endedAtMs, outcome: "done" }) as EndedMove;
  expect([lineAfter([ended("b", 850)]), lineAfter([ended("other", 950)])]).toEqual([30, 30]);
  expect(lineAfter([ended("b", 950)])).toBeUndefined();
  expect(lineAfter([], new Map([["b", {}]]))).toBeUndefined();
  expect(lineAfter(Array.from({ length: ENDED_MOVES_MAX }, () => ended("other", 950)))).toBeUndefined();
});

/** The bytes that the row would save without the sums of these runs. */
function bytesOf(record: OneRow, isOld: (run: ActorId) => boolean): number {
  const kept = [...record.row.cells].flatMap(([key, cell]): [DotKey, Cell][] => {
    const { content, dot } = cell;
    if (content.kind !== "past") return isOld(dot.actor) ? [] : [[key, cell]];
    const runs = content.runs.filter(({ actor }) => !isOld(actor));
    return runs.length > 0 ? [[key, { ...cell, content: { ...content, runs } }]] : [];
  });
  return encodeRow(record.row).length - encodeRow({ ...EMPTY_ROW, cells: new Map(kept) }).length;
}

it("after 3,000 restarts and 300 replacements, a counter of five nodes has at most 2 kB beyond the sums of 30 days", () => {
  const [record, actors, endedMs] = [new OneRow(), new ActorIndex(), new Map<ActorId, number>()];
  const nodes = [0, 1, 2, 3, 4].map((number) => parseNodeId(`starling-${number}`));
  const owners = new ReplicaSet(
    parseNodeId("starling-0"),
    nodes.map((id) => ({ id, region: parseRegion("eu") })),
  );
  let [nowMs, total, most] = [1.7e12, 0n, 0];
  const schedule = new FoldSchedule({ actors, owners, tuning: FOLD_TUNING, earliestNowMs: () => nowMs });
  const current: ActorId[] = [];
  const count = (at: number, restartsAs?: string): void => {
    if (restartsAs || schedule.hasEnded(current[at] as ActorId, nowMs)) {
      if (restartsAs) nodes[at] = parseNodeId(restartsAs);
      endedMs.set(current[at] as ActorId, nowMs);
      current[at] = run(nodes[at] as string, ++nowMs);
      actors.add(current[at]);
    }
    const actor = current[at] as ActorId;
    const { adds } = record.write(actor, increment(1_000n));
    total += 1_000n;
    if (adds.some(({ content }) => content.kind === "counter" && content.base === 0))
      schedule.grew({ bucket: "b", key: "k" }, record.row, []);
    const terms = schedule.take().length > 0 && schedule.termsOf("b");
    if (terms && record.seal(terms.cutoffMs, terms.leastSums).adds.length > 0) record.fold(() => true, actor);
  };
  for (const [at, node] of nodes.entries()) count(at, node);
  // That takes five years. The first node never restarts.
  for (let restart = 1; restart <= 3_300; restart++) {
    nowMs += 13.3 * 3_600_000;
    const at = 1 + ((restart * restart + (restart >> 2)) % 4);
    count(at, restart % 11 === 0 ? `starling-${4 + restart / 11}` : nodes[at]);
    count(0);
    const isOld = (actor: ActorId): boolean =>
      !current.includes(actor) && (endedMs.get(actor) ?? 0) < nowMs - FOLD_TUNING.lagMs;
    if (restart % 3 === 0) most = Math.max(most, bytesOf(record, isOld));
  }
  expect([record.value(), record.folds]).toEqual([total, 1]);
  expect(most).toBeLessThanOrEqual(2_000);
});
