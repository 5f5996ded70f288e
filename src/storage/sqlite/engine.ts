import { InternalError } from "../../kernel/assert.ts";

// The interface to a SQLite binding, so that the store runs on either the package sqlite3 or `node:sqlite`.

/** Values that a statement may get. Not bigint: node-sqlite3 binds a bigint as NULL without an error. */
export type SqlValue = string | number | Uint8Array | null;

export type OpenMode = "read" | "write" | "create";

/** How long a statement waits for another process's lock, unless a `PRAGMA busy_timeout` changes it. */
export const BUSY_TIMEOUT_MS = 1000;

/** A SQLite binding (engines.ts). Each binding can read the files of the other. */
export interface SqlEngine {
  /** Opens a file. Rejects with SQLite's error, whose `errno` is the extended result code. */
  open(file: string, mode: OpenMode): Promise<SqlFile>;
  openForQueries(limits: QueryLimits): Promise<QueryFile>;
  /** The most query files that should be open at once. */
  readonly queryFilesMax: number;
}

/** A database file that an engine has opened. The caller waits for each call before the next. Blobs are Buffers. */
export interface SqlFile {
  all<Row>(sql: string, values: readonly SqlValue[]): Promise<Row[]>;
  /** Resolves to the number of rows that were inserted, updated or deleted. */
  run(sql: string, values: readonly SqlValue[]): Promise<number>;
  exec(sql: string): Promise<void>;
  close(): Promise<void>;
}

export interface QueryLimits {
  /** The memory for all query files of this process together. Above it, a statement fails with SQLITE_NOMEM. */
  readonly heapBytes: number;
  /** The most bytes of one value. */
  readonly valueBytes: number;
}

/** An empty in-memory database for users' SQL statements. Files are attached to it. It keeps the last PREPARED_MAX statements
 *  prepared. */
export interface QueryFile extends SqlFile {
  /** Limits the number of attached files. After this call, ATTACH fails while `attachedMax` files are attached. */
  confine(attachedMax: number): Promise<void>;
  /** Returns the rows as lists of values. Returns null if the first `columns` values of all rows together have more than `bytesMax`. */
  read(sql: string, values: readonly SqlValue[], columns: number, bytesMax: number): Promise<unknown[][] | null>;
  /** Makes the running statement fail with SQLITE_INTERRUPT. */
  interrupt(): void;
  /** False once the file has been shut down: an engine may have to kill the file's process to stop a statement. */
  readonly isUsable: boolean;
}

export const PREPARED_MAX = 64;

/** The approximate size of the first `columns` values of a row. */
export function bytesOf(row: readonly unknown[], columns: number): number {
  let bytes = 0;
  for (let i = 0; i < columns; i++) {
    const value = row[i];
    bytes += typeof value === "string" || value instanceof Uint8Array ? value.length : 8;
  }
  return bytes;
}

/** A statement that SQLite can't prepare. */
export class NotPreparedError extends InternalError {
  readonly sql: string;
  constructor(sql: string, cause: Error) {
    super(`cannot prepare "${sql}": ${cause.message}`, { cause });
    this.sql = sql;
  }
}
