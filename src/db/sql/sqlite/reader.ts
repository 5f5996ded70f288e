import { toHex, utf8 } from "../../../kernel/bytes.ts";
import type { RuleRange } from "../../../kernel/key-ranges.ts";
import { sizesOf } from "../../../kernel/memory-sizes.ts";
import { type QueryFile, queryEngine } from "../../../storage/sqlite/engines.ts";
import type { ResultColumn, SqlValue } from "../api.ts";
import type { BoundValue } from "../statement.ts";
import { typeFrom } from "./schema.ts";

// The sandbox in which clients' statements run.

/** A statement whose columns are known. */
export interface Prepared {
  readonly columns: readonly ResultColumn[];
  /** Columns that may hold integers. Their exact digits follow after all values of a row. */
  readonly integers: readonly number[];
  readonly wrappedSql: string;
}

/** Where a reader finds a table. */
export interface TableSource {
  readonly table: string;
  readonly path: string;
  /** SQL that creates an empty table of the same form, if statements may see only some rows. Null if they see the file itself. */
  readonly copy: string | null;
}

/** Beyond this the sqlite3 library rounds integers. */
const SAFE = Number.MAX_SAFE_INTEGER;

export const RESULT_ROWS_MAX = 50_000;
export const RESULT_BYTES_MAX: number = 8 * 2 ** 20;
/** The longest value or row. SQLite has this limit for each connection. */
export const VALUE_BYTES: number = 2 ** 20;
const PREPARED_MAX = 32;

export const PLAN_COLUMNS: readonly ResultColumn[] = [
  { name: "id", type: "integer" },
  { name: "parent", type: "integer" },
  { name: "detail", type: "text" },
];

/** A connection that can only read the given tables. Each table has a file of its own. */
export class Reader {
  readonly #file: QueryFile;
  readonly #prepared = new Map<string, Prepared>();
  readonly #copied: readonly TableSource[];
  /** True while a file with other callers' rows is attached, or a copy has rows. */
  #hasCallerData = false;
  /** True while the connection may write, or has the view of `#describeColumns`. An interrupt can hit the statements that undo this. */
  #isWritable = false;

  private constructor(file: QueryFile, copied: readonly TableSource[]) {
    this.#file = file;
    this.#copied = copied;
  }

  /** How many readers may be open at once. */
  static async openMax(withFold = false): Promise<number> {
    return (await queryEngine(withFold)).queryFilesMax;
  }

