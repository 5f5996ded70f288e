// The SQLite drivers. They are detected by their methods, so that none of them has to be imported.

import { StarlingError } from "../../errors.ts";

/** How long a synchronous driver works before it yields to the event loop. */
const TURN_MS = 50;

export type SqlValue = string | number | Uint8Array;

/** One connection. It gets one call at a time, and must run each statement on this same connection. */
export interface SqliteDriver {
  /** Runs one statement, whose parameters are `?`. Returns its rows as objects; a blob is a Uint8Array or an ArrayBuffer. */
  query(sql: string, params: SqlValue[]): Promise<readonly unknown[]> | readonly unknown[];
  close(): unknown;
}

interface ExpoSqlite {
  getAllAsync(sql: string, params: SqlValue[]): Promise<unknown[]>;
  closeAsync(): Promise<void>;
}

interface OpSqlite {
  execute(sql: string, params: (string | number | ArrayBuffer)[]): Promise<{ readonly rows: unknown[] }>;
  close(): unknown;
}

interface Sqlite3 {
  all(sql: string, params: SqlValue[], done: (error: Error | null, rows: unknown[]) => void): unknown;
  close(done: (error: Error | null) => void): unknown;
}

/** `node:sqlite` and better-sqlite3. */
interface Synchronous {
  prepare(sql: string): {
    /** False if better-sqlite3 would refuse `all`, because the statement returns no rows. */
    readonly reader?: boolean;
    all(...params: SqlValue[]): unknown[];
    run(...params: SqlValue[]): unknown;
  };
  close(): unknown;
}

export type SqliteDatabase = ExpoSqlite | OpSqlite | Sqlite3 | Synchronous | SqliteDriver;

export function driverOf(database: SqliteDatabase): SqliteDriver {
  const has = <T extends SqliteDatabase>(given: SqliteDatabase, method: keyof T): given is T =>
    typeof (given as T | undefined)?.[method] === "function";
  if (has<ExpoSqlite>(database, "getAllAsync"))
    return { query: (sql, params) => database.getAllAsync(sql, params), close: () => database.closeAsync() };
  if (has<OpSqlite>(database, "execute"))
    return {
      query: async (sql, params) => (await database.execute(sql, params.map(withBuffer))).rows,
      close: () => database.close(),
    };
  // sqlite3 has `prepare`, too. Other drivers with `all` would never call back, and bind parameters in another way.
  if (has<Sqlite3>(database, "all") && "serialize" in database)
    return {
      query: (sql, params) =>
        new Promise((resolve, reject) =>
          database.all(sql, params, (error, rows) => (error ? reject(error) : resolve(rows))),
        ),
      close: () =>
        new Promise<void>((resolve, reject) => database.close((error) => (error ? reject(error) : resolve()))),
    };
  if (has<Synchronous>(database, "prepare") && !("all" in database)) return synchronousDriver(database);
  if (has<SqliteDriver>(database, "query")) return database;
  throw new StarlingError(
    "bad-option",
    "openSqlite needs an open database of node:sqlite, better-sqlite3, sqlite3, expo-sqlite or op-sqlite, or an object with query and close: not a path, and not a promise",
    0,
  );
}

/** Promises alone would run thousands of waiting transactions in one turn of the event loop, and block timers and sockets. */
function synchronousDriver(database: Synchronous): SqliteDriver {
  let busyMs = 0;
  return {
    async query(sql, params) {
      if (busyMs >= TURN_MS) {
        await new Promise((resume) => setTimeout(resume));
        busyMs = 0;
      }
      const startMs = Date.now();
      try {
        const statement = database.prepare(sql);
        if (statement.reader !== false) return statement.all(...params);
        statement.run(...params);
        return [];
      } finally {
        busyMs += Date.now() - startMs;
      }
    },
    close: () => database.close(),
  };
}

/** All versions of op-sqlite take an ArrayBuffer as a blob. */
function withBuffer(value: SqlValue): string | number | ArrayBuffer {
  return typeof value === "object" ? value.slice().buffer : value;
}
