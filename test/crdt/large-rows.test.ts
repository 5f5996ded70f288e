import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { rowBytesMax } from "../../crdt/codec.ts";
import { DotMap } from "../../crdt/dot-map.ts";
import type { BackOp, Cell, DotKey, Op, Row, SlotOp } from "../../crdt/index.ts";
import {
  cellsAfter,
  compareDots,
  compareHlc,
  dotKey,
  encodeElement,
  encodeRow,
  endsOf,
  hasKind,
  isDocument,
  lastDots,
  openRow,
  planWrite,
  rowDigest,
  VersionVector,
} from "../../crdt/index.ts";
import { filterRow, largeCells } from "../../crdt/row.ts";
import { changesBetween, withChanges } from "../../crdt/row-delta.ts";
import { conflictsOf } from "../../src/core/conflicts/conflict.ts";
import { staysConflictFree } from "../../src/core/conflicts/conflict-free-cache.ts";
import { project, typeShown } from "../../src/core/conflicts/projection.ts";
import { representationOf } from "../../src/db/values/representation.ts";
import { SetTexts } from "../../src/db/values/set-json-cache.ts";
import { InputError } from "../../src/kernel/assert.ts";
import { fromUtf8, utf8 } from "../../src/kernel/bytes.ts";
import { ACTORS, actor, cell, law, literal, same, stamp } from "./arbitraries.ts";
import { RUNS, sha256 } from "./law-subjects.ts";

// A large row remembers what was asked about blocks of its cells. Whatever it answers must be what its cells say when all of them are asked anew.

const small = fc.record({ actor, seq: fc.integer({ min: 1, max: 12 }) });
/** Three cells in a block: so a few cells are a large row. */
const large = (cells: Iterable<Cell>): Row => {
  const byDot = new Map([...cells].map((one) => [dotKey(one.dot), one]));
  return {
    cells: new DotMap(
      [...byDot.values()].sort((a, b) => compareDots(a.dot, b.dot)),
      3,
    ),
    stubs: new Map(),
  };
};
/** The same row as a small one has it, with its cells in another order. */
const plain = ({ cells }: Row): Row => ({ cells: new Map([...cells].reverse()), stubs: new Map() });

const elements = [1, 2, 3, "a"].map(encodeElement);
const path = fc.constantFrom<string[]>([], ["f"], ["f", "g"], ["x"]);
const few = fc.constantFrom<Cell["content"]>(
  { kind: "register", contentType: "text/plain", bytes: utf8("a") },
  { kind: "register", contentType: "text/plain", bytes: utf8("b") },
  { kind: "counter", base: 0, plus: 2n, minus: 0n, cancelled: { plus: 0n, minus: 0n } },
  { kind: "flag" },
  ...elements.map((element) => ({ kind: "element" as const, element })),
);
/** Mostly sets and maps as clients write them: places with values of one type. */
const usual = fc.record({ dot: small, stamp, place: fc.nat(3), content: few }).map(({ dot, stamp, place, content }) => {
  const element = { kind: "element" as const, element: elements[dot.seq % 4] as Uint8Array };
  if (place === 3) return { dot, stamp, path: ["any"], content };
  return {
    dot,
    stamp,
    path: place === 0 ? ["tags"] : [`${place} ${dot.seq}`],
    content: place === 0 ? element : content,
  };
});
const cells = fc.oneof(
  fc.array(usual, { maxLength: 20 }),
  fc.array(
    fc.record({ dot: small, stamp, path: fc.constant([]), content: few.filter(({ kind }) => kind === "element") }),
  ),
  fc.array(fc.record({ dot: small, stamp, path, content: few }), { maxLength: 12 }),
  fc.array(
    fc.tuple(cell, small).map(([one, dot]) => ({ ...one, dot })),
    { maxLength: 12 },
  ),
);
const changes = fc.array(fc.record({ isNew: fc.boolean(), one: fc.oneof(usual, cell) }), { maxLength: 12 });

