import { dirname } from "node:path";
import type { Saved } from "../../core/raft/core.ts";
import type { Snapshot } from "../../core/raft/log.ts";
import { assert, InputError, present } from "../../kernel/assert.ts";
import { removePath, renamePath, syncDirectory } from "../../platform.ts";
import { closeAll } from "../close-all.ts";
import {
  afterCompact,
  afterGivingUp,
  afterSave,
  encodeEntryRecord,
  encodeSnapshotRecord,
  encodeStateRecord,
  firstState,
  type RaftState,
  readRecords,
} from "../raft-records.ts";
import { cannotCreate, type RaftIdentity, type RaftLoad, type RaftSave, type RaftStore } from "../raft-store.ts";
import { DiskFullError } from "../store.ts";
import { type StoreFailedError, unknownState, unreadable } from "../store-errors.ts";
import { checkpoint, PAGE_BYTES } from "./checkpoints.ts";
import { Connection, isFull, sqliteCode } from "./connection.ts";
import { prepareDataDir, raftFilesIn, sizeOf } from "./files.ts";
import { RaftWriteCounter } from "./write-counter.ts";

// Raft's stable storage in a SQLite file of its own, apart from the data.

/** Run once for each connection, after the tables are there. */
export const PREPARE_SAVES = `
  PRAGMA temp_store = MEMORY;
  CREATE TEMP VIEW saves (state, snapshot, first, places, sealed) AS SELECT NULL, NULL, NULL, NULL, NULL;
  CREATE TEMP TRIGGER save INSTEAD OF INSERT ON saves BEGIN
    DELETE FROM entries WHERE id >= iif(new.snapshot IS NULL, new.first, 0);
    INSERT OR REPLACE INTO snapshot SELECT 0, new.snapshot WHERE new.snapshot IS NOT NULL;
    INSERT INTO entries SELECT new.first + key, substr(new.sealed, value ->> 0, value ->> 1) FROM json_each(new.places);
    INSERT OR REPLACE INTO state VALUES (0, new.state);
  END`;

const SCHEMA = `
  CREATE TABLE state (id INTEGER PRIMARY KEY, sealed BLOB NOT NULL) STRICT;
  CREATE TABLE snapshot (id INTEGER PRIMARY KEY, sealed BLOB NOT NULL) STRICT;
  CREATE TABLE entries (id INTEGER PRIMARY KEY, sealed BLOB NOT NULL) STRICT;`;
/** Pages of WAL after which a write also checkpoints (1 MiB): a log is small, and a start reads all of the WAL. */
const CHECKPOINT_PAGES = 256;
/** The pages that each write dirties in addition to its payload: the last page of the entries, and the page of the state. */
const PAGES_EACH = 2;
const BUSY_TIMEOUT_MS = 1_000;

const NO_CHANGE: RaftSave = { hardState: null, snapshot: null, entries: [] };

/** SQLite's error codes for a corrupt file. */
const DAMAGE = new Set(["SQLITE_CORRUPT", "SQLITE_NOTADB", "SQLITE_ERROR", "SQLITE_MISMATCH", "SQLITE_CONSTRAINT"]);

/** Resolves to the number of bytes written. */
type Write = (connection: Connection) => Promise<number>;

interface Row {
  readonly id: number;
  readonly sealed: Buffer;
}

/** Opens a member's durable state in a data directory, exclusively for this process. Creates no log before `create`. Rejects with an
 *  InputError if the directory can't be used or another process has it open. */
export async function openSqliteRaft(dataDir: string): Promise<RaftStore> {
  await prepareDataDir(dataDir);
  const files = raftFilesIn(dataDir);
  const counter = await RaftWriteCounter.open(files.counter);
  try {
    const store = new SqliteRaftStore(files.log, counter);
    await store.open();
    return store;
  } catch (error) {
    await closeAll([() => counter.close()], [error]);
    throw error;
  }
}

class SqliteRaftStore implements RaftStore {
  readonly #file: string;
  readonly #counter: RaftWriteCounter;
  /** Null: there is no file. */
  #connection: Connection | null = null;
  #state: RaftState | null = null;
  /** Why the file can't be read as a database. */
  #damage: string | null = null;
  #failure: StoreFailedError | null = null;
  #isBusy = false;
  /** Pages written to the WAL since the last checkpoint. */
  #pages = 0;

  constructor(file: string, counter: RaftWriteCounter) {
    this.#file = file;
    this.#counter = counter;
  }

