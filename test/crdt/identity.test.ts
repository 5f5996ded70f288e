import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { readContent } from "../../crdt/content.ts";
import { compareRanges, intersect, unite } from "../../crdt/count-ranges.ts";
import { INCARNATIONS_MAX, readStamp, skipStamp, writeStamp } from "../../crdt/hlc.ts";
import {
  type Content,
  type CountRange,
  decodeEntry,
  decodeRow,
  dotKey,
  encodeEntry,
  encodeRow,
  SIDES,
  STORES_ID,
  type Stamp,
  sizeOf,
  subtract,
  writeContent,
} from "../../crdt/index.ts";
import { EMPTY_TOMBSTONE } from "../../crdt/tombstone.ts";
import { Reader, Writer } from "../../src/kernel/bytes.ts";
import { SEED } from "../seed.ts";
import { ACTORS, actor, big, content, dot, path, refused, same, stamp } from "./arbitraries.ts";

// The contents and stamps of feature level 5, and the arithmetic of ranges of counts.

const RUNS = { numRuns: 300, seed: SEED };

const id = fc.oneof(fc.nat(3), fc.maxSafeNat(), fc.constant(Number.MAX_SAFE_INTEGER));
const amount = fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n);

function rangeOf(actors: typeof actor, end: fc.Arbitrary<bigint>): fc.Arbitrary<CountRange> {
  return fc
    .record({ actor: actors, base: fc.nat(1), side: fc.constantFrom(...SIDES), a: end, b: end })
    .map(({ a, b, ...sum }) => ({ ...sum, from: a < b ? a : b, to: a < b ? b : a }));
}

const few = <T>(item: fc.Arbitrary<T>): fc.Arbitrary<T[]> => fc.array(item, { maxLength: 3 });
const ranges = few(rangeOf(actor, big));

const newContent: fc.Arbitrary<Content> = fc.oneof(
  fc.tuple(content, id).map(([value, id]) => (STORES_ID.has(value.kind) ? { ...value, id } : value)),
  fc.record({ kind: fc.constant("ranges" as const), ranges, copies: few(ranges) }),
  fc.record(
    {
      kind: fc.constant("tombstone" as const),
      ids: few(fc.tuple(id, id).map(([a, b]) => [Math.min(a, b), Math.max(a, b)] as const)),
      elements: few(id),
      ranges,
      isLasting: fc.boolean(),
      stock: fc.record({ value: amount, shares: few(fc.record({ name: dot, version: fc.nat(), amount })) }),
    },
    { requiredKeys: ["kind", "ids", "elements", "ranges", "isLasting"] },
  ),
);

const incarnations = fc.oneof(
  fc.constantFrom([1], [1, 2]),
  fc.uniqueArray(id, { minLength: 1, maxLength: INCARNATIONS_MAX }).map((ids) => ids.sort((a, b) => a - b)),
);
const newStamp: fc.Arbitrary<Stamp> = fc.oneof(
  stamp,
  fc.tuple(stamp, incarnations).map(([plain, incarnations]) => ({ ...plain, incarnations })),
);

function bytesOf(write: (out: Writer) => void): Uint8Array {
  const out = new Writer();
  write(out);
  return out.finish();
}

