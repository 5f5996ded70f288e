import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { hashOfKey } from "../../src/storage/sqlite/key-hash.ts";
import { encodeCommit } from "../../src/storage/sqlite/write-behind/commit-codec.ts";
import { ABSENT, HashIndex } from "../../src/storage/sqlite/write-behind/hash-index.ts";
import { Memtable } from "../../src/storage/sqlite/write-behind/memtable.ts";
import { commitOf } from "../../src/storage/store.ts";

function memtableOf(keys: readonly string[], memtable = new Memtable()) {
  const rows = keys.map((key, slot) => ({ bucket: "b", key, slot, body: Uint8Array.of(1), conflict: false }));
  memtable.add(encodeCommit(commitOf({ rows }), new Map(), []));
  return memtable;
}

function flushed(memtable: Memtable) {
  return [...memtable.byBucket()].flatMap(({ groups }) =>
    [...groups].map((numbers) => numbers.map((number) => Buffer.from(memtable.rowOf(number).key).toString())),
  );
}

describe("a memtable", () => {
  it("finds the newest row of each key, and flushes each key once", async () => {
    const key = fc.string({ unit: fc.constantFrom("a", "b", "\0", "é", "😀"), maxLength: 40 });
    await fc.assert(
      fc.property(fc.array(key, { maxLength: 400, size: "max" }), key, (keys, other) => {
        const memtable = memtableOf(keys);
        const slotOf = (name: string) =>
          memtable.row({ bucket: "b", key: name }, hashOfKey({ bucket: "b", key: name }));
        for (const name of [...keys, other]) expect(slotOf(name)?.slot ?? -1).toBe(keys.lastIndexOf(name));
        expect(flushed(memtable).flat().sort()).toEqual([...new Set(keys)].sort());
      }),
      { numRuns: 50 },
    );
  });

  it("flushes keys with long common prefixes in the order of the index, but for a page of them", () => {
    const prefixes = ["users/eu/2026/", "users/us/2026/", `orders/${"x".repeat(200)}/`];
    const keys = Array.from({ length: 3_000 }, (_, i) => `${prefixes[i % 3]}${(i * 7_919) % 10_007}`);
    const groups = flushed(memtableOf(keys));
    expect(Math.max(...groups.map(({ length }) => length))).toBeLessThanOrEqual(32);
    expect(groups.flatMap((group) => group.toSorted())).toEqual(keys.toSorted());
  });

  it("scans keys that came after its last scan", () => {
    const memtable = memtableOf(["c", "a"]);
    const scanned = () => memtable.cursors("b", () => true).flatMap(({ keys }) => keys);
    expect(scanned()).toEqual(["a", "c"]);
    memtableOf(["b", "a"], memtable);
    expect(scanned()).toEqual(["a", "b", "c"]);
  });
});

describe("a hash index", () => {
  it("tells keys with equal hashes apart, also after it has grown", () => {
    const index = new HashIndex();
    const hashOf = (number: number) => -1 - (number % 3);
    for (let number = 0; number < 200; number++) index.add(hashOf(number), number);
    for (let number = 0; number <= 200; number++)
      expect(index.find(hashOf(number), (found) => found === number)).toBe(number < 200 ? number : ABSENT);
  });
});
