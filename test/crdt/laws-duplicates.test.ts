// Laws of requests that several nodes took (crdt/duplicates/duplicates.ts).

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { Entry, Op, PartitionState, Row, Taken } from "../../crdt/index.ts";
import {
  applyEntry,
  closeRow,
  EMPTY_ROW,
  emptyPartition,
  encodeElement,
  encodeRow,
  includes,
  lastSeq,
  noteDuplicates,
  onceOf,
  openRow,
  planWrite,
  set,
  withoutDuplicates,
} from "../../crdt/index.ts";
import { toHex, utf8 } from "../../src/kernel/bytes.ts";
import { ACTORS } from "./arbitraries.ts";
import { RUNS } from "./law-subjects.ts";

const NODES = 3;
const LETTERS = ["x", "y"];

/** A node with one record. */
class Node {
  readonly state: PartitionState = emptyPartition();
  readonly log: Entry[] = [];
  readonly taken = new Map<string, Taken[]>();
  readonly #actor: (typeof ACTORS)[number];
  row: Row = EMPTY_ROW;

  constructor(id: number) {
    this.#actor = ACTORS[id] as (typeof ACTORS)[number];
  }

  /** What a client asks for, or asks for again. A request that counts here isn't taken. */
  ask(name: string, op: Op): void {
    if (this.taken.has(name)) return;
    const plan = planWrite(withoutDuplicates(this.row), [op], "blind", this.#actor);
    const first = this.state.vector.seq(this.#actor) + 1;
    const stamp = { hlc: { ms: first, counter: 0 }, author: "a", suspect: false };
    const request = { id: utf8(name.padEnd(16)), body: utf8("12345678") };
    this.apply({ actor: this.#actor, first, bucket: "b", key: "k", ...plan, stamp, request });
  }

  apply(entry: Entry): void {
    const row = openRow(this.row);
    applyEntry(this.state, row, entry);
    const name = toHex(entry.request?.id ?? new Uint8Array());
    const known = [...(this.taken.get(name) ?? []), { ...entry, last: lastSeq(entry) }];
    this.taken.set(name, known);
    if (known.length > 1) noteDuplicates(row, known);
    this.row = closeRow(row);
    this.log.push(entry);
  }

  /** Entries of one author come in order, and what an entry came after comes before it. */
  hear(other: Node, most: number): void {
    for (const entry of other.log.slice(0, most)) if (!includes(this.state.vector, entry)) this.apply(entry);
  }
}

type Step = { readonly node: number; readonly other: number; readonly what: number; readonly letter: number };
const step: fc.Arbitrary<Step> = fc.record({
  node: fc.nat(NODES - 1),
  other: fc.nat(NODES - 1),
  what: fc.nat(9),
  letter: fc.nat(1),
});

function run(steps: readonly Step[]): Node[] {
  const nodes = Array.from({ length: NODES }, (_, id) => new Node(id));
  const asked: [string, Op][] = [];
  for (const [i, { node, other, what, letter }] of steps.entries()) {
    const [here, there] = [nodes[node] as Node, nodes[other] as Node];
    const elements = [encodeElement(LETTERS[letter] as string)];
    if (what > 6) here.hear(there, i);
    else if (what > 3 && asked.length > 0) here.ask(...(asked[i % asked.length] as [string, Op]));
    else {
      asked.push([
        toHex(utf8(`n${i}`)).slice(0, 16),
        { path: [], slot: { op: what === 3 ? "remove" : "add", elements } },
      ]);
      here.ask(...(asked.at(-1) as [string, Op]));
    }
  }
  for (const a of nodes) for (const b of nodes) a.hear(b, Number.POSITIVE_INFINITY);
  for (const a of nodes) for (const b of nodes) a.hear(b, Number.POSITIVE_INFINITY);
  return nodes;
}

describe("requests that several nodes took", () => {
  it("come to the same at nodes that have the same entries, whatever came first", { timeout: 900_000 }, async () => {
    let [copies, hidden] = [0, 0];
    await fc.assert(
      fc.property(fc.array(step, { minLength: 5, maxLength: 30 }), (steps) => {
        const rows = run(steps).map(({ row }) => row);
        copies += rows[0]?.copies ? 1 : 0;
        hidden += rows[0] && onceOf(rows[0]).cells.size < rows[0].cells.size ? 1 : 0;
        expect(new Set(rows.map((row) => toHex(encodeRow(row)))).size).toBe(1);
      }),
      { numRuns: RUNS },
    );
    expect(copies).toBeGreaterThan(RUNS / 20);
    expect(hidden).toBeGreaterThan(RUNS / 50);
  });

  it("an element that was removed in one copy is no member", () => {
    const [a, b] = [new Node(0), new Node(1)] as [Node, Node];
    const add: Op = { path: [], slot: { op: "add", elements: [encodeElement("x")] } };
    a.ask("one", add);
    b.ask("one", add);
    b.ask("two", { path: [], slot: { op: "remove", elements: [encodeElement("x")] } });
    a.hear(b, 9);
    expect(a.row.cells.size).toBe(1);
    expect(set.show([...onceOf(a.row).cells.values()])).toEqual([]);
  });
});
