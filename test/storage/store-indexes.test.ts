import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { Connection } from "../../src/storage/sqlite/connection.ts";
import { INDEXES } from "../../src/storage/sqlite/indexes.ts";
import { openSqliteStore } from "../../src/storage/sqlite/store.ts";
import { commitOf, type Store } from "../../src/storage/store.ts";
import { bytesOf, EU, recordOf, rowOf } from "../../src/storage/store-subject.test-kit.ts";

const PAGE_BYTES = 4_096;
const KEYS = ["KEY-0", "KEY-2", "KEY-4"];
const SOUGHT = { bucket: "b", key: "KEY-2", slot: 101 };

let dataDir: string;
let store: Store;
let rebuilt: string[];

async function open(): Promise<void> {
  store = await openSqliteStore({ dataDir, nowMs: () => 0 });
  rebuilt = [];
  store.checks.onReindexed((table) => rebuilt.push(table));
}

beforeEach(async () => {
  dataDir = await mkdtemp(join(tmpdir(), "starling-indexes-"));
  await open();
  const each = KEYS.map((key, i) => ({ bucket: "b", key, seq: i + 1, atMs: 77, body: bytesOf("body") }));
  const rows = KEYS.map((key, i) => rowOf("b", key, `value ${i}`, { slot: 100 + i, conflict: true }));
  const log = [recordOf(1, { partition: 55, awaits: true })];
  await store.commit(commitOf({ rows, log, journal: each, deletions: each }));
  await store.close();
});

afterEach(async () => {
  await store.close();
  await rm(dataDir, { recursive: true, force: true });
});

async function sql<Row>(statement: string): Promise<Row[]> {
  const connection = await Connection.open(join(dataDir, "data.db"), "write");
  return connection.all<Row>(statement).finally(() => connection.close());
}

/** Changes the only page of a table or an index, and opens the store. */
async function openWith(tree: string, change: (page: Buffer) => void): Promise<void> {
  const [{ rootpage = 0 } = {}] = await sql<{ rootpage: number }>(
    `SELECT rootpage FROM sqlite_schema WHERE name = '${tree}'`,
  );
  const file = await readFile(join(dataDir, "data.db"));
  change(file.subarray((rootpage - 1) * PAGE_BYTES, rootpage * PAGE_BYTES));
  await writeFile(join(dataDir, "data.db"), file);
  await open();
}

const renamed = (to: string) => (page: Buffer) => void page.write(to, page.indexOf("KEY-2"));
/** The first entry lies at the end of its page, and ends with the last of its values. */
const flipped = (page: Buffer): void => void page.writeUInt8(page.readUInt8(PAGE_BYTES - 1) ^ 2, PAGE_BYTES - 1);
const shortened = (page: Buffer): void => void page.writeUInt16BE(page.readUInt16BE(3) - 1, 3);

async function expectSound(...tables: string[]): Promise<void> {
  expect(rebuilt).toEqual(tables);
  await store.close();
  expect(await sql("PRAGMA integrity_check")).toEqual([{ integrity_check: "ok" }]);
}