describe("the encoding", () => {
  it("of a row keeps ids, ranges, tombstones and incarnations", async () => {
    // Cells that share a clock and an author must still keep their own incarnations.
    const cell = fc.record({ dot, path, content: newContent, stamp: newStamp, own: fc.option(incarnations) });
    const property = fc.property(fc.array(cell, { maxLength: 6 }), stamp, (all, shared) => {
      const cells = all.map(({ own, ...one }) => (own ? { ...one, stamp: { ...shared, incarnations: own } } : one));
      const row = { cells: new Map(cells.map((one) => [dotKey(one.dot), one])), stubs: new Map() };
      const bytes = encodeRow(row);
      same(decodeRow(bytes), row, "the decoded row");
      expect(encodeRow(decodeRow(bytes))).toEqual(bytes);
    });
    await fc.assert(property, RUNS);
  });

  it("of a log entry keeps them", async () => {
    const property = fc.property(actor, few(fc.record({ path, content: newContent })), newStamp, (by, adds, at) => {
      const entry = { actor: by, first: 1, bucket: "b", key: "k", adds, removes: [], stamp: at };
      same(decodeEntry(encodeEntry(entry)), entry, "the decoded entry");
    });
    await fc.assert(property, RUNS);
  });

  it("of a stamp can be skipped, and may refer to the stamp before it", async () => {
    const property = fc.property(newStamp, newStamp, (one, previous) => {
      const bytes = bytesOf((out) => writeStamp(out, one, previous));
      same(readStamp(new Reader(bytes), previous), one, "the decoded stamp");
      const input = new Reader(bytes);
      skipStamp(input);
      input.end();
    });
    await fc.assert(property, RUNS);
  });

  it("of a content is refused if it is truncated", async () => {
    const property = fc.property(newContent, fc.nat(), (one, cut) => {
      const bytes = bytesOf((out) => writeContent(out, one));
      refused("a truncated content", () => readContent(new Reader(bytes.subarray(0, cut % bytes.length))));
    });
    await fc.assert(property, RUNS);
  });

  it("is refused for malformed incarnations, ranges and ids", () => {
    const plain = { hlc: { ms: 1, counter: 0 }, author: "a", suspect: false };
    for (const ids of [[], [2, 1], [1, 1], [1, 2, 3, 4, 5]]) {
      const bytes = bytesOf((out) => writeStamp(out, { ...plain, incarnations: ids }));
      refused(`incarnations ${ids}`, () => readStamp(new Reader(bytes)));
    }
    const named = { ...plain, incarnations: [1] };
    refused("a reference to no stamp", () => readStamp(new Reader(bytesOf((out) => writeStamp(out, named, named)))));
    const backwards = { actor: ACTORS[0], base: 1, side: "plus", from: 2n, to: 1n };
    for (const bad of [
      { ...EMPTY_TOMBSTONE, ranges: [backwards] },
      { ...EMPTY_TOMBSTONE, id: 1 },
    ])
      refused("a malformed content", () =>
        readContent(new Reader(bytesOf((out) => writeContent(out, bad as Content)))),
      );
  });
});

describe("ranges of counts", () => {
  const lists = fc.array(rangeOf(fc.constantFrom(...ACTORS.slice(0, 2)), fc.bigInt(0n, 12n)), { maxLength: 14 });
  const sumOf = ({ actor, base, side }: CountRange): string => `${side} ${actor} ${base}`;
  const countsIn = (list: readonly CountRange[]): string[] =>
    list.flatMap((range) =>
      Array.from({ length: Number(range.to - range.from) }, (_, at) => `${sumOf(range)} ${Number(range.from) + at}`),
    );

  /** Each count is there once, in sorted ranges that don't touch. */
  function expectCounts(list: readonly CountRange[], counts: readonly string[]): void {
    expect(countsIn(list).sort()).toEqual([...new Set(counts)].sort());
    expect(list).toEqual(list.toSorted(compareRanges));
    const touches = (range: CountRange, next?: CountRange): boolean =>
      next !== undefined && sumOf(range) === sumOf(next) && range.to >= next.from;
    expect(list.filter((range, at) => touches(range, list[at + 1]))).toEqual([]);
  }

  it("unite, subtract and intersect like sets", async () => {
    const property = fc.property(lists, lists, (a, b) => {
      const [inA, inB] = [countsIn(a), new Set(countsIn(b))];
      const [common, left] = [inA.filter((count) => inB.has(count)), inA.filter((count) => !inB.has(count))];
      expectCounts(unite([...a, ...b]), [...inA, ...inB]);
      expectCounts(subtract(a, b), left);
      expectCounts(intersect(a, b), common);
      expect(subtract(a, b).filter(({ from, to }) => from === to)).toEqual([]);
      // An empty range names its sum, so uniting must keep every sum.
      expect(new Set(unite(a).map(sumOf))).toEqual(new Set(a.map(sumOf)));
      const { plus, minus } = sizeOf(unite(a));
      expect(Number(plus + minus)).toBe(new Set(inA).size);
    });
    await fc.assert(property, RUNS);
  });
});