  async open(): Promise<void> {
    if ((await sizeOf(this.#file)) === null) return;
    await this.#readOrNoteDamage(async () => {
      const connection = await Connection.open(this.#file, "write");
      this.#connection = connection;
      // Exclusive mode allows one process and needs no shared-memory file. Set it before any read: the first read takes the lock.
      await connection.exec(`PRAGMA busy_timeout = ${BUSY_TIMEOUT_MS}; PRAGMA locking_mode = EXCLUSIVE`);
      await connection.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
        PRAGMA wal_autocheckpoint = 0; BEGIN EXCLUSIVE; COMMIT; ${PREPARE_SAVES}`);
    });
    if (this.#damage !== null) await this.#disconnect();
  }

  async load(): Promise<RaftLoad> {
    return this.#runExclusive(async () => {
      if (!this.#connection && this.#damage === null) return this.#loadNothing();
      const loaded = await this.#readOrNoteDamage(() => this.#loadFile());
      return loaded ?? { kind: "damaged", reason: present(this.#damage, "what can't be read is damaged") };
    });
  }

  #loadNothing(): RaftLoad {
    const { generation } = this.#counter;
    return generation === null
      ? { kind: "nothing" }
      : { kind: "damaged", reason: `${this.#file} is gone, and was written ${generation} times` };
  }

  async #loadFile(): Promise<RaftLoad | null> {
    const connection = this.#connection;
    if (!connection) return null;
    const [check] = await connection.all<{ integrity_check: string }>("PRAGMA integrity_check(1)");
    if (check?.integrity_check !== "ok")
      return {
        kind: "damaged",
        reason: `SQLite finds ${this.#file} damaged: ${check?.integrity_check ?? "no answer"}`,
      };
    const rows = (table: string): Promise<Row[]> => connection.all<Row>(`SELECT id, sealed FROM ${table} ORDER BY id`);
    const [state] = await rows("state");
    const [snapshot] = await rows("snapshot");
    const entries = (await rows("entries")).map(({ id, sealed }) => [id, sealed] as const);
    const { load, state: loaded } = readRecords({
      state: state?.sealed ?? null,
      snapshot: snapshot?.sealed ?? null,
      entries,
    });
    if (load.kind !== "whole" || !loaded) return load;
    const { generation } = this.#counter;
    if (generation !== null && generation > loaded.generation)
      return { kind: "damaged", reason: `its last ${generation - loaded.generation} writes are gone` };
    await this.#writeSave({ ...loaded, life: load.life, generation: loaded.generation + 1 }, NO_CHANGE);
    return load;
  }

  async create(identity: RaftIdentity, saved: Saved): Promise<void> {
    const loaded = this.#connection || this.#damage !== null ? await this.load() : this.#loadNothing();
    if (loaded.kind !== "nothing") throw cannotCreate(loaded);
    await this.#runExclusive(() => this.#install(identity, saved));
  }

  async replace(identity: RaftIdentity, saved: Saved): Promise<void> {
    await this.#runExclusive(() => this.#install(identity, saved));
  }

  /** Writes the new log to a draft file and renames it, so a file under the log's name is always complete. */
  async #install(identity: RaftIdentity, saved: Saved): Promise<void> {
    if (this.#failure) throw this.#failure;
    // Start above every generation ever written here. Then the new log doesn't appear to be missing writes, and the old log does,
    // should somebody put it back.
    const state = firstState(identity, saved, Math.max(this.#counter.generation ?? 0, this.#state?.generation ?? 0));
    const { draft } = raftFilesIn(dirname(this.#file));
    try {
      await writeDraft(draft, state, saved);
      await this.#checkpoint();
    } catch (error) {
      // The log is unchanged: the draft isn't in use, and at most the old log's WAL was copied into its file.
      if (isFull(error)) throw new DiskFullError(error);
      throw this.#fail(error);
    }
    try {
      await this.#retireOldLog(state.generation);
      await renamePath(draft, this.#file);
      await syncDirectory(dirname(this.#file));
      this.#counter.write(state.generation);
    } catch (error) {
      throw this.#fail(error);
    }
    this.#state = null;
    this.#damage = null;
    await this.open();
  }

  /** SQLite would apply the old file's WAL to the new file. So the WAL is checkpointed first, which keeps the old log complete
   *  until the new file is renamed into place. */
  async #checkpoint(): Promise<void> {
    try {
      await this.#connection?.all("PRAGMA wal_checkpoint(TRUNCATE)");
    } catch (error) {
      if (!DAMAGE.has(sqliteCode(error) ?? "")) throw error;
    }
  }

  /** Closes the old log and removes an unreadable WAL. Raises the counter first, so that the file alone can't pass as complete. */
  async #retireOldLog(generation: number): Promise<void> {
    await this.#disconnect();
    const wal = `${this.#file}-wal`;
    const walBytes = await sizeOf(wal);
    if (walBytes === null) return;
    if (walBytes > 0) {
      if (!this.#counter.write(generation)) throw new DiskFullError();
      await this.#counter.sync();
    }
    await removePath(wal);
    await syncDirectory(dirname(this.#file));
  }

  async giveUp(reason: string): Promise<void> {
    const state = afterGivingUp(present(this.#state, "it was loaded"), reason);
    await this.#runExclusive(() => this.#writeSave(state, NO_CHANGE));
    this.#state = null;
  }

  async save(change: RaftSave): Promise<void> {
    const state = afterSave(present(this.#state, "it was loaded"), change);
    await this.#runExclusive(() => this.#writeSave(state, change));
  }

  #writeSave(state: RaftState, change: RaftSave): Promise<void> {
    return this.#write(state, (connection) => saveAtOnce(connection, state, change));
  }

  async compact(snapshot: Snapshot): Promise<void> {
    await this.#runExclusive(() =>
      this.#inTransaction(afterCompact(present(this.#state, "it was loaded"), snapshot), async (connection) => {
        await connection.run("DELETE FROM entries WHERE id <= ?1", snapshot.index);
        const checksummed = encodeSnapshotRecord(snapshot);
        await connection.run("INSERT OR REPLACE INTO snapshot VALUES (0, ?1)", checksummed);
        return checksummed.length;
      }),
    );
  }

  #inTransaction(state: RaftState, write: Write): Promise<void> {
    return this.#write(state, async (connection) => {
      await connection.run("BEGIN IMMEDIATE");
      const bytes = await write(connection);
      await connection.run("INSERT OR REPLACE INTO state VALUES (0, ?1)", encodeStateRecord(state));
      await connection.run("COMMIT");
      return bytes;
    });
  }

  /** Runs one durable transaction. After a failure nothing is retried, because the kernel may treat lost pages as clean. */
  async #write(state: RaftState, write: Write): Promise<void> {
    if (this.#failure) throw this.#failure;
    const connection = present(this.#connection, "it was created");
    try {
      const bytes = await write(connection);
      this.#counter.write(state.generation);
      await this.#noteWritten(connection, bytes);
    } catch (error) {
      // The kernel refused the write. Unlike after a failed fsync, the outcome is certain.
      if (sqliteCode(error) === "SQLITE_FULL" && (await this.#rollBack(connection))) throw new DiskFullError(error);
      throw this.#fail(error);
    }
    this.#state = state;
  }

  async #noteWritten(connection: Connection, bytes: number): Promise<void> {
    this.#pages += PAGES_EACH + bytes / PAGE_BYTES;
    if (this.#pages < CHECKPOINT_PAGES) return;
    this.#pages = 0;
    await checkpoint(connection);
  }

  #fail(error: unknown): StoreFailedError {
    this.#failure = unknownState(error);
    return this.#failure;
  }

  /** Returns false if the rollback failed, too. SQLite may have already rolled back by itself. */
  async #rollBack(connection: Connection): Promise<boolean> {
    try {
      await connection.run("ROLLBACK");
      return true;
    } catch (error) {
      return sqliteCode(error) === "SQLITE_ERROR";
    }
  }

  /** Runs a read. If the file is corrupt, records the reason in `#damage` and returns null. */
  async #readOrNoteDamage<T>(read: () => Promise<T>): Promise<T | null> {
    try {
      return await read();
    } catch (error) {
      const code = sqliteCode(error);
      // A load also writes (it increments `life`), so write errors can occur here.
      if (error === this.#failure || error instanceof DiskFullError || code === undefined) throw error;
      if (DAMAGE.has(code)) {
        this.#damage = `SQLite can't read ${this.#file}: ${error instanceof Error ? error.message : code}`;
        return null;
      }
      await this.#disconnect();
      if (code !== "SQLITE_BUSY") throw unreadable(error);
      throw new InputError(
        "data-dir-in-use",
        `${this.#file} is in use by another process: stop that one, or give this one a data directory of its own`,
      );
    }
  }

  async #runExclusive<T>(job: () => Promise<T>): Promise<T> {
    assert(!this.#isBusy, "one call at a time");
    this.#isBusy = true;
    try {
      return await job();
    } finally {
      this.#isBusy = false;
    }
  }

  async #disconnect(): Promise<void> {
    const connection = this.#connection;
    this.#connection = null;
    await connection?.close();
  }

  close(): Promise<void> {
    return closeAll([() => this.#disconnect(), () => this.#counter.close()]);
  }
}

/** Durably writes a complete log under a temporary name. */
async function writeDraft(draft: string, state: RaftState, saved: Saved): Promise<void> {
  for (const leftover of [draft, `${draft}-journal`]) await removePath(leftover);
  const connection = await Connection.open(draft, "create");
  try {
    await connection.exec(`PRAGMA synchronous = FULL; ${SCHEMA} ${PREPARE_SAVES}`);
    await saveAtOnce(connection, state, saved);
  } finally {
    await connection.close();
  }
}

// A save is one statement, and so one transaction. Each statement makes a round trip to a thread, which on a busy machine takes longer
// than the write itself. With a statement per entry, a save of 45 entries took 50 statements.

/** Writes a save atomically, in one transaction. When this resolves, the whole save is durable.
 *  @returns how many bytes the snapshot and the entries took */
export async function saveAtOnce(connection: Connection, state: RaftState, change: RaftSave): Promise<number> {
  const checksummed = change.entries.map(encodeEntryRecord);
  const entries = Buffer.concat(checksummed);
  const snapshot = change.snapshot && encodeSnapshotRecord(change.snapshot);
  let start = 1;
  const places = checksummed.map(({ length }) => {
    start += length;
    return [start - length, length];
  });
  await connection.run(
    "INSERT INTO saves VALUES (?1, ?2, ?3, ?4, ?5)",
    encodeStateRecord(state),
    snapshot,
    change.entries[0]?.index ?? null,
    JSON.stringify(places),
    entries,
  );
  return entries.length + (snapshot?.length ?? 0);
}
