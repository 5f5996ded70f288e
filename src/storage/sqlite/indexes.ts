import { DamagedError } from "../store-errors.ts";
import { Connection, sqliteCode } from "./connection.ts";
import { decodeRow } from "./row-codec.ts";

// Detects and rebuilds corrupt indexes. An index has no checksums, and SQLite treats a row as absent if its index entry is damaged. But an
// index holds only data from its table, so it can be compared with the table, and rebuilt from it.

interface Index {
  readonly name: string;
  readonly columns: readonly string[];
  /** A partial index has the rows in which this column is 1. */
  readonly onlyIf?: string;
  readonly isUnique?: true;
}

/** The indexes of schema.ts, by table. */
export const INDEXES = {
  rows: [
    { name: "rows_by_key", columns: ["bucket", "key"], isUnique: true },
    { name: "rows_by_slot", columns: ["slot"] },
    { name: "rows_in_conflict", columns: ["bucket", "key"], onlyIf: "conflict" },
  ],
  log: [
    { name: "log_by_actor", columns: ["partition", "actor", "first"], isUnique: true },
    { name: "log_by_block", columns: ["block", "high"] },
    { name: "log_awaiting", columns: ["id"], onlyIf: "awaits" },
  ],
  deletions: [
    { name: "deletions_by_key", columns: ["bucket", "key"], isUnique: true },
    { name: "deletions_by_age", columns: ["at"] },
  ],
  journal: [
    { name: "journal_by_key", columns: ["bucket", "key", "seq"] },
    { name: "journal_by_age", columns: ["at"] },
  ],
} satisfies Record<string, readonly Index[]>;

export type Table = keyof typeof INDEXES;
export const TABLES = Object.keys(INDEXES) as readonly Table[];

/** The rows that one statement compares with their indexes. More: a reader is busy for longer; fewer: more statements. */
const STEP_ROWS = 2_000;

/** A read has found that an index and its table disagree. */
export class IndexDamagedError extends DamagedError {
  readonly table: Table;
  constructor(table: Table) {
    super(`an index of the table ${table} is damaged on disk`);
    this.table = table;
  }
}

/** SQLite reads the table without an error, but its rows can't be indexed, because SQLite reads zeroed cells as rows with the id 0. */
export class TableDamagedError extends Error {
  constructor(table: Table) {
    super(`a page of the table ${table} is damaged on disk`);
  }
}

/** Might this error come from a damaged index? */
export function suggestsDamagedIndex(error: unknown): boolean {
  return error instanceof IndexDamagedError || sqliteCode(error) === "SQLITE_CORRUPT";
}

/** 0 if the table is empty or corrupt. As in `checkStep`, only a read that needs the corrupt page stops the node. */
export async function lastRowId(connection: Connection): Promise<number> {
  const last = await connection
    .one<{ id: number | null }>("SELECT max(rowid) AS id FROM rows")
    .catch((error: unknown) => (suggestsDamagedIndex(error) ? null : Promise.reject(error)));
  return last?.id ?? 0;
}

/** The id after which one of a table's steps begins. `choice` is any number, and selects the step. */
export function someStepStart(lastId: number, choice: number): number {
  return (Math.floor(choice) % Math.max(1, Math.ceil(lastId / STEP_ROWS))) * STEP_ROWS;
}

/** Looks up the next rows of a table in each of its indexes. Returns the id of the last row; null if there were none. Rejects with
 *  IndexDamagedError if an index is missing a row or is corrupt. A corrupt table only ends the check: until a read needs the corrupt page,
 *  the node can still serve its other data. */
export async function checkStep(connection: Connection, table: Table, afterId: number): Promise<number | null> {
  const count = (what: string): Promise<{ lastId: number | null; n: number } | null> =>
    connection
      .one<{ lastId: number | null; n: number }>(
        `SELECT max(r.rowid) AS lastId, total(${what}) AS n FROM ${table} r NOT INDEXED WHERE r.rowid > ?1 AND r.rowid <=
          (SELECT max(n) FROM (SELECT rowid AS n FROM ${table} NOT INDEXED WHERE rowid > ?1 ORDER BY rowid LIMIT ${STEP_ROWS}))`,
        afterId,
      )
      .catch((error: unknown) => (suggestsDamagedIndex(error) ? null : Promise.reject(error)));
  const missing = await count(INDEXES[table].map((index) => missingRowSql(table, index)).join(" OR "));
  if (missing?.n === 0) return missing.lastId;
  if (!missing && !(await count("length(r.sealed)"))) return null;
  throw new IndexDamagedError(table);
}

