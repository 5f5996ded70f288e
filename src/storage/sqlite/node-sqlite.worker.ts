import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { parentPort } from "node:worker_threads";
import { present } from "../../core/kernel/assert.ts";
import { bytesOf, type OpenMode, PREPARED_MAX, type SqlValue } from "./engine.ts";
import { CANTOPEN, TOOBIG } from "./errors.ts";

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

/** Not among the types of Node 20. */
interface NodeSqlite {
  readonly DatabaseSync: new (file: string | URL, options: NodeSqliteOptions) => Database;
}

interface NodeSqliteOptions {
  readonly readOnly: boolean;
  readonly enableForeignKeyConstraints: boolean;
  /** Newer Nodes would refuse `journal_mode = OFF`, which copies have. */
  readonly defensive: boolean;
}

interface Database {
  /** Not in Node 22. */
  readonly limits?: { attach: number; length: number };
  prepare(sql: string): Statement;
  exec(sql: string): void;
  close(): void;
}

interface Statement {
  all(...values: readonly Binding[]): unknown[];
  iterate(...values: readonly Binding[]): Iterable<Readonly<Record<string, unknown>>>;
  run(...values: readonly Binding[]): { readonly changes: number | bigint };
  setReadBigInts(isOn: boolean): void;
}

type BoundValue = SqlValue | bigint;
type Binding = BoundValue | Readonly<Record<string, BoundValue>>;

const { DatabaseSync }: NodeSqlite = createRequire(import.meta.url)("node:sqlite");
/** From SQLite 3.51 on. The older function does the same, slower. */
const hasJsonbEach = Number(process.versions.sqlite?.split(".")[1] ?? 0) >= 51;
const port = present(parentPort, "this file runs in a thread");
const statements = new Map<string, Statement>();
let database: Database | undefined;
/** Of one value, in a file whose statements come from outside. */
let valueBytesMax: number | undefined;

port.on("message", (job: Job) => {
  let prepared = true;
  const statementOf = (sql: string): Statement => {
    const kept = statements.get(sql);
    if (kept) return kept;
    prepared = false;
    const made = opened().prepare(known(sql));
    prepared = true;
    const [oldest] = statements.keys();
    if (oldest !== undefined && valueBytesMax !== undefined && statements.size >= PREPARED_MAX)
      statements.delete(oldest);
    statements.set(sql, made);
    return made;
  };
  try {
    port.postMessage({ ok: true, value: answer(job, statementOf) } satisfies WorkerReply);
  } catch (error) {
    port.postMessage({ ok: false, ...describe(error), prepared } satisfies WorkerReply);
  }
});

/** With functions that this SQLite knows. */
function known(sql: string): string {
  return hasJsonbEach ? sql : sql.replaceAll("jsonb_each", "json_each");
}

function opened(): Database {
  return present(database, "the file is open");
}

function answer(job: Job, statementOf: (sql: string) => Statement): unknown {
  switch (job.do) {
    case "open":
      database = open(job.file, job.mode);
      return database.exec(`PRAGMA busy_timeout = ${job.busyTimeoutMs}`);
    case "all":
      return statementOf(job.sql).all(...bindingsOf(job));
    case "run":
      return Number(statementOf(job.sql).run(...bindingsOf(job)).changes);
    case "read":
      return read(statementOf(job.sql), job);
    case "exec":
      return opened().exec(known(job.sql));
    case "confine":
      return confine(opened(), job.attachedMax, job.valueBytes);
    case "close":
      statements.clear();
      valueBytesMax = undefined;
      return opened().close();
  }
}

function open(file: string, mode: OpenMode): Database {
  // It knows no mode that opens for writing and doesn't create.
  if (mode === "write" && !existsSync(file))
    throw Object.assign(new Error("unable to open database file"), { errcode: CANTOPEN });
  return new DatabaseSync(file.startsWith("file:///") ? new URL(file) : file, {
    readOnly: mode === "read",
    enableForeignKeyConstraints: false,
    defensive: false,
  });
}

/** Numbered parameters by their names: Node 22.13 takes no values for them otherwise. */
function bindingsOf({ sql, values }: { readonly sql: string; readonly values: readonly SqlValue[] }): Binding[] {
  const all = values.map(bound);
  return /\?\d/.test(sql) ? [Object.fromEntries(all.map((value, i) => [`?${i + 1}`, value]))] : all;
}

/** Node 22 binds one that was cloned from another thread as NULL: its memory is nowhere. */
const EMPTY = new Uint8Array(new ArrayBuffer(1), 0, 0);

/** Whole numbers as integers, as sqlite3 does it: else `7 / ?` is another number than there. */
function bound(value: SqlValue): BoundValue {
  if (value instanceof Uint8Array && value.length === 0) return EMPTY;
  return typeof value === "number" && (value | 0) === value ? BigInt(value) : value;
}

function confine({ limits }: Database, attachedMax: number, valueBytes: number): void {
  valueBytesMax = valueBytes;
  if (!limits) return;
  limits.attach = attachedMax;
  limits.length = valueBytes;
}

function read(statement: Statement, job: Extract<Job, { readonly do: "read" }>): unknown[][] | null {
  // Without, an integer beyond 2^53 is an error.
  statement.setReadBigInts(true);
  const rows: unknown[][] = [];
  let bytes = 0;
  for (const found of statement.iterate(...bindingsOf(job))) {
    const row = Object.values(found).map(shown);
    bytes += bytesOf(row, job.columns);
    if (bytes > job.bytesMax) return null;
    rows.push(row);
  }
  return rows;
}

function shown(value: unknown): unknown {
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
