import { InputError } from "../../kernel/assert.ts";
import { type Connection, sqliteCode } from "./connection.ts";
import { moveOldLog } from "./log-migration.ts";

// The schema of the store and its migrations, so that files of earlier versions open.

/** "Star" in ASCII. Distinguishes Starling's files from other SQLite databases. */
const APPLICATION_ID = 0x53746172;

// Keys, and other columns that may hold any text, are UTF-8 blobs: SQLite sometimes truncates text at NUL, and blobs compare by
// bytes. Rows have an id of their own, so that a new one appends its body and only two small index entries land on random
// pages; clustering by key or by slot dirties a page of bodies for each row (measured: 9 k instead of 18 k rows/s).
const MIGRATIONS: readonly string[] = [
  `
  CREATE TABLE rows (id INTEGER PRIMARY KEY, bucket TEXT NOT NULL, key BLOB NOT NULL, slot INTEGER NOT NULL,
    conflict INTEGER NOT NULL, sealed BLOB NOT NULL) STRICT;
  CREATE UNIQUE INDEX rows_by_key ON rows (bucket, key);
  CREATE INDEX rows_by_slot ON rows (slot);
  CREATE INDEX rows_in_conflict ON rows (bucket, key) WHERE conflict = 1;

  CREATE TABLE actors (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE) STRICT;
  CREATE TABLE log (pos INTEGER PRIMARY KEY, partition INTEGER NOT NULL, actor INTEGER NOT NULL, first INTEGER NOT NULL,
    last INTEGER NOT NULL, awaits INTEGER NOT NULL, sealed BLOB NOT NULL) STRICT;
  CREATE UNIQUE INDEX log_by_actor ON log (partition, actor, first);
  CREATE INDEX log_awaiting ON log (pos) WHERE awaits = 1;
  CREATE TABLE vectors (partition INTEGER, actor INTEGER, seq INTEGER NOT NULL, sealed BLOB NOT NULL,
    PRIMARY KEY (partition, actor)) STRICT, WITHOUT ROWID;
  CREATE TABLE floors (partition INTEGER, actor INTEGER, seq INTEGER NOT NULL, sealed BLOB NOT NULL,
    PRIMARY KEY (partition, actor)) STRICT, WITHOUT ROWID;

  CREATE TABLE acks (peer TEXT, partition INTEGER, sealed BLOB NOT NULL,
    PRIMARY KEY (peer, partition)) STRICT, WITHOUT ROWID;
  CREATE TABLE sums (partition INTEGER PRIMARY KEY, pos INTEGER NOT NULL, sealed BLOB NOT NULL) STRICT;
  CREATE TABLE damaged (partition INTEGER, leaf INTEGER, sealed BLOB NOT NULL,
    PRIMARY KEY (partition, leaf)) STRICT, WITHOUT ROWID;

  CREATE TABLE deletions (id INTEGER PRIMARY KEY, bucket TEXT NOT NULL, key BLOB NOT NULL, at REAL NOT NULL,
    sealed BLOB NOT NULL) STRICT;
  CREATE UNIQUE INDEX deletions_by_key ON deletions (bucket, key);
  CREATE INDEX deletions_by_age ON deletions (at);
  CREATE TABLE journal (seq INTEGER PRIMARY KEY, bucket TEXT NOT NULL, key BLOB NOT NULL, at REAL NOT NULL,
    sealed BLOB NOT NULL) STRICT;
  CREATE INDEX journal_by_key ON journal (bucket, key, seq);
  CREATE INDEX journal_by_age ON journal (at);

  CREATE TABLE settings (name BLOB PRIMARY KEY, sealed BLOB NOT NULL) STRICT, WITHOUT ROWID;
  CREATE TABLE counters (name TEXT PRIMARY KEY, value INTEGER NOT NULL, sealed BLOB NOT NULL) STRICT, WITHOUT ROWID;
  `,
  // Stores the log as groups of records instead of single records, and the latest commits in `recent` (log.ts,
  // write-behind/recent-migration.ts).
  `
  ALTER TABLE log RENAME TO old_log;
  DROP INDEX log_by_actor;
  DROP INDEX log_awaiting;
  CREATE TABLE recent (id INTEGER PRIMARY KEY, sealed BLOB NOT NULL) STRICT;
  CREATE TABLE log (id INTEGER PRIMARY KEY, partition INTEGER NOT NULL, actor INTEGER NOT NULL, first INTEGER NOT NULL,
    last INTEGER NOT NULL, low INTEGER NOT NULL, high INTEGER NOT NULL, block INTEGER NOT NULL, records INTEGER NOT NULL,
    bytes INTEGER NOT NULL, awaits INTEGER NOT NULL, sealed BLOB NOT NULL) STRICT;
  CREATE UNIQUE INDEX log_by_actor ON log (partition, actor, first);
  CREATE INDEX log_by_block ON log (block, high);
  CREATE INDEX log_awaiting ON log (id) WHERE awaits = 1;
  `,
];

