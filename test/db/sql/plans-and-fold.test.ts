import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { SqlValue } from "../../../src/db/sql/api.ts";
import type { Engine, KeptTable } from "../../../src/db/sql/backend.ts";
import { SqliteTables } from "../../../src/db/sql/sqlite/table-files.ts";
import type { RuleRanges } from "../../../src/kernel/key-ranges.ts";
import { makeRealEnv } from "../../../src/runtime/env/real/env.ts";
import { foldText } from "../../../src/storage/sqlite/fold-text.ts";
import { LOG } from "../../api/postgres/shop.ts";

/** The engine starts a process from a compiled file, so it is the one that was built. */
const ENGINE = new URL("../../../dist/src/db/sql/sqlite/engine.js", import.meta.url);
const columns = ["owner", "subject"].map((name) => ({ name, type: "text" as const, path: [name] }));
const TABLE: KeptTable = {
  table: "tickets",
  version: 1,
  declaration: { bucket: "b", columns, indexes: [["subject"], ["owner", "subject"]] },
};
const ONLY_A: RuleRanges = [{ prefix: "a/", isExact: false }];

const dir = mkdtempSync(join(tmpdir(), "starling-plans-"));
let engine: Engine;

beforeAll(async () => {
  const { QueryProcess }: typeof import("../../../src/db/sql/sqlite/engine.ts") = await import(ENGINE.href);
  engine = new QueryProcess(dir, makeRealEnv({ log: LOG }));
  const file = await new SqliteTables(dir, LOG).open(TABLE);
  const subjects = { "a/1": "Die Überweisung fehlt", "a/2": "Rechnung", "a/3": null, "b/1": "ÜBERWEISUNG" };
  const rows = Object.entries(subjects).map(([key, subject]) => ({ key, values: ["ada", subject] }));
  await file.fill(
    null,
    null,
    rows.map((row) => ({ ...row, conflict: false, expiresMs: null })),
  );
  await file.close();
});
afterAll(() => {
  engine?.stop();
  rmSync(dir, { recursive: true });
});

async function lastColumn(sql: string, params: SqlValue[] = [], ranges: RuleRanges = null): Promise<unknown[]> {
  return (await engine.run({ sql, params, tables: [{ ...TABLE, ranges }] })).rows.map((row) => row.at(-1));
}

it("a plan names an index by its table and columns", async () => {
  const sql = "explain /* why? */ query plan SELECT t.key FROM tickets t WHERE owner = ? ORDER BY subject;";
  expect(await lastColumn(sql, ["ada"])).toEqual(["SEARCH t USING COVERING INDEX tickets(owner,subject) (owner=?)"]);
  // The copy for a caller with rules has no indexes.
  expect(await lastColumn(sql, ["ada"], ONLY_A)).toEqual(["SCAN t", "USE TEMP B-TREE FOR ORDER BY"]);
  expect(await lastColumn("SELECT count(*) FROM tickets")).toEqual([4]);
});

it.each([
  ["EXPLAIN SELECT 1", "only EXPLAIN QUERY PLAN"],
  ["EXPLAIN ANALYZE SELECT 1", "only EXPLAIN QUERY PLAN"],
  ["EXPLAIN QUERY PLAN", "only EXPLAIN QUERY PLAN"],
  ["EXPLAIN QUERY PLAN DELETE FROM tickets", "read-only"],
  ["EXPLAIN QUERY PLAN WITH a AS (SELECT 1) DELETE FROM tickets", "syntax error"],
  ["EXPLAIN QUERY PLAN SELECT * FROM hidden", "no such table"],
])("%s is refused", (sql, why) =>
  expect(lastColumn(sql)).rejects.toMatchObject({ slug: "bad-sql", message: expect.stringContaining(why) }),
);

it("fold finds a word in any case, with and without accents, in the rows that the caller may read", async () => {
  const sql = "SELECT key FROM tickets WHERE fold(subject) LIKE '%' || FOLD (?) || '%' ORDER BY key";
  for (const word of ["überweisung", "uberweisung", "U\u0308berweisung"])
    expect(await lastColumn(sql, [word])).toEqual(["a/1", "b/1"]);
  expect(await lastColumn(sql, ["überweisung"], ONLY_A)).toEqual(["a/1"]);
  expect(await lastColumn("VALUES (fold(NULL)), (fold(7))")).toEqual([null, 7]);
});

it.each([
  ["Straße STRAẞE", "strasse strasse"],
  ["İstanbul ılık", "istanbul ilik"],
  ["Łódź Ørsted Œuvre ﬁn", "lodz orsted oeuvre fin"],
  ["ΟΔΌΣ οδός", "οδοσ οδοσ"],
  ["がぎ हिन्दी 한글", "がぎ हिन्दी 한글"],
])("folds %s", (text, folded) => expect(foldText(text)).toBe(folded));