/** Rejects with IndexDamagedError if the key index has lost entries. Much faster than `checkStep`, which also finds wrong entries. */
export async function countKeys(connection: Connection): Promise<void> {
  const { keys, slots } = await connection.one<{ keys: number; slots: number }>(
    `SELECT (SELECT count(key >= '') FROM rows INDEXED BY rows_by_key) AS keys,
      (SELECT count(slot + 0) FROM rows INDEXED BY rows_by_slot) AS slots`,
  );
  if (keys !== slots) throw new IndexDamagedError("rows");
}

function missingRowSql(table: Table, { name, columns, onlyIf }: Index): string {
  const same = [...columns, "rowid"].map((column) => `i.${column} = r.${column}`);
  if (onlyIf) same.push(`i.${onlyIf} = 1`);
  const lacks = `NOT EXISTS (SELECT 1 FROM ${table} i INDEXED BY ${name} WHERE ${same.join(" AND ")})`;
  return onlyIf ? `(r.${onlyIf} = 1 AND ${lacks})` : lacks;
}

/** The tables whose indexes may have caused this error. */
export async function suspectTables(writer: Connection, cause: unknown): Promise<Table[]> {
  const suspects: Table[] = [];
  for (const table of cause instanceof IndexDamagedError ? [cause.table] : TABLES) {
    const [check] = await writer
      .all<{ integrity_check: string }>(`PRAGMA integrity_check(${table})`)
      .catch((error: unknown) => (suggestsDamagedIndex(error) ? [] : Promise.reject(error)));
    if (check?.integrity_check !== "ok") suspects.push(table);
  }
  return suspects;
}

/** Rebuilds the indexes of these tables in the caller's transaction. Rejects with SQLITE_CORRUPT if a whole page is broken, because SQLite
 *  walks through an index to free it. */
export async function reindex(writer: Connection, tables: readonly Table[]): Promise<void> {
  for (const table of tables) for (const index of INDEXES[table]) await rebuild(writer, table, index);
}

/** Creates new indexes for these tables in the caller's transaction, without reading the old ones. The old indexes' pages are orphaned, so
 *  the caller must `vacuum`. Rejects with SQLITE_CORRUPT if a table is corrupt. */
export async function replaceIndexes(writer: Connection, tables: readonly Table[]): Promise<void> {
  const ofTables = `FROM sqlite_schema WHERE type = 'index' AND tbl_name IN (${tables.map((table) => `'${table}'`).join()})`;
  const old = await writer.all<{ sql: string }>(`SELECT sql ${ofTables}`);
  await writer.exec(`PRAGMA writable_schema = ON; DELETE ${ofTables}; PRAGMA writable_schema = RESET`);
  for (const { sql } of old) await writer.exec(sql);
}

/** Rejects with TableDamagedError if a table doesn't match the indexes that were just built from it. */
export async function checkRebuilt(writer: Connection, table: Table): Promise<void> {
  try {
    for (let afterId: number | null = 0; afterId !== null;) afterId = await checkStep(writer, table, afterId);
  } catch (error) {
    throw error instanceof IndexDamagedError ? new TableDamagedError(table) : error;
  }
}

/** Rewrites the file. Uses a separate connection, because the writer would keep the temporary copy in memory. */
export async function vacuum(source: string): Promise<void> {
  const connection = await Connection.open(source, "write");
  await connection.exec("PRAGMA wal_autocheckpoint = 0; VACUUM").finally(() => connection.close());
}

async function rebuild(writer: Connection, table: Table, { name, columns, isUnique }: Index): Promise<void> {
  if (!isUnique) return writer.exec(`REINDEX ${name}`);
  const { sql } = await writer.one<{ sql: string }>("SELECT sql FROM sqlite_schema WHERE name = ?1", name);
  await writer.exec(`DROP INDEX ${name}`);
  try {
    await writer.exec(sql);
  } catch (error) {
    if (sqliteCode(error) !== "SQLITE_CONSTRAINT") throw error;
    await writer.exec(`REINDEX ${table}`);
    await removeDuplicates(writer, table, columns.join());
    await writer.exec(sql);
  }
}

/** Duplicates arise when a write missed a row and added a second one, or when damage gave a row another row's key. The newest undamaged
 *  row is kept, and the check of the leaves or of the log finds what was lost. */
async function removeDuplicates(writer: Connection, table: Table, key: string): Promise<void> {
  const duplicates = await writer.all<{ id: number; ofKey: number }>(
    `SELECT id, ofKey FROM (SELECT id, min(id) OVER same AS ofKey, count(*) OVER same AS n FROM ${table}
      WINDOW same AS (PARTITION BY ${key})) WHERE n > 1 ORDER BY id DESC`,
  );
  const kept = new Set<number>();
  for (const { id, ofKey } of duplicates) {
    const isSound = table !== "rows" || decodeRow(await writer.one("SELECT * FROM rows WHERE id = ?1", id)).body;
    if (isSound && !kept.has(ofKey)) kept.add(ofKey);
    else await writer.run(`DELETE FROM ${table} WHERE id = ?1`, id);
  }
}
