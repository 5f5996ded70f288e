import * as fc from "fast-check";
import { describe, expect, it, vi } from "vitest";
import { DotMap } from "../../crdt/dot-map.ts";
import type { Cell, Row } from "../../crdt/index.ts";
import { decodeRow, dotKey, encodeElement, encodeRow, openRow } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { toHex } from "../../src/kernel/bytes.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { DeltaRowStore } from "../../src/replica/rows/delta-rows.ts";
import { LargeRow } from "../../src/replica/rows/large-row.ts";
import type { MemoryStore } from "../../src/storage/memory/store.ts";
import { damageLog, damageRow, damageSums, openMemoryStore, type StoreImage } from "../../src/storage/memory/store.ts";
import { describeStore } from "../../src/storage/store.test-kit.ts";
import { type Commit, commitOf, DiskFullError, type RowRead } from "../../src/storage/store.ts";
import { ALL, rowOf, rowsInSlots } from "../../src/storage/store-subject.test-kit.ts";

const ACTOR = makeActorId(parseNodeId("eu"), 1, 1);
const STAMP = { hlc: { ms: 1, counter: 0 }, author: "a", suspect: false };

const cellOf = (seq: number): Cell => ({
  dot: { actor: ACTOR, seq },
  path: [],
  content: { kind: "element", element: encodeElement(seq) },
  stamp: STAMP,
});
const rowOfSeqs = (seqs: readonly number[]): Row => ({ cells: new DotMap(seqs.map(cellOf), 8), stubs: new Map() });
const seqsTo = (n: number): number[] => Array.from({ length: n }, (_, i) => i + 1);

function changed(row: Row, adds: readonly number[], removes: readonly number[]): Row {
  const open = openRow(row);
  for (const seq of adds) open.cells.set(dotKey({ actor: ACTOR, seq }), cellOf(seq));
  for (const seq of removes) open.cells.delete(dotKey({ actor: ACTOR, seq }));
  return open;
}

const open = new Map<string, MemoryStore>();
const images = new Map<string, StoreImage>();
let stores = 0;

async function damage(dir: string, how: (image: StoreImage) => StoreImage): Promise<void> {
  images.set(dir, how(present(open.get(dir), "it was opened").image()));
  open.delete(dir);
}

describeStore("late rows over memory", {
  newDir: async () => `${stores++}`,
  open: async (dir) => {
    const image = open.get(dir)?.image() ?? images.get(dir);
    const inner = openMemoryStore(image ? { image } : {});
    open.set(dir, inner);
    images.delete(dir);
    return new DeltaRowStore(inner);
  },
  damageRow: (dir, bucket, key, how) => damage(dir, (image) => damageRow(image, bucket, key, how)),
  damageLog: (dir, pos) => damage(dir, (image) => damageLog(image, pos)),
  damageSums: (dir, partition) => damage(dir, (image) => damageSums(image, partition)),
});

type Place = Commit["rows"][number];

interface Change {
  readonly key: string;
  readonly how: string;
  readonly adds: readonly number[];
  readonly removes: readonly number[];
}

