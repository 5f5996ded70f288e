import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import sqlite3 from "sqlite3";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { OPENING_SQL } from "../../src/storage/sqlite/conflict-index.ts";
import { Connection } from "../../src/storage/sqlite/connection.ts";
import { sqlEngine } from "../../src/storage/sqlite/engines.ts";
import { LOG_SQL } from "../../src/storage/sqlite/log.ts";
import { READ_SQL } from "../../src/storage/sqlite/reads.ts";
import { withStablePlan } from "../../src/storage/sqlite/stable-plans.ts";
import { openSqliteStore } from "../../src/storage/sqlite/store.ts";
import { WRITE_SQL } from "../../src/storage/sqlite/write-sql.ts";

const STATEMENTS = [READ_SQL, LOG_SQL, OPENING_SQL, WRITE_SQL].flatMap((table) => Object.values(table));

let dataDir = "";
beforeAll(async () => {
  dataDir = await mkdtemp(join(tmpdir(), "starling-plans-"));
  await (await openSqliteStore({ dataDir, nowMs: () => 0 })).close();
});
afterAll(() => rm(dataDir, { recursive: true, force: true }));

/** A value for each parameter: an empty list where the statement reads JSON, and otherwise a usual limit. */
function valuesOf(sql: string): (string | number)[] {
  const count = Math.max(0, ...[...sql.matchAll(/\?(\d+)/g)].map(([, n]) => Number(n)));
  return Array.from({ length: count }, (_, i) => (sql.includes(`_each(?${i + 1})`) ? "[]" : 100));
}

it("compiles no statement of a store again when it runs again", async () => {
  const prepare = vi.spyOn(sqlite3.Database.prototype, "prepare");
  onTestFinished(() => prepare.mockRestore());
  const connection = await Connection.open(join(dataDir, "data.db"), "write");
  onTestFinished(() => connection.close());
  for (const sql of STATEMENTS) await connection.all(sql, ...valuesOf(sql));
  // From here on, SQLite refuses to compile any statement, because each is too long.
  const database = present(prepare.mock.contexts[0], "a statement was prepared") as sqlite3.Database;
  database.configure("limit", sqlite3.LIMIT_SQL_LENGTH, 1);
  await expect(connection.all("SELECT 1")).rejects.toThrow("SQLITE_TOOBIG");
  const compiled: string[] = [];
  for (const sql of STATEMENTS) await connection.all(sql, ...valuesOf(sql)).catch(() => compiled.push(sql));
  expect(compiled).toEqual([]);
});

it("keeps the plan that SQLite chooses when it knows the values", async () => {
  const file = await (await sqlEngine()).open(join(dataDir, "data.db"), "write");
  onTestFinished(() => file.close());
  const planOf = async (sql: string, values: (string | number)[]): Promise<string[]> =>
    (await file.all<{ detail: string }>(`EXPLAIN QUERY PLAN ${sql}`, values)).map(({ detail }) => detail);
  for (const sql of STATEMENTS)
    expect(await planOf(withStablePlan(sql), valuesOf(sql)), sql).toEqual(await planOf(sql, valuesOf(sql)));
});

it("changes only parameters, and keeps their values and types", async () => {
  const connection = await Connection.open(":memory:", "create");
  onTestFinished(() => connection.close());
  const sql = `SELECT 'it''s ?1' AS "why?", -- isn't it?
    ? AS text, /* "? */ ? AS blob, ? AS absent, 7 / ? AS whole`;
  expect(await connection.one(sql, "007", Buffer.of(0, 1), null, 2)).toEqual({
    "why?": "it's ?1",
    text: "007",
    blob: Buffer.of(0, 1),
    absent: null,
    whole: 3,
  });
});
