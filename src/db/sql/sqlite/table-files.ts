import { mkdir, readdir, readFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { sizesOf } from "../../../kernel/memory-sizes.ts";
import { isFileInUse, removeFile } from "../../../platform.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { Semaphore } from "../../../storage/mutex.ts";
import type { Connection } from "../../../storage/sqlite/connection.ts";
import type { Copied, KeptTable, Notes, StoredVectors, TableFile, TableFiles, Watermark } from "../backend.ts";
import type { TableRow } from "../rows.ts";
import { boundFrom, boundText, watermarkFrom, watermarkText } from "../watermarks.ts";
import { Copier } from "./copier.ts";
import { dataFileOf, fileOf, folderOf } from "./paths.ts";
import { schemaOf } from "./schema.ts";
import { SqliteRows } from "./table-rows.ts";
import { TableWriter, type WriterOptions } from "./table-writer.ts";

// The life cycle of the files of materialized tables.

/** The version of the file format. If it changes, all tables are built again. Version 2 had no bound. */
const FORMAT = 3;
/** Notes are the rows of `_facts` whose names begin with this prefix. */
const NOTE = "note ";
const REOPENINGS_AT_ONCE = 4;

export interface TablesOptions {
  readonly eraseEveryMs?: number;
  /** The most processes that fill tables at once. */
  readonly copiersMax?: number;
}

/** Stores tables in SQLite files of their own, beside the data. Tables can be rebuilt at any time, so writes are not synced to disk.
 *  After a crash of the machine, the files may be half-written and are discarded. */
export class SqliteTables implements TableFiles {
  readonly copiesFrom = 5_000;
  readonly #dataDir: string;
  readonly #log: Env["log"];
  readonly #eraseEveryMs: number | undefined;
  readonly #copiersMax: number;
  readonly #reopenings = new Semaphore(REOPENINGS_AT_ONCE);

  constructor(
    dataDir: string,
    log: Env["log"],
    { eraseEveryMs, copiersMax = sizesOf().sqlCopiers }: TablesOptions = {},
  ) {
    this.#copiersMax = copiersMax;
    this.#eraseEveryMs = eraseEveryMs;
    this.#dataDir = dataDir;
    this.#log = log;
  }

  async open(table: KeptTable): Promise<TableFile> {
    const path = fileOf(this.#dataDir, table);
    await mkdir(folderOf(this.#dataDir), { recursive: true, mode: 0o700 });
    const bootId = await readBootId();
    // The data file has no records of a bucket in a home, or only stale ones that a move has left behind.
    const beginCopy = (): Copier | null =>
      table.firstShard === undefined
        ? Copier.begin({ data: dataFileOf(this.#dataDir), file: path, table }, this.#log, this.#copiersMax)
        : null;
    const onFailure = (error: unknown): void => this.#log.error("queries.not-erased", { path, error });
    const eraseOptions = { table, path, onFailure, everyMs: this.#eraseEveryMs, reopenings: this.#reopenings };
    const existing = await SqliteTable.open(eraseOptions, bootId, beginCopy).catch(() => null);
    if (existing) return existing;
    await this.remove(table);
    return (await SqliteTable.open(eraseOptions, bootId, beginCopy)) ?? this.open(table);
  }

  async remove(table: KeptTable): Promise<void> {
    const path = fileOf(this.#dataDir, table);
    try {
      for (const end of ["", "-wal", "-shm"]) await removeFile(path + end);
    } catch (error) {
      // A long statement still reads the file. The next start removes it.
      if (!isFileInUse(error)) throw error;
      this.#log.error("queries.not-erased", { path, error });
    }
  }

  async keepOnly(tables: readonly KeptTable[]): Promise<void> {
    const kept = tables.map((table) => basename(fileOf(this.#dataDir, table)));
    const folder = folderOf(this.#dataDir);
    const names = await readdir(folder).catch(() => []);
    for (const name of names) if (!kept.some((file) => name.startsWith(file))) await removeFile(join(folder, name));
  }
}

/** The machine's boot id, if it has one; else "". */
async function readBootId(): Promise<string> {
  return readFile("/proc/sys/kernel/random/boot_id", "utf8").catch(() => "");
}

type EraseOptions = Omit<WriterOptions, "isCopying">;

class SqliteTable implements TableFile {
  readonly watermark: Watermark | null;
  readonly bound: StoredVectors;
  readonly notes: ReadonlyMap<string, string>;
  readonly #writer: TableWriter;
  readonly #beginCopy: () => Copier | null;
  #copier: Copier | null = null;

  private constructor(
    rows: SqliteRows,
    metadata: ReadonlyMap<string, string>,
    beginCopy: () => Copier | null,
    eraseOptions: EraseOptions,
  ) {
    this.#writer = new TableWriter({ ...eraseOptions, isCopying: () => this.#copier !== null }, rows);
    this.watermark = watermarkFrom(metadata.get("mark"));
    this.bound = boundFrom(metadata.get("bound"));
    const notes = [...metadata].filter(([name]) => name.startsWith(NOTE));
    this.notes = new Map(notes.map(([name, text]) => [name.slice(NOTE.length), text]));
    this.#beginCopy = beginCopy;
  }

  /** Opens a table's file; null if its content can't be trusted.
   *  @param bootId the machine's boot id */
  static async open(
    eraseOptions: EraseOptions,
    bootId: string,
    beginCopy: () => Copier | null,
  ): Promise<SqliteTable | null> {
    const { table, path } = eraseOptions;
    const connection = await SqliteRows.connect(path);
    try {
      const isNew = (await connection.all("SELECT 1 FROM sqlite_schema LIMIT 1")).length === 0;
      if (isNew) await connection.exec(schemaOf(table));
      const metadata = new Map(
        (await connection.all<{ name: string; value: string }>("SELECT name, value FROM _facts")).map(
          ({ name, value }) => [name, value],
        ),
      );
      const isIntact = metadata.get("open") === "" || (bootId !== "" && metadata.get("open") === bootId);
      if (!isNew && (!isIntact || metadata.get("format") !== String(FORMAT))) {
        await connection.close();
        return null;
      }
      await setMetadata(connection, "format", String(FORMAT));
      await setMetadata(connection, "open", bootId === "" ? "yes" : bootId);
      // Files of earlier releases have no pointer maps yet.
      const { auto_vacuum: mode } = await connection.one<{ auto_vacuum: number }>("PRAGMA auto_vacuum");
      if (mode === 0) await connection.exec("PRAGMA auto_vacuum = INCREMENTAL; VACUUM");
      return new SqliteTable(new SqliteRows(connection, table), metadata, beginCopy, eraseOptions);
    } catch (error) {
      await connection.close();
      throw error;
    }
  }

  copy(after: string | null): Promise<Copied | null> {
    return this.#writer.change(() => this.#copy(after));
  }

  async #copy(after: string | null): Promise<Copied | null> {
    if (after === null) this.endCopy(); // an earlier copy may have failed
    this.#copier ??= this.#beginCopy();
    const copied = (await this.#copier?.copy(after)) ?? null;
    if (copied?.next === null) this.endCopy();
    return copied;
  }

  endCopy(): void {
    this.#copier?.end();
    this.#copier = null;
  }

  fill(after: string | null, upTo: string | null, rows: readonly TableRow[]): Promise<void> {
    return this.#writer.change((file) => file.fill(after, upTo, rows));
  }

  async write(
    rows: readonly TableRow[],
    gone: readonly string[],
    watermark: Watermark | null,
    bound?: StoredVectors,
  ): Promise<void> {
    const changes = rows.length + gone.length + Number(watermark !== null) + Number(bound !== undefined);
    if (changes === 0) return;
    const job = async (file: SqliteRows): Promise<void> => {
      await file.put(rows);
      await file.delete(gone);
      if (watermark) await setMetadata(file.connection, "mark", watermarkText(watermark));
      if (bound) await setMetadata(file.connection, "bound", boundText(bound));
    };
    await this.#transaction(job, { erases: rows.length + gone.length > 0, isSingleStatement: changes === 1 });
  }

  writeNoted(rows: readonly TableRow[], gone: readonly string[], notes: Notes): Promise<void> {
    const removed = [...notes].flatMap(([name, text]) => (text === null ? [NOTE + name] : []));
    const job = async (file: SqliteRows): Promise<void> => {
      await file.put(rows);
      await file.delete(gone);
      const { connection } = file;
      if (removed.length > 0)
        await connection.run(
          "DELETE FROM _facts WHERE name IN (SELECT value FROM json_each(?))",
          JSON.stringify(removed),
        );
      for (const [name, text] of notes) if (text !== null) await setMetadata(connection, NOTE + name, text);
    };
    // Notes that are removed may list keys.
    return this.#transaction(job, { erases: rows.length + gone.length + removed.length > 0 });
  }

  keys(after: string | null, limit: number): Promise<readonly string[]> {
    return this.#writer.use((file) => file.keys(after, limit));
  }

  index(): Promise<void> {
    return this.#transaction((file) => file.index(), { erases: true });
  }

  #transaction(
    job: (file: SqliteRows) => Promise<void>,
    { erases, isSingleStatement = false }: { readonly erases: boolean; readonly isSingleStatement?: boolean },
  ): Promise<void> {
    const inTransaction = (file: SqliteRows): Promise<void> => file.transaction(() => job(file), isSingleStatement);
    return erases ? this.#writer.change(inTransaction) : this.#writer.use(inTransaction);
  }

  close(): Promise<void> {
    this.endCopy();
    // If this write fails, the table is built again after the machine's next start.
    return this.#writer.close(({ connection }) => setMetadata(connection, "open", ""));
  }
}

async function setMetadata(connection: Connection, name: string, value: string): Promise<void> {
  await connection.run("INSERT OR REPLACE INTO _facts VALUES (?, ?)", name, value);
}
