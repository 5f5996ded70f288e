import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { checksum } from "../../src/storage/checksum.ts";
import { Connection } from "../../src/storage/sqlite/connection.ts";
import { IndexDamagedError } from "../../src/storage/sqlite/indexes.ts";
import { pageSlots, scanKeys } from "../../src/storage/sqlite/reads.ts";
import { rowFields } from "../../src/storage/sqlite/row-codec.ts";
import { openSnapshot } from "../../src/storage/sqlite/snapshot.ts";
import type { StoredRow } from "../../src/storage/store.ts";

// Pages of rows, read from a table without types and constraints, so that a test can store what damage leaves.

const ROWS: StoredRow[] = ["a", "a\0b", "c", "d", "é"].map((key, slot) => ({
  bucket: "bü",
  key,
  slot,
  conflict: slot === 1,
  body: Uint8Array.of(0, 255, slot),
}));
const RANGE = { bucket: "bü", prefix: "", limit: 10, maxBytes: 999 };
const SLOTS = { from: 0, to: 99 };

let folder: string;
let connection: Connection;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "starling-pages-"));
  connection = await Connection.open(join(folder, "data.db"), "create");
  await connection.exec(`PRAGMA synchronous = OFF; CREATE TABLE rows (id INTEGER PRIMARY KEY, bucket, key, slot, conflict, sealed);
    CREATE INDEX rows_by_key ON rows (bucket, key); CREATE INDEX rows_by_slot ON rows (slot)`);
  for (const row of ROWS.toReversed()) {
    const [key, sealed] = [Buffer.from(row.key), Buffer.concat([Buffer.alloc(4), row.body])];
    sealed.writeUInt32LE(checksum(rowFields(row), key, row.body));
    const values = [row.bucket, key, row.slot, Number(row.conflict), sealed];
    await connection.run("INSERT INTO rows VALUES (NULL, ?1, ?2, ?3, ?4, ?5)", ...values);
  }
});

afterEach(async () => {
  await connection.close();
  await rm(folder, { recursive: true, force: true });
});

it("reads a page as one result row, also if its bytes end it", async () => {
  const all = vi.spyOn(connection, "all");
  expect(await scanKeys(connection, RANGE)).toEqual(ROWS);
  expect(await scanKeys(connection, { ...RANGE, maxBytes: 10 })).toEqual(ROWS.slice(0, 2));
  expect(await scanKeys(connection, { ...RANGE, maxBytes: 1 })).toEqual(ROWS.slice(0, 1));
  expect(await pageSlots(connection, SLOTS, null, 13)).toEqual({ rows: ROWS.slice(0, 2), last: { slot: 1, id: 4 } });
  expect(all.mock.settledResults.map(({ value }) => value.length)).toEqual([1, 1, 1, 1]);
});

it.each([
  "bucket = NULL",
  "bucket = x'ff00'",
  "key = NULL",
  "key = 1.5",
  "conflict = x'01'",
  "sealed = NULL",
  "sealed = 'é'",
])("reads the other rows of a page if damage has set %s", async (damage) => {
  await connection.run(`UPDATE rows SET ${damage} WHERE slot = 1`);
  const { rows } = await pageSlots(connection, SLOTS, null, 999);
  expect(rows).toMatchObject(ROWS.map((row) => (row.slot === 1 ? { slot: 1, body: null } : row)));
});

it.each([
  ["before", { after: "c" }],
  ["in", {}],
  ["after", { prefix: "a" }],
])("finds an index entry that differs from its row %s the page", async (_, range) => {
  // SQLite doesn't update an index that its schema doesn't list.
  const [index] = await connection.all<{ rootpage: number; sql: string }>(
    "SELECT rootpage, sql FROM sqlite_schema WHERE name = 'rows_by_key'",
  );
  await connection.exec(`PRAGMA writable_schema = ON; DELETE FROM sqlite_schema WHERE name = 'rows_by_key';
    PRAGMA writable_schema = RESET; UPDATE rows SET key = x'7a' WHERE slot = 2; PRAGMA writable_schema = ON;
    INSERT INTO sqlite_schema VALUES ('index', 'rows_by_key', 'rows', ${index?.rootpage}, '${index?.sql}');
    PRAGMA writable_schema = RESET`);
  await expect(scanKeys(connection, { ...RANGE, ...range })).rejects.toThrow(IndexDamagedError);
});

it("ends a snapshot before the range in which it has measured 2^19 rows", async () => {
  await connection.exec(`DROP INDEX rows_by_key; WITH RECURSIVE many(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM many LIMIT ${2 ** 19})
    INSERT INTO rows (slot) SELECT 7 FROM many`);
  const ranges = [0, 2, 5].map((from) => ({ from, to: from + (from === 0 ? 2 : 3) }));
  const copy = await openSnapshot(join(folder, "data.db"), join(folder, "copy.db"), ranges, 999, (begin) => begin());
  expect([copy.ranges, await copy.read(0, 999)]).toEqual([2, ROWS]);
  await copy.close();
});