const slot = fc.constantFrom<SlotOp>(
  { op: "assign", contentType: "text/plain", bytes: utf8("c") },
  { op: "increment", by: 1n },
  { op: "reset" },
  { op: "enable" },
  { op: "disable" },
  { op: "add", elements: elements.slice(1, 3) },
  { op: "remove", elements: elements.slice(0, 1) },
  { op: "clear" },
);
const opPath = fc.constantFrom<string[]>([], ["f"], ["f", "g"], ["x"], ["tags"], ["1 3"], ["any"], ["new"]);
const op: fc.Arbitrary<Op | BackOp> = fc.oneof(
  { weight: 8, arbitrary: fc.record({ path: opPath, slot }) },
  { weight: 1, arbitrary: fc.record({ path: opPath, removeAll: fc.constant(true as const) }) },
  {
    weight: 1,
    arbitrary: opPath
      .filter((path) => path.length > 0)
      .map((path) => ({ path, removeAll: true, needsMap: true }) as const),
  },
  { weight: 1, arbitrary: fc.record({ path: opPath, back: few.map((content) => [content]) }) },
);

function elementFor({ content, dot }: Cell): Cell["content"] {
  return content.kind === "element" ? content : { kind: "element", element: elements[dot.seq % 4] as Uint8Array };
}

function changed(row: Row, list: readonly { readonly isNew: boolean; readonly one: Cell }[]): Row {
  const open = openRow(row);
  for (const { isNew, one } of list)
    if (isNew) open.cells.set(dotKey(one.dot), one);
    else open.cells.delete(dotKey(one.dot));
  return open;
}

const laws = [
  law(
    "a DotMap is a map in the order of its dots, whatever was changed in its copies",
    [cells, changes],
    (all, list) => {
      if (all.length === 0) return; // an empty row is never large
      const before = large(all);
      const model = new Map(plain(before).cells);
      for (const ask of [before.cells.size, before.cells.size]) same(ask, model.size, "size");
      const after = changed(before, list);
      for (const { isNew, one } of list) {
        same(
          before.cells.has(dotKey(one.dot)),
          all.some(({ dot }) => dotKey(dot) === dotKey(one.dot)),
          "unchanged",
        );
        if (isNew) model.set(dotKey(one.dot), one);
        else model.delete(dotKey(one.dot));
      }
      const sorted = [...model].sort(([, a], [, b]) => compareDots(a.dot, b.dot));
      same([...after.cells], sorted, "entries");
      same(
        [[...after.cells.keys()], [...after.cells.values()]],
        [sorted.map(([key]) => key), sorted.map(([, one]) => one)],
        "parts",
      );
      same(after.cells.size, model.size, "size");
      for (const key of model.keys()) same(after.cells.get(key), model.get(key), "value");
      const seen: [DotKey, Cell][] = [];
      after.cells.forEach((one, key) => void seen.push([key, one]));
      same(seen, sorted, "forEach");
    },
  ),
  law(
    "each change leaves the digest that the dots have from scratch (I9)",
    [cells, fc.array(changes)],
    (all, steps) => {
      let row = large(all);
      for (const list of steps) {
        const digest = (of: Row): Uint8Array => rowDigest(sha256, utf8("salt"), utf8("key"), of);
        same(digest(row), digest(plain(row)), "digest");
        row = changed(row, list);
      }
      const all32 = new VersionVector();
      for (const { actor: one, seq } of lastDots(row)) if (all32.seq(one) < seq) all32.rise(one, seq);
      for (const one of ACTORS) {
        const seqs = [...row.cells.values()].filter(({ dot }) => dot.actor === one).map(({ dot }) => dot.seq);
        same(all32.seq(one), Math.max(0, ...seqs), "last dot");
      }
    },
  ),
  law("a large row answers as its cells do", [cells, changes, stamp], (all, list, { hlc }) => {
    const [first, last] = [large(all), changed(large(all), list)];
    for (const row of [first, last, first]) {
      const twin = plain(row);
      same(endsOf(row), endsOf(twin), "ends");
      same(isDocument(row), isDocument(twin), "document");
      for (const kind of ["element", "share", "register"] as const) same(hasKind(row, kind), hasKind(twin, kind), kind);
      const isAfter = (one: Cell): boolean => compareHlc(one.stamp.hlc, hlc) > 0;
      const later = [...cellsAfter(row, hlc)].filter(isAfter);
      same(later, [...row.cells.values()].filter(isAfter), "after");
      const type = typeShown(row);
      if (type !== null) same(type, project(twin)?.type, "type");
      const bytes = encodeRow(row).length;
      const most = rowBytesMax(row);
      same(most >= bytes && most < 2 * bytes + 1_000, true, `bytes: ${most} of ${bytes}`);
    }
  }),
  law(
    "a plan looks at few cells of a large row, and is the same",
    [cells, fc.array(op, { minLength: 1, maxLength: 3 })],
    (all, ops) => {
      const plan = (row: Row): string => {
        try {
          return literal(planWrite(row, ops, "blind", ACTORS[0] as (typeof ACTORS)[number]));
        } catch (error) {
          if (error instanceof InputError) return `${error.slug}: ${error.message}`;
          throw error;
        }
      };
      const row = large(all);
      same(plan(row), plan({ cells: new Map(row.cells), stubs: row.stubs }), "plan");
    },
  ),
  law("a row that stays without conflict has none", [cells, fc.array(usual, { maxLength: 3 })], (all, adds) => {
    const before = large(all);
    conflictsOf(before);
    const after = changed(
      before,
      adds.map((one) => ({ isNew: true, one })),
    );
    const said = staysConflictFree(before, after, adds);
    if (said) same(conflictsOf(plain(after)).length, 0, "conflicts");
    same(conflictsOf(after).length, conflictsOf(plain(after)).length, "remembered");
  }),
  law("the text of a large set is the JSON of what shows", [cells, fc.array(changes)], (all, steps) => {
    const texts = new SetTexts(3);
    let row = large(all);
    for (const list of [...steps, []]) {
      const answer = texts.answer({ bucket: "b", key: "k" }, row);
      const shown = project(plain(row));
      if (answer && shown) {
        same({ ...answer, body: fromUtf8(answer.body as Uint8Array) }, representationOf(shown), "answer");
        same(shown.type, "set", "type");
      }
      row = changed(
        row,
        list.map(({ isNew, one }) => ({ isNew, one: { ...one, path: [], content: elementFor(one) } })),
      );
    }
  }),
  law("changes lead from one row to the next", [cells, changes], (all, list) => {
    const before = large(all);
    const after = changed(before, list);
    const between = changesBetween(before, after);
    same([...withChanges(before, between).cells], [...after.cells], "as large rows");
    same(changesBetween(plain(before), after).cells.size, after.cells.size, "from another row");
  }),
];

