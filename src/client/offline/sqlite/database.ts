// The file: its tables, its lock and its transactions.

import { StarlingError } from "../../errors.ts";
import { makeTurns } from "../turns.ts";
import type { SqliteDriver, SqlValue } from "./drivers.ts";

// "Star" in ASCII.
const APPLICATION_ID = 0x53746172;
const FORMAT = 1;
// Two processes that start together each hold a lock for a moment. Without a wait, both could be refused.
const BUSY_MS = 250;

const TABLES = [
  "copies (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL UNIQUE, last_number INTEGER NOT NULL DEFAULT 0)",
  "blocks (copy INTEGER NOT NULL, n INTEGER NOT NULL, value TEXT NOT NULL, PRIMARY KEY (copy, n))",
  "edits (copy INTEGER NOT NULL, n INTEGER NOT NULL, value TEXT NOT NULL, PRIMARY KEY (copy, n))",
  "attachments (copy INTEGER NOT NULL, n INTEGER NOT NULL, upload TEXT NOT NULL, PRIMARY KEY (copy, n, upload))",
  "pieces (copy INTEGER NOT NULL, upload TEXT NOT NULL, n INTEGER NOT NULL, bytes BLOB NOT NULL, PRIMARY KEY (copy, upload, n))",
];

// A write-ahead log, or a persistent journal, would keep records that the user may no longer read.
const JOURNAL = "journal_mode = TRUNCATE";

const SETTINGS = [
  JOURNAL,
  "secure_delete = ON",
  "synchronous = FULL",
  // Without this, a sync on iOS and macOS reaches only the disk's cache.
  "fullfsync = ON",
];

export type Sql = <Row = never>(text: string, ...params: SqlValue[]) => Promise<readonly Row[]>;

/** The connection, which all local stores of the file share. */
export interface Database {
  /** Runs one statement, outside any transaction. */
  readonly sql: Sql;
  transaction<T>(work: (sql: Sql) => Promise<T>): Promise<T>;
  close(): Promise<void>;
}

/** Locks the file exclusively. The operating system releases the lock when the process exits, even after a crash. */
export async function openDatabase(driver: SqliteDriver): Promise<Database> {
  const inTurn = makeTurns();
  const sql: Sql = async (text, ...params) => {
    try {
      return (await driver.query(text, params)) as never[];
    } catch (error) {
      throw named(error);
    }
  };
  const transaction: Database["transaction"] = async (work) => {
    await sql("BEGIN EXCLUSIVE");
    try {
      const result = await work(sql);
      await sql("COMMIT");
      return result;
    } catch (error) {
      // After some errors, such as a full disk, SQLite has rolled back by itself.
      await sql("ROLLBACK").catch(() => {});
      throw error;
    }
  };
  await sql(`PRAGMA busy_timeout = ${BUSY_MS}`);
  // Drivers open a temporary database if they get no path, as from a variable that is not set.
  if (!(await sql<{ file: string }>("SELECT file FROM pragma_database_list WHERE name = 'main'"))[0]?.file)
    throw new StarlingError(
      "bad-storage",
      "this database has no file, so edits would end with the program: open it with a path",
      0,
    );
  // expo-sqlite returns one connection for all opens of a name, and a lock doesn't exclude that. A temporary table detects it.
  await sql("CREATE TEMP TABLE starling_in_use (n)");
  try {
    // The file shrinks when an attachment has been sent. This can only be chosen before the first table.
    if (await isNew(sql)) await sql("PRAGMA auto_vacuum = FULL");
    for (const setting of SETTINGS) await sql(`PRAGMA ${setting}`);
    await transaction(async () => {
      if (await isNew(sql)) await create(sql);
      await sql("PRAGMA locking_mode = EXCLUSIVE");
    });
  } catch (error) {
    await sql("DROP TABLE temp.starling_in_use").catch(() => {});
    throw error;
  }
  return {
    sql: (text, ...params) => inTurn(() => sql(text, ...params)),
    transaction: (work) => inTurn(() => reopenJournal(sql).then(() => transaction(work))),
    close: () => inTurn(async () => void (await driver.close())),
  };
}

/** SQLite notices that its file was deleted or replaced only when it opens the journal, which stays open under an exclusive lock. */
async function reopenJournal(sql: Sql): Promise<void> {
  await sql("PRAGMA journal_mode = MEMORY");
  await sql(`PRAGMA ${JOURNAL}`);
}

/** Throws unless the file is empty, or has local stores that this version can read. */
async function isNew(sql: Sql): Promise<boolean> {
  const [{ id, format, tables }] = (await sql(
    `SELECT application_id AS id, user_version AS format, (SELECT count(*) FROM main.sqlite_master) AS tables
     FROM pragma_application_id, pragma_user_version`,
  )) as unknown as [Record<"id" | "format" | "tables", number>];
  if (Number(tables) === 0) return true;
  if (Number(id) !== APPLICATION_ID)
    throw new StarlingError("bad-storage", "this database has other tables: copies need a file of their own", 0);
  if (Number(format) !== FORMAT)
    throw new StarlingError("bad-storage", `a newer version of the library wrote this file, in format ${format}`, 0);
  return false;
}

async function create(sql: Sql): Promise<void> {
  for (const table of TABLES) await sql(`CREATE TABLE ${table}`);
  await sql("CREATE INDEX attachments_by_upload ON attachments (copy, upload)");
  await sql(`PRAGMA application_id = ${APPLICATION_ID}`);
  await sql(`PRAGMA user_version = ${FORMAT}`);
}

/** Drivers have different codes for an error, but all pass on SQLite's message. */
function named(cause: unknown): unknown {
  const said = String((cause as Error | undefined)?.message ?? cause);
  const because = (error: Error): Error => Object.assign(error, { cause });
  if (/database is locked|starling_in_use already exists/.test(said))
    return because(
      new StarlingError("in-use", "another process, or another call of openSqlite, has this file open", 0),
    );
  if (/not a database|malformed/.test(said))
    return because(new StarlingError("bad-storage", `SQLite can't read this file: ${said}`, 0));
  if (/readonly database/.test(said))
    return because(
      new StarlingError("bad-storage", "the file of this database was deleted or moved, or is read-only", 0),
    );
  // Applications recognize a full disk by the name that browsers give it.
  if (/disk is full/.test(said)) return Object.assign(because(new Error(said)), { name: "QuotaExceededError" });
  return cause;
}