describe("rows that are late", () => {
  const KEYS = ["a", "b", "c"];
  const seqs = fc.array(fc.integer({ min: 1, max: 90 }), { maxLength: 3 });
  const change = fc.record({
    key: fc.constantFrom(...KEYS),
    how: fc.constantFrom("change", "change", "change", "change", "replace", "delete", "conflict"),
    adds: seqs,
    removes: seqs,
  });
  const changes = fc.uniqueArray(change, { minLength: 1, maxLength: 2, selector: ({ key }) => key });
  const event = fc.constantFrom("crash", "close", "copy", "place", "sums", "leaves");
  const steps = fc.array(fc.oneof({ weight: 6, arbitrary: changes }, { weight: 1, arbitrary: event }), {
    maxLength: 30,
  });

  /** A store, and the rows that it must have. */
  class Subject {
    #inner = openMemoryStore();
    #store = new DeltaRowStore(this.#inner);
    readonly #rows = new Map<string, Row>();
    readonly #inConflict = new Set<string>();

    /** How many rows are late now. */
    get late(): number {
      return [...this.#inner.image().rows.values()].filter(({ bucket }) => bucket !== "b").length;
    }

    #write({ key, how, adds, removes }: Change): Commit["rows"][number] {
      const place = rowOf("b", key, null);
      const before = this.#rows.get(key);
      const isCalm = before !== undefined && !this.#inConflict.has(key);
      this.#inConflict.delete(key);
      this.#rows.delete(key);
      if (how === "delete") return place;
      const row = before && how !== "replace" ? changed(before, adds, removes) : rowOfSeqs(seqsTo(50));
      this.#rows.set(key, row);
      if (how === "conflict") this.#inConflict.add(key);
      if (isCalm && how !== "conflict") return new LargeRow(place, before, row);
      return { ...place, body: encodeRow(row), conflict: how === "conflict" };
    }

    async #restart(): Promise<void> {
      this.#inner = openMemoryStore({ image: this.#inner.image() });
      this.#store = new DeltaRowStore(this.#inner);
      await this.#store.load();
      // After a start, rows are read from the store.
      for (const [key, row] of this.#rows)
        this.#rows.set(key, { ...row, cells: new DotMap([...row.cells.values()], 8) });
    }

    async #copied(): Promise<void> {
      const copy = await this.#store.openSnapshot([{ from: 0, to: 2 ** 32 }]);
      const found = await copy.read(0, ALL.maxBytes);
      expect(new Map(found.map(textOf))).toEqual(this.#expected());
      await copy.close();
    }

    async do(step: string | Change[]): Promise<void> {
      if (typeof step !== "string") await this.#store.commit(commitOf({ rows: step.map((one) => this.#write(one)) }));
      if (step === "crash") await this.#restart();
      if (step === "place") await this.#store.placeRows();
      if (step === "copy") await this.#copied();
      const sums = [{ partition: 0, pos: 0, body: new Uint8Array(1) }];
      if (step === "sums") await this.#store.commit(commitOf({ sums }));
      if (step === "leaves") await this.#store.commit(commitOf({ changedLeaves: sums }));
      if (step === "close") await this.#store.close();
      if (typeof step === "string" && ["close", "place", "copy", "sums", "leaves"].includes(step))
        expect(this.late).toBe(0);
      if (step === "close") await this.#restart();
    }

    #expected(): Map<string, string> {
      return new Map([...this.#rows].map(([key, row]) => [key, toHex(encodeRow(row))]));
    }

    async check(): Promise<void> {
      const scanned = await this.#store.scanKeys({ bucket: "b", prefix: "", ...ALL });
      const byKey = await this.#store.readRows(
        KEYS.map((key) => ({ bucket: "b", key })),
        Infinity,
      );
      const bySlot = await rowsInSlots(this.#store, 0, 2 ** 32);
      for (const reads of [scanned, byKey, bySlot])
        expect(new Map(reads.flatMap((read) => (read ? [textOf(read)] : [])))).toEqual(this.#expected());
      expect((await this.#store.buckets()).map(({ bucket }) => bucket)).toEqual(this.#rows.size > 0 ? ["b"] : []);
    }
  }

  it("are read as they were committed, in every way and whatever happened to the store", async () => {
    let late = 0;
    const property = fc.property(steps, async (list) => {
      const subject = new Subject();
      for (const step of list) {
        await subject.do(step);
        late += subject.late;
        await subject.check();
      }
    });
    await fc.assert(property, { numRuns: 200 });
    expect(late).toBeGreaterThan(200);
  });

  it("show a commit as a whole, also to those who read meanwhile", async () => {
    const inner = openMemoryStore({ beforeDurable: async () => void (await pause()) });
    const store = new DeltaRowStore(inner);
    const [large, small] = [rowOf("b", "large", null), rowOf("b", "small", null)];
    let row = rowOfSeqs(seqsTo(200));
    await store.commit(
      commitOf({
        rows: [
          { ...large, body: encodeRow(row) },
          { ...small, body: Uint8Array.of(200) },
        ],
      }),
    );
    let isDone = false;
    const read = async (): Promise<void> => {
      while (!isDone) {
        const [one, other] = await store.readRows([large, small], Infinity);
        expect(decodeRow(one?.body as Uint8Array).cells.size).toBe(other?.body?.[0]);
        await pause();
      }
    };
    const readers = [read(), read(), read()];
    for (let n = 201; n < 250; n++) {
      const next = changed(row, [n], []);
      await store.commit(commitOf({ rows: [{ ...small, body: Uint8Array.of(n) }, new LargeRow(large, row, next)] }));
      row = next;
      if (n % 20 === 0) await store.placeRows();
    }
    isDone = true;
    await Promise.all(readers);
  });

  it("are not visited by the commit of another row, and repeat no read of another row", async () => {
    const inner = openMemoryStore({ beforeDurable: () => pause() });
    const store = new DeltaRowStore(inner);
    const [idle, busy] = [rowOf("b", "idle", null), rowOf("b", "busy", null)];
    const row = rowOfSeqs(seqsTo(50));
    const next = changed(row, [60], []);
    let visits = 0;
    const watched: Row = {
      stubs: next.stubs,
      get cells() {
        visits += 1;
        return next.cells;
      },
    };
    await store.commit(commitOf({ rows: [idle, busy].map((place) => ({ ...place, body: encodeRow(row) })) }));
    await store.commit(commitOf({ rows: [new LargeRow(idle, row, watched)] }));
    visits = 0;
    await store.commit(commitOf({ rows: [new LargeRow(busy, row, next)] }));
    expect(visits).toBe(0);

    const readRows = inner.readRows.bind(inner);
    const reads = vi.spyOn(inner, "readRows").mockImplementationOnce(async (keys, maxBytes) => {
      await store.commit(commitOf({ rows: [new LargeRow(busy, next, changed(next, [61], []))] }));
      return readRows(keys, maxBytes);
    });
    expect((await store.readRows([idle], Infinity))[0]?.body).toEqual(encodeRow(next));
    expect(reads).toHaveBeenCalledTimes(1);
  });

  it("stay as they were if a commit fails", async () => {
    const inner = openMemoryStore();
    const store = new DeltaRowStore(inner);
    const [place, row] = [rowOf("b", "k", null), rowOfSeqs(seqsTo(50))];
    await store.commit(commitOf({ rows: [{ ...place, body: encodeRow(row) }] }));
    vi.spyOn(inner, "commit").mockRejectedValueOnce(new DiskFullError());
    const commit = commitOf({ rows: [new LargeRow(place, row, changed(row, [60], []))] });
    await expect(store.commit(commit)).rejects.toThrow(DiskFullError);
    expect((await store.readRows([place], Infinity))[0]?.body).toEqual(encodeRow(row));
  });

  it("of which one part is damaged are damaged, until they are written anew", async () => {
    for (const bucket of ["b", "$changes"]) {
      const first = openMemoryStore();
      const store = new DeltaRowStore(first);
      const place = rowOf("b", "k", null);
      const [row, next] = [rowOfSeqs(seqsTo(50)), changed(rowOfSeqs(seqsTo(50)), [60], [])];
      await store.commit(commitOf({ rows: [{ ...place, body: encodeRow(row) }] }));
      await store.commit(commitOf({ rows: [new LargeRow(place, row, changed(row, [60], []))] }));
      const late = [...first.image().rows.values()].find((one) => one.bucket === bucket);
      const inner = openMemoryStore({ image: damageRow(first.image(), bucket, late?.key ?? "", "flip") });
      const after = new DeltaRowStore(inner);
      await after.load();
      await after.commit(commitOf({ sums: [{ partition: 0, pos: 0, body: new Uint8Array(1) }] }));
      expect(await after.readRows([place], Infinity)).toEqual([place]);
      await after.commit(commitOf({ rows: [new LargeRow(place, row, next)] }));
      expect((await after.readRows([place], Infinity))[0]?.body).toEqual(encodeRow(next));
      expect(inner.image().rows.size).toBe(1);
    }
  });

  it.each([
    ["a key that names no record", { key: "b/2/k1." }],
    ["the key of a record that doesn't exist", { key: "b/2/k5/" }],
    ["the key of another record", { key: "b/2/k3/" }],
    ["another slot", { slot: 9 }],
  ])("are damaged if a flipped bit gave their changes %s, and other rows are not", async (_, flipped) => {
    const [hit, other] = [1, 3].map((slot) => ({ ...rowOf("b", `k${slot}`, null), slot })) as [Place, Place];
    const row = rowOfSeqs(seqsTo(50));
    const next = changed(row, [60], []);
    const first = openMemoryStore();
    const changes = { bucket: "$changes", key: "b/2/k1/", slot: 1, conflict: false, ...flipped };
    await first.commit(commitOf({ rows: [hit, other, changes].map((one) => ({ ...one, body: encodeRow(row) })) }));
    const inner = openMemoryStore({ image: damageRow(first.image(), changes.bucket, changes.key, "flip") });
    const store = new DeltaRowStore(inner);
    await store.load();
    const bodies = async (of: Pick<DeltaRowStore, "readRows">) =>
      (await of.readRows([hit, other], Infinity)).map((one) => one?.body);
    expect(await bodies(store)).toEqual([null, encodeRow(row)]);

    await store.commit(commitOf({ rows: [new LargeRow(other, row, next)] }));
    await store.commit(commitOf({ rows: [{ ...hit, body: encodeRow(next) }] }));
    const restarted = new DeltaRowStore(openMemoryStore({ image: inner.image() }));
    await restarted.load();
    expect(await bodies(restarted)).toEqual([encodeRow(next), encodeRow(next)]);
    expect([...inner.image().rows.values()].filter(({ isSound }) => !isSound)).toEqual([]);
  });

  it("are at most 1,024, and the oldest is written in full first", async () => {
    const row = rowOfSeqs(seqsTo(3));
    const inner = openMemoryStore();
    const store = new DeltaRowStore(inner);
    const places = seqsTo(1_025).map((n) => rowOf("b", `k${n}`, encodeRow(row)));
    const next = changed(row, [4], []);
    await store.commit(commitOf({ rows: places }));
    await store.commit(commitOf({ rows: places.map((place) => new LargeRow(place, row, next)) }));
    expect(await inner.buckets()).toContainEqual({ bucket: "$changes", rows: 1_024 });
    expect((await inner.readRows(places.slice(0, 2), Infinity)).map((read) => read?.body)).toEqual(
      [next, row].map(encodeRow),
    );
  });

  it("are few if their values are large", async () => {
    const element = encodeElement("x".repeat(2 ** 12));
    const cells = seqsTo(1_024).map((seq): Cell => ({ ...cellOf(seq), content: { kind: "element", element } }));
    const row: Row = { cells: new DotMap(cells, 8), stubs: new Map() };
    const [body, next] = [encodeRow(row), changed(row, [2_000], [])];
    const inner = openMemoryStore();
    const store = new DeltaRowStore(inner);
    for (const n of seqsTo(20)) {
      const place = rowOf("b", `k${n}`, null);
      await store.commit(commitOf({ rows: [{ ...place, body }] }));
      await store.commit(commitOf({ rows: [new LargeRow(place, row, next)] }));
    }
    // Two versions of 4 MiB and a little for each row, in 128 MiB.
    expect(await inner.buckets()).toContainEqual({ bucket: "$changes", rows: 15 });
    expect((await store.readRows([{ bucket: "b", key: "k1" }], Infinity))[0]?.body?.length).toBe(
      encodeRow(next).length,
    );
  });
});

const textOf = ({ key, body }: RowRead): [string, string] => [key, body ? toHex(body) : "damaged"];
/** Lets others go on for some turns. */
const pause = async (turns = 5): Promise<void> => {
  for (let left = turns; left > 0; left--) await null;
};