describe("large rows", () => {
  for (const { claim, check } of laws) it(claim, { timeout: 900_000 }, () => check(RUNS));

  it("a filtered row shares the summaries of its whole blocks, and is independent of later changes", async () => {
    const [sampled] = await fc.sample(stamp, { numRuns: 1 });
    const at = (seq: number): Cell => {
      const dot = { actor: ACTORS[0] as (typeof ACTORS)[number], seq };
      return { dot, stamp: sampled as Cell["stamp"], path: [], content: { kind: "flag" } };
    };
    const open = openRow(large([1, 2, 3, 4, 5, 6, 7, 8].map(at)));
    open.cells.set(dotKey(at(9).dot), at(9));
    const summarized: number[][] = [];
    const summarize = (block: readonly Cell[]): number => summarized.push(block.map(({ dot }) => dot.seq));
    largeCells(open)?.each(summarize);
    const kept = filterRow(open, ({ dot }) => dot.seq > 4);
    largeCells(kept)?.each(summarize);
    expect(summarized.slice(3)).toEqual([[5, 6]]);
    open.cells.delete(dotKey(at(9).dot));
    expect([kept.cells.size, [...kept.cells.values()].map(({ dot }) => dot.seq)]).toEqual([5, [5, 6, 7, 8, 9]]);
  });

  it("a write to many fields reads each dot of its context once", () => {
    let reads = 0;
    const dot = {
      actor: ACTORS[0] as (typeof ACTORS)[number],
      get seq(): number {
        reads += 1;
        return 1;
      },
    };
    const ops = Array.from({ length: 50 }, (_, n): Op => ({ path: [`field ${n}`], slot: { op: "enable" } }));
    expect([planWrite(large([]), ops, [dot], dot.actor).adds.length, reads]).toEqual([50, 1]);
  });
});
