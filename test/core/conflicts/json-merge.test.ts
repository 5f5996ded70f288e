import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { type DotKey, EMPTY_ROW, type Row } from "../../../crdt/index.ts";
import { conflictsOf } from "../../../src/core/conflicts/conflict.ts";
import { policy, rowOf, shownText, sideBySide, write } from "./rows.ts";

const MERGE = policy("json-merge");
const contestedIn = (row: Row): unknown => conflictsOf(row, MERGE)[0]?.contested;

describe("json-merge", () => {
  const base = write(EMPTY_ROW, { text: '{"a": {"x": 1, "y": 2}, "b": [1], "big": 9007199254740993}', seq: 1 });
  const change = (row: Row, text: string, seq: number, node = "eu-1"): Row => write(row, { text, seq, node });

  test("takes each field from the side that changed it, also what it removed, with all digits of the others", () => {
    const eu = change(base, '{"a":{"x":1,"y":3},"b":[1],"big":9007199254740993}', 2);
    const us = change(base, '{"a":{"x":5,"y":2},"big":9007199254740993,"__proto__":{"new":true}}', 3, "us-1");
    const both = sideBySide(eu, us);
    expect(shownText(both, MERGE)).toBe('{"a":{"x":5,"y":3},"big":9007199254740993,"__proto__":{"new":true}}');
    expect(contestedIn(both)).toBeUndefined();
  });

  test("takes a field that both changed from the latest, and lists it; arrays are one value", () => {
    const eu = change(base, '{"a":{"x":1,"y":2},"b":[1,2],"big":1}', 2);
    const us = change(base, '{"a":{"x":5,"y":2},"b":[0,1],"big":9007199254740993}', 3, "us-1");
    const both = sideBySide(eu, us);
    expect(shownText(both, MERGE)).toBe('{"a":{"x":5,"y":2},"b":[0,1],"big":1}');
    expect(contestedIn(both)).toEqual([["b"]]);
  });

  test("counts values that say nothing of their fields as changed whole", () => {
    const row = rowOf({ text: '{"a":1,"b":1}' }, { text: '{"a":1,"c":2}' });
    expect(shownText(row, MERGE)).toBe('{"a":1,"c":2}');
    expect(contestedIn(row)).toEqual([["c"], ["b"]]);
  });

  test("shows the latest where one is no JSON, or there is too much of it to take apart", () => {
    const long = `{"a":"${"x".repeat(2 ** 20)}"}`;
    for (const text of ["{broken", '{"a":1', long])
      expect(shownText(rowOf({ text: '{"b":1}' }, { text }), MERGE)).toBe(text);
    const deep = `${'{"a":'.repeat(9_000)}1${"}".repeat(9_000)}`;
    expect(shownText(rowOf({ text: '{"b":1}' }, { text: deep }), MERGE)).toBe(deep);
  });

  test("a value's trace has a bound: past it the value counts as changed whole", () => {
    const wide = (value: number): string =>
      JSON.stringify(Object.fromEntries(Array.from({ length: 300 }, (_, i) => [i, value])));
    const traceOf = (row: Row): unknown => [...row.cells.values()].map(({ content }) => "trace" in content)[0];
    const first = change(EMPTY_ROW, wide(1), 1);
    expect(traceOf(change(first, wide(1).replace("1}", "2}"), 2))).toBe(true);
    expect(traceOf(change(first, wide(2), 2))).toBe(false);
  });
});

// ---- against a model that keeps each field as a register of its own

const FIELDS = ["a", "b", "c"] as const;
const NODES = ["eu-1", "us-1", "ap-1"] as const;
type Value = { readonly id: number; readonly text: string | undefined };

interface Replica {
  row: Row;
  /** All dots it ever had. */
  readonly seen: Set<DotKey>;
  readonly fields: Map<string, Map<number, Value>>;
  readonly seenValues: Set<number>;
}