  /** @param heapBytes the memory for all statements of this process together. A statement that needs more fails, and
   *  the process survives.
   *  @param withFold true if statements may call `fold` */
  static async open(
    sources: readonly TableSource[],
    heapBytes: number = sizesOf().sqlBytes,
    withFold = false,
  ): Promise<Reader> {
    const engine = await queryEngine(withFold);
    const file = await engine.openForQueries({ heapBytes, valueBytes: VALUE_BYTES });
    try {
      await file.exec("PRAGMA temp_store = MEMORY; PRAGMA busy_timeout = 1000");
      const copied = sources.filter(({ copy }) => copy !== null);
      // This makes an emptied copy release its memory.
      if (copied.length > 0) await file.exec("PRAGMA auto_vacuum = FULL");
      for (const { table, path, copy } of sources) await (copy === null ? attach(file, table, path) : file.exec(copy));
      await file.confine(copied.length > 0 ? sources.length - copied.length + 1 : 0);
      await file.exec("PRAGMA query_only = ON");
      return new Reader(file, copied);
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  /** False if ending a statement also closed the connection, or if an earlier caller's rows or state may remain. */
  get isUsable(): boolean {
    return this.#file.isUsable && !this.#hasCallerData && !this.#isWritable;
  }

  /** Fills the copies with one caller's rows. Call `empty` afterwards. If this fails, the reader is no longer usable. */
  async fill(ranges: ReadonlyMap<string, readonly RuleRange[]>): Promise<void> {
    for (const { table, path } of this.#copied) {
      this.#hasCallerData = true;
      const copy = copyOf(table, ranges.get(table) ?? []);
      await attach(this.#file, SOURCE, path, `${writing(copy)}; DETACH "${SOURCE}"`);
    }
  }

  /** Never rejects. */
  async empty(): Promise<void> {
    if (!this.#hasCallerData) return;
    const deletes = this.#copied.map(({ table }) => `DELETE FROM main."${table}"`);
    this.#hasCallerData = await this.#file.exec(writing(deletes.join(";"))).then(
      () => false,
      () => true,
    );
  }

  /** @param bare the statement without parameters. Creating a view from it reveals its columns, and only a SELECT can be a view */
  async prepare(sql: string, bare: string, rowsMax: number): Promise<Prepared> {
    const known = this.#prepared.get(sql);
    if (known) return known;
    const columns = await this.#describeColumns(bare);
    // Renames the columns, because two columns with the same name would collapse into one in a row.
    const names = columns.map((_, i) => `c${i}`);
    const integers = [...columns.keys()].filter((i) => [null, "integer"].includes(columns[i]?.type ?? null));
    const digits = integers.map((i) => `, ${digitsOf(`c${i}`)} AS d${i}`).join("");
    // With a limit in both places SQLite computes each value only once, so `random()` gives the same value as number and as
    // digits.
    const wrappedSql = `WITH _query(${names.join()}) AS (SELECT * FROM (${sql}\n) LIMIT ${rowsMax})
      SELECT *${digits} FROM _query LIMIT ${rowsMax}`;
    const [oldest] = this.#prepared.keys();
    if (oldest !== undefined && this.#prepared.size >= PREPARED_MAX) this.#prepared.delete(oldest);
    const prepared = { columns, integers, wrappedSql };
    this.#prepared.set(sql, prepared);
    return prepared;
  }

  /** Null if the rows take more than `bytesMax`. */
  async read(prepared: Prepared, params: readonly BoundValue[], bytesMax: number): Promise<SqlValue[][] | null> {
    const { wrappedSql, columns } = prepared;
    const rows = await this.#file.read(wrappedSql, params, columns.length, bytesMax);
    return rows?.map((row) => valuesOf(row as SqlValue[], prepared)) ?? null;
  }

  /** The steps of a statement's plan, as rows of PLAN_COLUMNS. Call `prepare` first, which proves that the statement is a query. */
  async plan(sql: string, params: readonly BoundValue[]): Promise<SqlValue[][]> {
    type Step = { readonly id: number; readonly parent: number; readonly detail: string };
    const steps = await this.#file.all<Step>(`EXPLAIN QUERY PLAN ${sql}`, params);
    return steps.map(({ id, parent, detail }) => [id, parent, detail]);
  }

  interrupt(): void {
    this.#file.interrupt();
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  async #describeColumns(bare: string): Promise<ResultColumn[]> {
    this.#isWritable = true;
    try {
      await this.#file.exec("PRAGMA query_only = OFF");
      // `run` accepts only a single statement.
      await this.#file.run(`CREATE TEMP VIEW _view AS ${bare}`, []);
      const columns = await this.#file.all<{ name: string; type: string }>("PRAGMA temp.table_info(_view)", []);
      return columns.map(({ name, type }) => ({ name, type: typeFrom(type) }));
    } finally {
      await this.#file.exec("DROP VIEW IF EXISTS temp._view; PRAGMA query_only = ON");
      this.#isWritable = false;
    }
  }
}

function writing(sql: string): string {
  return `PRAGMA query_only = OFF; ${sql}; PRAGMA query_only = ON`;
}

/** Opens a table's file for reading only.
 *  @param then statements that run next, in the same trip to SQLite's thread */
function attach(file: QueryFile, name: string, path: string, then = ""): Promise<void> {
  const uri = `file:${encodeURI(path).replaceAll(/[?#]/g, encodeURIComponent)}?mode=ro`;
  return file.exec(`ATTACH '${uri.replaceAll("'", "''")}' AS "${name}"; ${then}`);
}

/** The digits of an integer that the library would round; null for other values. */
function digitsOf(column: string): string {
  const isLarge = `typeof(${column}) = 'integer' AND ${column} NOT BETWEEN -${SAFE} AND ${SAFE}`;
  return `CASE WHEN ${isLarge} THEN cast(${column} AS text) END`;
}

function valuesOf(row: SqlValue[], { columns, integers }: Prepared): SqlValue[] {
  for (const [i, digits] of row.splice(columns.length).entries())
    if (typeof digits === "string") row[integers[i] ?? -1] = BigInt(digits);
  return row;
}

// Enforces row-level security. A caller who may read only some rows of a table gets a copy of these rows, and the table's file is closed
// before the statement is parsed. A view or a filter would not be safe: SQLite may evaluate the caller's conditions first, and an error
// in a condition would leak information about a row that the caller may not read.

/** The name under which a file is attached while rows are copied. No table has it. */
export const SOURCE = "whole file";

/** Copies the rows of these ranges in one transaction, so that they are a consistent snapshot. */
export function copyOf(table: string, ranges: readonly RuleRange[]): string {
  const copies = ranges.map(({ prefix, isExact }) => {
    // In hex, because a claim may have any character. No text in UTF-8 has the byte ff.
    const text = (more = ""): string => `cast(x'${toHex(utf8(prefix))}${more}' AS text)`;
    const where = isExact ? `key = ${text()}` : `key >= ${text()} AND key < ${text("ff")}`;
    return `INSERT INTO main."${table}" SELECT * FROM "${SOURCE}"."${table}" WHERE ${where};`;
  });
  return `BEGIN; ${copies.join("\n")} COMMIT`;
}
