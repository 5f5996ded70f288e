import { expect, it } from "vitest";
import { BloomFilter } from "../../src/kernel/bloom-filter.ts";
import { seededRng } from "../../src/kernel/rng.ts";

function itemsOf(seed: number, count: number): [block: number, bits: number][] {
  const rng = seededRng(seed);
  return Array.from({ length: count }, () => [rng.u32() | 0, rng.u32() | 0]);
}

it("a filter that has grown thirtyfold has each item, and errs for less than one absent item in a hundred", () => {
  const filter = new BloomFilter(4_096, 2 ** 20);
  const added = itemsOf(1, 120_000);
  for (const item of added) filter.add(...item);
  expect(filter.isSaturated).toBe(false);
  expect(added.filter((item) => !filter.mayHave(...item))).toEqual([]);
  expect(itemsOf(2, 100_000).filter((item) => filter.mayHave(...item)).length).toBeLessThan(1_000);
});

it("an item that is added again takes no room", () => {
  const filter = new BloomFilter(64, 2 ** 20);
  const { bytes } = filter;
  for (let i = 0; i < 10_000; i++) filter.add(1, 2);
  expect(filter.bytes).toBe(bytes);
});

it.each([64, 1e6])("at its limit a filter for %i items frees its memory, and says maybe to everything", (items) => {
  const filter = new BloomFilter(items, 1_024);
  for (const item of itemsOf(1, 1_000)) filter.add(...item);
  expect([filter.isSaturated, filter.bytes]).toEqual([true, 0]);
  expect([...itemsOf(1, 1_000), ...itemsOf(2, 100)].every((item) => filter.mayHave(...item))).toBe(true);
});