/** The version of a file that contains all commits and needs no commit log, as after a clean stop. */
const STANDALONE_VERSION = MIGRATIONS.length;
/** The version of a file whose newest commits may be in the commit log. The tables are the same. Releases that can't read all of the log
 *  would miss acknowledged writes, so they must refuse the file. Version 3 is the same, with segments that end in `.log`. */
const LOG_VERSION = 4;
/** The two versions of a file with the table `packed_vectors`: without and with a commit log. */
const PACKED_VERSION = 5;
export const SCHEMA_VERSION = 6;

export function versionOf({ needsLog, isPacked }: { readonly needsLog: boolean; readonly isPacked: boolean }): number {
  if (isPacked) return needsLog ? SCHEMA_VERSION : PACKED_VERSION;
  return needsLog ? LOG_VERSION : STANDALONE_VERSION;
}

export function needsCommitLog(version: number): boolean {
  return version > STANDALONE_VERSION && version !== PACKED_VERSION;
}

export function hasPackedVectors(version: number): boolean {
  return version >= PACKED_VERSION;
}

/** Creates or checks the file behind a writer's connection, and brings it to this version's schema. Rejects with an InputError if it
 *  belongs to another program, is no database, or comes from a newer version. */
export async function prepareSchema(writer: Connection, file: string): Promise<void> {
  const { version, application, tables } = await readHeader(writer, file);
  if (tables > 0 && application !== APPLICATION_ID)
    throw new InputError(
      "not-a-starling-store",
      `${file} is another program's database: choose another data directory`,
    );
  if (version > SCHEMA_VERSION)
    throw new InputError(
      "data-too-new",
      `${file} has schema version ${version}, this version of Starling knows up to ${SCHEMA_VERSION}: run the version that wrote it, or a later one`,
    );
  // Before anything else is written: only an empty file can be given auto_vacuum.
  if (tables === 0) await writer.exec("PRAGMA auto_vacuum = INCREMENTAL");
  await writer.exec("PRAGMA journal_mode = WAL");
  for (let next = version; next < STANDALONE_VERSION; next++) {
    await writer.exec(`BEGIN IMMEDIATE; ${MIGRATIONS[next]}`);
    if (next === 1) await moveOldLog(writer);
    await writer.exec(
      `DROP TABLE IF EXISTS old_log; PRAGMA user_version = ${next + 1}; PRAGMA application_id = ${APPLICATION_ID}; COMMIT`,
    );
  }
}

async function readHeader(writer: Connection, file: string) {
  try {
    const version = await writer.one<{ user_version: number }>("PRAGMA user_version");
    const application = await writer.one<{ application_id: number }>("PRAGMA application_id");
    const { tables } = await writer.one<{ tables: number }>("SELECT count(*) AS tables FROM sqlite_schema");
    return { version: version.user_version, application: application.application_id, tables };
  } catch (error) {
    if (sqliteCode(error) !== "SQLITE_NOTADB") throw error;
    throw new InputError(
      "not-a-starling-store",
      `${file} is not a database, or its first page is damaged on disk: for a new node, choose another data directory`,
    );
  }
}
