import { describe, expect, it } from "vitest";
import { type Entry, MergedScan, ROUNDS_MAX, type Scan } from "../../../src/db/router/merged-scan.ts";
import { fnv1a } from "../../../src/kernel/hashing.ts";
import { numbered } from "./records-kit.ts";

const ROOMY = 2 ** 22;

/** Shards that count the entries that they send. A key that ends in `!` shows nothing. */
function shardsWith(keys: readonly string[], count: number, shardOf: (key: string) => number) {
  const sent = { entries: 0, questions: 0 };
  const scans = Array.from({ length: count }, (_, shard): Scan => {
    const own = keys.filter((key) => shardOf(key) % count === shard);
    return async (after = "", { limit }) => {
      const left = own.filter((key) => key > after);
      const looked = left.slice(0, limit);
      const entries = looked.filter((key) => !key.endsWith("!")).map((key): Entry => [key, key]);
      sent.entries += entries.length;
      sent.questions += 1;
      return { entries, next: left.length > limit ? (looked.at(-1) ?? null) : null };
    };
  });
  return { scans, sent };
}

const byHash = (key: string): number => fnv1a(new TextEncoder().encode(key)) >>> 8;

async function allPages(scans: readonly Scan[], limit: number, isKept: boolean): Promise<string[][]> {
  const pages: string[][] = [];
  for (let scan = new MergedScan(scans, undefined); ;) {
    const { entries, next } = await scan.page({ limit, maxBytes: ROOMY });
    pages.push(entries.map(([name]) => name));
    if (next === null) return pages;
    if (!isKept) scan = new MergedScan(scans, next);
  }
}

describe("a scan over many shards", () => {
  const keys = numbered(1_000);

  it.each([
    ["evenly", byHash],
    ["all in one shard", () => 3],
    ["in long runs", (key: string) => Number(key.slice(1, 3))],
  ])("gives full pages in order, with keys spread %s", async (_, shardOf) => {
    for (const [limit, isKept] of [
      [1, true],
      [7, false],
      [100, true],
      [1_000, false],
    ] as const) {
      const pages = await allPages(shardsWith(keys, 16, shardOf).scans, limit, isKept);
      expect(pages.flat()).toEqual(keys);
      expect(pages.length).toBe(Math.ceil(keys.length / limit));
    }
  });

  it("asks each shard for about its part of a page", async () => {
    const { scans, sent } = shardsWith(keys, 16, byHash);
    await new MergedScan(scans, undefined).page({ limit: 200, maxBytes: ROOMY });
    expect(sent.entries).toBeLessThan(2 * 200);
    expect(sent.questions).toBeLessThan(20);
  });

  it("ends a page at its size in bytes", async () => {
    const page = await new MergedScan(shardsWith(keys, 4, byHash).scans, undefined).page({ limit: 100, maxBytes: 50 });
    expect([page.entries.length, page.next]).toEqual([10, "k0009"]);
  });

  it("drops entries beyond its limit in bytes, and reads them again", async () => {
    const scan = new MergedScan(shardsWith(keys, 16, byHash).scans, undefined);
    const names: string[] = [];
    for (let isLast = false; !isLast;) {
      const { entries, next } = await scan.page({ limit: 100, maxBytes: 50 }, 100);
      expect(scan.bytes).toBeLessThanOrEqual(100);
      names.push(...entries.map(([name]) => name));
      isLast = next === null;
    }
    expect(names).toEqual(keys);
  });

  it("lists a folder in reverse if another shard ends the page inside that folder", async () => {
    const withFolder: Scan = async (after) => ({ entries: after === undefined ? [["f/", null]] : [], next: null });
    let left = 999;
    const withExpiredKeys: Scan = async () => ({ entries: [], next: `f/${left--}` });
    const page = await new MergedScan([withFolder, withExpiredKeys], undefined, true).page({
      limit: 5,
      maxBytes: ROOMY,
    });
    expect(page).toEqual({ entries: [["f/", null]], next: "f/" });
  });

  it("ends a page early among keys that show nothing, and loses no key behind them", async () => {
    const { scans, sent } = shardsWith([...keys.map((key) => `${key}!`), "z"], 2, byHash);
    const first = await new MergedScan(scans, undefined).page({ limit: 5, maxBytes: ROOMY });
    expect([first.entries, sent.questions]).toEqual([[], 2 * ROUNDS_MAX]);
    expect((await allPages(scans, 5, false)).flat()).toEqual(["z"]);
  });
});