describe("a damaged index", () => {
  it.each(["KEY-3", "KEY-4", "KEY-9"])("hides no row from a read, if its entry says %s", async (key) => {
    await openWith("rows_by_key", renamed(key));
    expect(await store.readRows([SOUGHT], Infinity)).toMatchObject([{ body: bytesOf("value 1") }]);
    await expectSound("rows");
  });

  it("passes no sound row off as a damaged one, if its entry leads to another row", async () => {
    await openWith("rows_by_key", (page) => page.writeUInt8(3, page.indexOf("KEY-2") + 5));
    expect(await store.readRows([SOUGHT], Infinity)).toMatchObject([{ body: bytesOf("value 1") }]);
    await expectSound("rows");
  });

  const faults = {
    "has a larger key": renamed("KEY-9"),
    "has a smaller key": renamed("KEX-2"),
    "has a key behind the prefix": renamed("KEZ-2"),
    "has another bucket": (page: Buffer) => void page.write("c", page.indexOf("bKEY-2")),
    "leads to no row": (page: Buffer) => void page.writeUInt8(9, page.indexOf("KEY-2") + 5),
    "is lost": shortened,
  };
  it.each(Object.entries(faults))("hides no row from a scan, if an entry %s", async (_, fault) => {
    await openWith("rows_by_key", fault);
    const rows = await store.scanKeys({ bucket: "b", prefix: "KEY-", limit: 10, maxBytes: 999 });
    expect(rows.map(({ key, body }) => [key, body])).toEqual(KEYS.map((key, i) => [key, bytesOf(`value ${i}`)]));
    await expectSound("rows");
  });

  it.each(Object.entries(faults))("hides no row from a reverse scan, if an entry %s", async (_, fault) => {
    await openWith("rows_by_key", fault);
    const rows = await store.scanKeys({ bucket: "b", prefix: "KEY-", isReverse: true, limit: 10, maxBytes: 999 });
    expect(rows.map(({ key }) => key)).toEqual(KEYS.toReversed());
    await expectSound("rows");
  });

  it("fails no commit", async () => {
    await openWith("rows_by_slot", flipped);
    await store.commit(commitOf({ rows: [{ ...rowOf("b", "KEY-0", "", { slot: 100 }), body: null }] }));
    expect(await store.buckets()).toEqual([{ bucket: "b", rows: 2 }]);
    await expectSound("rows");
  });

  it("leaves the newer row if a write has added a second one", async () => {
    await openWith("rows_by_key", renamed("KEY-3"));
    await store.commit(commitOf({ rows: [rowOf("b", "KEY-2", "newer", { slot: 101 })] }));
    await store.checks.indexes();
    expect(await store.readRows([SOUGHT], Infinity)).toMatchObject([{ body: bytesOf("newer") }]);
    await expectSound("rows");
  });

  const all = Object.entries(INDEXES).flatMap(([table, indexes]) => indexes.map(({ name }) => [name, table]));
  it.each(all)("is found by a check if %s lacks an entry", async (index, table) => {
    await openWith(index, shortened);
    await store.checks.indexes();
    expect(await store.readLogOf(55, EU, 1, 9, 999)).toHaveLength(1);
    await expectSound(table);
  });

  it.each(all)("is replaced if a whole page of %s is broken", async (index, table) => {
    await openWith(index, (page) => page.fill(0xff));
    await store.checks.indexes();
    await store.commit(commitOf({ rows: [rowOf("b", "KEY-2", "newer", { slot: 101 })] }));
    expect(await store.readRows([SOUGHT], Infinity)).toMatchObject([{ body: bytesOf("newer") }]);
    await expectSound(table);
  });

  it("is found by a check that may be an earlier one, if there was none", async () => {
    await openWith("rows_by_key", shortened);
    await store.checks.indexes(60_000);
    await expectSound("rows");
  });

  it("is found in the background", async () => {
    await openWith("rows_by_key", shortened);
    await expect.poll(() => rebuilt, { timeout: 20_000 }).toEqual(["rows"]);
  });

  it("is looked for in each index of the file, but for that of openings, which are made again from the rows", async () => {
    const names = await sql<{ name: string }>("SELECT name FROM sqlite_schema WHERE type = 'index' AND sql NOT NULL");
    expect(names.map(({ name }) => name).sort()).toEqual([...all.map(([name]) => name), "openings_by_age"].sort());
  });
});

describe("a broken page of a table", () => {
  it("doesn't stop the store at a check of the indexes", async () => {
    await openWith("deletions", (page) => page.fill(0xff));
    await store.checks.indexes();
    expect(await store.readRows([SOUGHT], Infinity)).toMatchObject([{ body: bytesOf("value 1") }]);
  });

  it.each(["rows", "journal", "deletions"])(
    "stops the store if %s has a zeroed row, which no rebuild heals",
    async (table) => {
      // The page's header says where each row begins. The third one ends where the second begins.
      await openWith(table, (page) => page.fill(0, page.readUInt16BE(12), page.readUInt16BE(10)));
      const damaged = `a page of the table ${table} is damaged on disk`;
      await expect(store.checks.indexes()).rejects.toThrow(damaged);
      expect((await store.failed).message).toContain(damaged);
    },
  );
});

describe("a row whose key is damaged", () => {
  it("reads as damaged, and not as absent, after its index was rebuilt", async () => {
    await openWith("rows", renamed("KEY-3"));
    await store.checks.indexes();
    expect(await store.readRows([SOUGHT], Infinity)).toMatchObject([{ ...SOUGHT, body: null }]);
  });

  it("doesn't push out the sound row whose key it has now", async () => {
    await openWith("rows", renamed("KEY-0"));
    await store.checks.indexes();
    expect(await store.readRows([{ bucket: "b", key: "KEY-0" }], Infinity)).toMatchObject([
      { body: bytesOf("value 0") },
    ]);
  });
});
