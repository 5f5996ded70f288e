import { expect, it } from "vitest";
import type { DotKey, Op, OpenRow, Part, Row, Stamp } from "../../crdt/index.ts";
import {
  applyEntry,
  decodeEntry,
  dotKey,
  EMPTY_ROW,
  emptyPartition,
  encodeElement,
  encodeEntry,
  lifeOf,
  openRow,
  partsOf,
  planRecord,
} from "../../crdt/index.ts";
import { stampOfPlan } from "../../crdt/replicas.test-kit.ts";
import { fromUtf8, utf8 } from "../../src/kernel/bytes.ts";
import { makeActorId, type NodeId } from "../../src/kernel/ids.ts";
import type { PlannedEntry } from "../../src/replica/api.ts";
import { planBeside, planInstead } from "../../src/replica/migration/plan.ts";
import { valuesToCarry } from "../../src/replica/migration/values.ts";
import { planByDots } from "../crdt/dot-expiry-writer.ts";

// The entries that carry a record to another replica.

/** One record in one replica. */
class Place {
  readonly row: OpenRow = openRow(EMPTY_ROW);
  readonly parts = new Map<DotKey, Part>();
  readonly #partition = emptyPartition();
  readonly #actor;
  #nowMs = 0;

  constructor(node: string) {
    this.#actor = makeActorId(node as NodeId, 1, 1);
  }

  get #next() {
    return { actor: this.#actor, seq: this.#partition.vector.seq(this.#actor) + 1 };
  }

  #newStamp(): Stamp {
    return { hlc: { ms: ++this.#nowMs, counter: 0 }, author: "ann", suspect: false };
  }

  #apply({ stamp = this.#newStamp(), ...step }: PlannedEntry) {
    const written = { actor: this.#actor, first: this.#next.seq, bucket: "b", key: "k", stamp, ...step };
    const entry = decodeEntry(encodeEntry(written));
    applyEntry(this.#partition, this.row, entry);
    for (const part of partsOf(entry)) this.parts.set(dotKey(part.dot), part);
  }

  /** No write knows that the values which are over may be removed. */
  write(op: Op, life: { readonly nowMs: number; readonly endMs?: number } = { nowMs: 0 }, writer = planRecord): void {
    const sure = () => ({ nowMs: 0, removableMs: 0 });
    const plan = writer(this.#copy, [op], "blind", this.#actor, { ...life, sure });
    this.#apply({ adds: plan.adds, removes: plan.removes, stamp: stampOfPlan(this.#newStamp(), plan, this.#next) });
  }

  /** Rows are kept by identity, so each reader gets its own. */
  get #copy(): Row {
    return openRow(this.row);
  }

  /** Returns how many entries that took. */
  take(from: Place, plan = planInstead): number {
    const values = valuesToCarry({ row: from.#copy, parts: from.parts, doubled: [], ended: new Set() }, this.#actor);
    const steps = plan({ row: this.#copy, parts: this.parts, next: this.#next }, values);
    for (const step of steps) this.#apply(step);
    return steps.length;
  }

  /** Each register with its end. */
  get ends(): string[] {
    const life = lifeOf(this.#copy);
    const cells = [...this.row.cells.values()];
    return cells.flatMap(({ dot, content }) =>
      "bytes" in content ? `${fromUtf8(content.bytes)} ${life?.untilMs(dot)}` : [],
    );
  }
}

const assign = (text: string): Op => ({
  path: [],
  slot: { op: "assign", contentType: "text/plain", bytes: utf8(text) },
});
const add = (element: number): Op => ({ path: [], slot: { op: "add", elements: [encodeElement(String(element))] } });
const edit = (text: string): Op => ({ path: [], slot: { op: "edit", engine: "yjs", update: utf8(text) } });
const places = (): [Place, Place] => [new Place("old"), new Place("new")];

it.each([
  ["lifetimes", planRecord],
  ["TTLs by dots", planByDots],
])("values that expire at different times keep these times (%s)", (_, writer) => {
  const [old, next] = places();
  old.write(assign("first"), { nowMs: 0, endMs: 100 }, writer);
  old.write(assign("second"), { nowMs: 200, endMs: 300 }, writer);
  old.write(assign("third"), { nowMs: 400 }, writer);
  expect(old.ends).toEqual(["first 100", "second 300", "third Infinity"]);
  next.take(old);
  expect([next.ends, next.take(old)]).toEqual([old.ends, 0]);
});

it("a large set takes few entries, and one more element takes one", () => {
  const [old, next] = places();
  for (let i = 0; i < 500; i++) old.write(add(i));
  expect(next.take(old)).toBe(1);
  old.write(add(500));
  expect([next.take(old), next.row.cells.size]).toEqual([1, 501]);
});

it("a document gets only its new edits, and begins anew if it was deleted meanwhile", () => {
  const [old, next] = places();
  for (const text of ["a", "b"]) old.write(edit(text));
  next.take(old);
  old.write(edit("c"));
  expect(next.take(old)).toBe(1);
  old.write({ path: [], removeAll: true });
  old.write(edit("d"));
  next.take(old);
  const live = [...next.row.cells.keys()].map((dot) => next.parts.get(dot));
  expect(live).toMatchObject([{ update: utf8("d"), extends: [] }]);
});

it("a stray that is there already is not put beside itself", () => {
  const [old, next] = places();
  old.write(assign("stray"));
  next.write(assign("own"));
  expect([next.take(old, planBeside), next.take(old, planBeside), next.row.cells.size]).toEqual([1, 0, 2]);
});