const step = fc.oneof(
  { weight: 3, arbitrary: fc.record({ node: fc.nat(2), field: fc.constantFrom(...FIELDS), removes: fc.boolean() }) },
  { weight: 2, arbitrary: fc.record({ node: fc.nat(2), from: fc.nat(2) }) },
);

test("json-merge shows of each field what a register of its own would: one value, or one of several and lists it", async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 4, maxLength: 30 }), (steps) => {
      let seq = 0;
      const start = write(EMPTY_ROW, { text: '{"a":0,"b":0,"c":0}', seq: ++seq });
      const replicas = NODES.map((): Replica => {
        const fields = new Map(FIELDS.map((field, id) => [field as string, new Map([[-id, { id: -id, text: "0" }]])]));
        return { row: start, seen: new Set(start.cells.keys()), fields, seenValues: new Set([0, -1, -2]) };
      });
      for (const one of steps) {
        const replica = replicas[one.node] as Replica;
        if ("from" in one) take(replica, replicas[one.from] as Replica);
        else edit(replica, { ...one, seq: ++seq });
        compare(replica);
      }
    }),
    { numRuns: 1_000 },
  );
});

/** Reads what shows, changes one field of it and writes all back: what had been contested is decided by that. */
function edit(
  replica: Replica,
  { node, field, removes, seq }: { node: number; field: string; removes: boolean; seq: number },
): void {
  const contested = new Set([contestedIn(replica.row) ?? []].flat(2) as string[]);
  const value = JSON.parse(shownText(replica.row, MERGE)) as Record<string, number>;
  if (removes) delete value[field];
  else value[field] = seq;
  replica.row = write(replica.row, { text: JSON.stringify(value), seq, node: NODES[node] ?? "" });
  for (const dot of replica.row.cells.keys()) replica.seen.add(dot);
  FIELDS.forEach((name, i) => {
    const isChanged = name === field && !(removes && valuesOf(replica, name).join() === "");
    if (!isChanged && !contested.has(name)) return;
    const id = seq * FIELDS.length + i;
    replica.seenValues.add(id);
    replica.fields.set(name, new Map([[id, { id, text: value[name]?.toString() }]]));
  });
}

function take(mine: Replica, theirs: Replica): void {
  mine.row = { cells: join(mine.row.cells, mine.seen, theirs.row.cells, theirs.seen), stubs: new Map() };
  for (const field of FIELDS)
    mine.fields.set(
      field,
      join(
        mine.fields.get(field) ?? new Map(),
        mine.seenValues,
        theirs.fields.get(field) ?? new Map(),
        theirs.seenValues,
      ),
    );
  for (const dot of theirs.seen) mine.seen.add(dot);
  for (const id of theirs.seenValues) mine.seenValues.add(id);
}

/** What both have, and what one has that the other never saw. */
function join<K, V>(
  a: ReadonlyMap<K, V>,
  seenA: ReadonlySet<K>,
  b: ReadonlyMap<K, V>,
  seenB: ReadonlySet<K>,
): Map<K, V> {
  return new Map([
    ...[...a].filter(([key]) => b.has(key) || !seenB.has(key)),
    ...[...b].filter(([key]) => a.has(key) || !seenA.has(key)),
  ]);
}

function valuesOf({ fields }: Replica, field: string): string[] {
  return [...new Set([...(fields.get(field) ?? new Map<number, Value>()).values()].map(({ text }) => text ?? ""))];
}

function compare(replica: Replica): void {
  const shown = JSON.parse(shownText(replica.row, MERGE)) as Record<string, number>;
  const contested = new Set([contestedIn(replica.row) ?? []].flat(2) as string[]);
  for (const field of FIELDS) {
    const values = valuesOf(replica, field);
    expect(values).toContain(shown[field]?.toString() ?? "");
    expect([field, contested.has(field)]).toEqual([field, values.length > 1]);
  }
}
