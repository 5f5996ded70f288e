import { existsSync } from "node:fs";
import { DatabaseSync, type SQLInputValue, type StatementSync } from "node:sqlite";
import { parentPort } from "node:worker_threads";
import { present } from "../../kernel/assert.ts";
import { bytesOf, type OpenMode, PREPARED_MAX, type SqlValue } from "./engine.ts";
import { CANTOPEN, TOOBIG } from "./errors.ts";
import { foldText } from "./fold-text.ts";

// A thread with one database file. `node:sqlite` blocks while it waits for the disk, and the event loop must not.

export type Job =
  | { readonly do: "open"; readonly file: string; readonly mode: OpenMode; readonly busyTimeoutMs: number }
  | { readonly do: "all" | "run"; readonly sql: string; readonly values: readonly SqlValue[] }
  | {
      readonly do: "read";
      readonly sql: string;
      readonly values: readonly SqlValue[];
      readonly columns: number;
      readonly bytesMax: number;
    }
  | { readonly do: "exec"; readonly sql: string }
  | { readonly do: "confine"; readonly attachedMax: number; readonly valueBytes: number }
  | { readonly do: "close" };

/** `errno` is SQLite's extended result code; null if the error is not one of SQLite. */
export type WorkerReply =
  | { readonly ok: true; readonly value: unknown }
  | { readonly ok: false; readonly message: string; readonly errno: number | null; readonly prepared: boolean };

/** `jsonb_each` exists from SQLite 3.51 on. `json_each` does the same, but is slower. */
const hasJsonbEach = Number(process.versions.sqlite?.split(".")[1] ?? 0) >= 51;
const port = present(parentPort, "this file runs in a thread");
const statements = new Map<string, StatementSync>();
let database: DatabaseSync | undefined;
/** The size limit of one value. Set only for a file that runs users' statements. */
let valueBytesMax: number | undefined;

port.on("message", (job: Job) => {
  let prepared = true;
  const statementOf = (sql: string): StatementSync => {
    const cached = statements.get(sql);
    if (cached) return cached;
    prepared = false;
    const statement = opened().prepare(compatibleSql(sql));
    prepared = true;
    const [oldest] = statements.keys();
    if (oldest !== undefined && valueBytesMax !== undefined && statements.size >= PREPARED_MAX)
      statements.delete(oldest);
    statements.set(sql, statement);
    return statement;
  };
  try {
    port.postMessage({ ok: true, value: runJob(job, statementOf) } satisfies WorkerReply);
  } catch (error) {
    port.postMessage({ ok: false, ...describe(error), prepared } satisfies WorkerReply);
  }
});

/** Rewrites a statement to use only functions that this SQLite version has. */
function compatibleSql(sql: string): string {
  return hasJsonbEach ? sql : sql.replaceAll("jsonb_each", "json_each");
}

function opened(): DatabaseSync {
  return present(database, "the file is open");
}

function runJob(job: Job, statementOf: (sql: string) => StatementSync): unknown {
  switch (job.do) {
    case "open":
      database = open(job.file, job.mode);
      return database.exec(`PRAGMA busy_timeout = ${job.busyTimeoutMs}`);
    case "all":
      return statementOf(job.sql).all(...job.values.map(toBoundValue));
    case "run":
      return Number(statementOf(job.sql).run(...job.values.map(toBoundValue)).changes);
    case "read":
      return read(statementOf(job.sql), job);
    case "exec":
      return opened().exec(compatibleSql(job.sql));
    case "confine":
      return confine(opened(), job.attachedMax, job.valueBytes);
    case "close":
      statements.clear();
      valueBytesMax = undefined;
      return opened().close();
  }
}

function open(file: string, mode: OpenMode): DatabaseSync {
  // `node:sqlite` has no mode that opens a file for writing without creating it.
  if (mode === "write" && !existsSync(file))
    throw Object.assign(new Error("unable to open database file"), { errcode: CANTOPEN });
  return new DatabaseSync(file.startsWith("file:///") ? new URL(file) : file, {
    readOnly: mode === "read",
    enableForeignKeyConstraints: false,
    // The defensive mode refuses `journal_mode = OFF`, which snapshots use.
    defensive: false,
  });
}

/** Binds whole numbers as integers, as sqlite3 does. Otherwise `7 / ?` would give different results in the two bindings. */
function toBoundValue(value: SqlValue): SQLInputValue {
  return typeof value === "number" && (value | 0) === value ? BigInt(value) : value;
}

function confine(file: DatabaseSync, attachedMax: number, valueBytes: number): void {
  const { limits } = file;
  valueBytesMax = valueBytes;
  limits.attach = attachedMax;
  limits.length = valueBytes;
  file.function("fold", { deterministic: true, useBigIntArguments: true }, (value) =>
    typeof value === "string" ? foldText(value) : value,
  );
}

function read(statement: StatementSync, job: Extract<Job, { readonly do: "read" }>): unknown[][] | null {
  // Otherwise an integer beyond 2^53 is an error.
  statement.setReadBigInts(true);
  const rows: unknown[][] = [];
  let bytes = 0;
  for (const columns of statement.iterate(...job.values.map(toBoundValue))) {
    const row = Object.values(columns).map(toResultValue);
    bytes += bytesOf(row, job.columns);
    if (bytes > job.bytesMax) return null;
    rows.push(row);
  }
  return rows;
}

function toResultValue(value: unknown): unknown {
  if (typeof value === "bigint") return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  if ((typeof value === "string" || value instanceof Uint8Array) && value.length > (valueBytesMax ?? value.length))
    throw Object.assign(new Error("string or blob too big"), { errcode: TOOBIG });
  return value;
}

function describe(error: unknown): { message: string; errno: number | null } {
  const message = error instanceof Error ? error.message : String(error);
  const isSqlite = error instanceof Error && "errcode" in error && typeof error.errcode === "number";
  return { message, errno: isSqlite ? (error.errcode as number) : null };
}
