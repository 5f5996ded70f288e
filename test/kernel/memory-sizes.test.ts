import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { memoryVariable } from "../../src/cli/demo/dev-memory.ts";
import { MemoryBudget } from "../../src/cluster/placement/shards/memory-budget.ts";
import { RequestMemory } from "../../src/db/request-budget.ts";
import { type MemorySizes, memorySizes, sizesOf } from "../../src/kernel/memory-sizes.ts";
import { configOfNode } from "../../src/runtime/config/config.ts";
import type { Config } from "../../src/runtime/config/types.ts";
import { MemoryAccount } from "../../src/runtime/env/memory-account.ts";
import { memoryLimit } from "../../src/runtime/env/real/memory-limit.ts";
import { settingsOf } from "../runtime/config/settings-of.ts";

const MIB = 2 ** 20;
const GIB = 2 ** 30;
const SMALL = memorySizes(256 * MIB, 259 * MIB);

function configWith(values: Partial<Config["settings"]> = {}): Config {
  return configOfNode({ ...settingsOf(), ...values }) as Config;
}

test("the setting overrides the cgroup's limit, which counts only if the machine has that much", () => {
  expect(memoryLimit(GIB, 256 * MIB, 8 * GIB)).toEqual({ limitBytes: GIB, source: "setting" });
  expect(memoryLimit(null, 256 * MIB, 8 * GIB)).toEqual({ limitBytes: 256 * MIB, source: "cgroup" });
  for (const none of [0, 16 * GIB, 2 ** 64])
    expect(memoryLimit(null, none, 8 * GIB)).toEqual({ limitBytes: 8 * GIB, source: "machine" });
});

test("the plan for 256 MiB adds up, and names the sizes that are derived", () => {
  const source = readFileSync(new URL("../../src/kernel/memory-sizes.ts", import.meta.url), "utf8");
  const rows = [...source.matchAll(/^\/\/ +(\d+) MiB {2}(\w+)/gm)];
  expect(rows.reduce((sum, [, mib]) => sum + Number(mib), 0)).toBe(256);
  const s = SMALL;
  const derived = {
    caches: s.rowCacheBytes + s.setCacheBytes + s.documentCacheBytes + s.responseCacheBytes,
    deferred: 128 * MIB * s.deferredShare,
    SQLite: s.writerCacheBytes + 4 * MIB + s.keyFilterBytes + 2 * 24 * MIB * s.memtableShare,
    replication: s.logTailBytes + 2 * s.pushWindowBytes + s.pulledBytes + 2 * s.snapshotPageBytes + s.backupFileBytes,
    account: s.accountBytes + s.reserveBytes,
  };
  const planned = Object.fromEntries(rows.map(([, mib, name]) => [name, Number(mib)]));
  for (const [name, bytes] of Object.entries(derived)) expect(Math.ceil(bytes / MIB), name).toBe(planned[name]);
});

test("no size shrinks when the memory grows, and from 2 GiB on only the heap matters", () => {
  const limits = [100, 256, 300, 512, 1_024, 2_047, 2_048].map((mib) => memorySizes(mib * MIB, 4 * GIB));
  const names = Object.keys(SMALL).filter(
    (name) => !/cachedCellShare|briefMargin|semiSpace/.test(name),
  ) as (keyof MemorySizes)[];
  for (const name of names) {
    const values = limits.map((sizes) => Number(sizes[name]));
    expect(values, name).toEqual(values.toSorted((a, b) => a - b));
  }
  expect(memorySizes(2 * GIB, 4 * GIB)).toEqual(memorySizes(64 * GIB, 4 * GIB));
  expect(memorySizes(2 * GIB, 352 * MIB)).toMatchObject({
    rowCacheBytes: 64 * MIB,
    requestWeight: 128 * MIB,
    accountBytes: 192 * MIB,
  });
});

test("in a small container, the budgets follow the memory and not V8's limit", () => {
  expect(memorySizes(256 * MIB, 4 * GIB)).toEqual(SMALL);
  const allows = (config: Config, weight: number): boolean =>
    new RequestMemory(config, SMALL, new MemoryAccount(SMALL)).forRequest().allows(weight);
  expect([34, 35].map((mib) => allows(configWith(), mib * MIB))).toEqual([true, false]);
  expect(allows(configWith({ "limits.body_bytes": 32 * MIB }), 256 * MIB)).toBe(true);
});

test("the row cache follows the memory, unless limits.cache_bytes is set", () => {
  const cacheBytes = (config: Config, sizes: MemorySizes): unknown =>
    new MemoryBudget(config, sizes).everywhere.limits.cacheBytes;
  expect(cacheBytes(configWith(), SMALL)).toBe(8 * MIB);
  expect(cacheBytes(configWith(), sizesOf())).toBe(64 * MIB);
  expect(cacheBytes(configWith({ "limits.cache_bytes": 64 * MIB }), SMALL)).toBe(64 * MIB);
});

test("the nodes of a dev cluster divide the memory among them", () => {
  const name = "STARLING_LIMITS_MEMORY_BYTES";
  expect(memoryVariable(3, 16 * GIB, {})).toEqual({});
  expect(memoryVariable(3, 2 * GIB, {})).toEqual({ [name]: "632MiB" });
  expect(memoryVariable(9, GIB, {})).toEqual({ [name]: "256MiB" });
  expect(memoryVariable(3, GIB, { [name]: "1GiB" })).toEqual({ [name]: "1GiB" });
});
