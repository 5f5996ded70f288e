import type { AgreedTable } from "../../../core/metadata/tables.ts";
import { Connection, sqliteCode } from "../../../storage/sqlite/connection.ts";
import { TableDamaged } from "../backend.ts";
import type { TableRow } from "../rows.ts";
import type { BoundValue } from "../statement.ts";
import { columnsOf, indexesOf, nameOf } from "./schema.ts";

// The SQL that writes the rows of one materialized table.

/** Rows per statement. Each statement is a round trip to another thread, and SQLite takes at most 32,766 parameters. */
const BATCH_SIZES = [512, 64, 8, 1] as const;

/** The rows in a table's file. */
export class SqliteRows {
  readonly connection: Connection;
  readonly #table: AgreedTable;
  readonly #name: string;
  readonly #columns: number;

  constructor(connection: Connection, table: AgreedTable) {
    this.connection = connection;
    this.#table = table;
    this.#name = nameOf(table);
    this.#columns = columnsOf(table).length;
  }

  static async connect(path: string, mode: "create" | "write" = "create"): Promise<Connection> {
    const connection = await Connection.open(path, mode);
    try {
      // `SecureDelete` needs the pointer maps of auto_vacuum.
      const isNew = (await connection.all("SELECT 1 FROM sqlite_schema LIMIT 1")).length === 0;
      if (isNew) await connection.exec("PRAGMA auto_vacuum = INCREMENTAL");
      await connection.exec("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; PRAGMA secure_delete = ON");
      return connection;
    } catch (error) {
      await connection.close();
      throw error;
    }
  }

  /** Implements `TableFile.fill`. It creates the indexes at the end, because updating them row by row takes three times as long. */
  async fill(after: string | null, upTo: string | null, rows: readonly TableRow[]): Promise<void> {
    const bounds = [...(after === null ? [] : [after]), ...(upTo === null ? [] : [upTo])];
    const where = [after === null ? "1" : "key > ?", upTo === null ? "1" : "key <= ?"].join(" AND ");
    await this.transaction(async () => {
      await this.connection.run(`DELETE FROM ${this.#name} WHERE ${where}`, ...bounds);
      await this.put(rows);
      if (upTo === null) await this.index();
    });
  }

  async index(): Promise<void> {
    for (const index of indexesOf(this.#table)) await this.connection.exec(index);
  }

  async keys(after: string | null, limit: number): Promise<readonly string[]> {
    let page: readonly { readonly key: string }[] = [];
    await this.transaction(async () => {
      const sql = `SELECT key FROM ${this.#name} WHERE key > ? ORDER BY key LIMIT ?`;
      page = await this.connection.all<{ key: string }>(sql, after ?? "", limit); // no key is empty
    }, true);
    return page.map(({ key }) => key);
  }

  async put(rows: readonly TableRow[]): Promise<void> {
    const row = `(${Array(this.#columns).fill("?").join()})`;
    for (const batch of inParts(rows))
      await this.connection.run(
        `INSERT OR REPLACE INTO ${this.#name} VALUES ${Array(batch.length).fill(row).join()}`,
        ...batch.flatMap(cellsOf),
      );
  }

  async delete(keys: readonly string[]): Promise<void> {
    for (const batch of inParts(keys))
      await this.connection.run(
        `DELETE FROM ${this.#name} WHERE key IN (${Array(batch.length).fill("?").join()})`,
        ...batch,
      );
  }

  /** Runs `job` in one transaction.
   *  @param isSingleStatement a single statement is a transaction by itself, which saves two round trips to another thread */
  async transaction(job: () => Promise<void>, isSingleStatement = false): Promise<void> {
    try {
      if (!isSingleStatement) await this.connection.exec("BEGIN IMMEDIATE");
      await job();
      if (!isSingleStatement) await this.connection.exec("COMMIT");
    } catch (error) {
      if (!isSingleStatement) await this.connection.exec("ROLLBACK").catch(() => {}); // some errors have rolled the transaction back already
      const code = sqliteCode(error) ?? "";
      throw /CORRUPT|NOTADB|READONLY_DBMOVED|IOERR/.test(code) ? new TableDamaged(String(error)) : error;
    }
  }
}

/** Splits a list into parts of a few fixed sizes, because each size is a statement of its own. */
function* inParts<T>(all: readonly T[]): Generator<readonly T[], void> {
  for (let i = 0; i < all.length;) {
    const size = BATCH_SIZES.find((candidate) => candidate <= all.length - i) ?? 1;
    yield all.slice(i, i + size);
    i += size;
  }
}

/** The values to bind. A bigint is bound as its digits, and the column's type turns them into an integer. */
function cellsOf({ key, values, conflict, expiresMs }: TableRow): BoundValue[] {
  const bound = values.map((value) => (typeof value === "bigint" ? String(value) : value));
  return [key, ...bound, Number(conflict), expiresMs];
}
