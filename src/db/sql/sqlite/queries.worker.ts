import { createHash } from "node:crypto";
import { setPriority } from "node:os";
import type { RuleRange } from "../../../kernel/key-ranges.ts";
import { canRemoveOpenFiles } from "../../../platform.ts";
import { releaseMemoryWhenQuiet } from "../../../runtime/env/real/release-memory.ts";
import { reportCrashesWithSourceLines } from "../../../source-lines.ts";
import { NotPreparedError } from "../../../storage/sqlite/engines.ts";
import type { ResultColumn, RowChange, SqlValue } from "../api.ts";
import { differences, nameRows, packRows, unpackRows } from "../result-diff.ts";
import type { BoundValue } from "../statement.ts";
import { PLAN_COLUMNS, type Prepared, RESULT_BYTES_MAX, RESULT_ROWS_MAX, Reader, type TableSource } from "./reader.ts";

// A process that runs statements, so that no statement can block the node, use up its memory or crash it.

export interface RunJob {
  readonly do: "run";
  readonly id: number;
  readonly sql: string;
  readonly bare: string;
  readonly params: readonly BoundValue[];
  /** True if the result is the statement's plan. All its tables are then empty copies. */
  readonly isPlan: boolean;
  readonly callsFold: boolean;
  /** All tables that the statement can see. */
  readonly files: readonly TableSource[];
  /** The keys that the statement can see, for each table of which it sees a filtered copy. */
  readonly ranges: readonly (readonly [table: string, ranges: readonly RuleRange[]])[];
  /** The number of a live query: from its second run on, only differences are sent. Null for other statements. */
  readonly live: number | null;
}

export type Job =
  RunJob | { readonly do: "interrupt"; readonly id: number } | { readonly do: "forget"; readonly live: number };

export type Rows = readonly (readonly SqlValue[])[];

interface Done {
  readonly id: number;
  /** The memory that this process keeps for the live query until its next run. */
  readonly keptBytes: number;
}

export type QueryReply =
  /** The first message: the process is ready. */
  | { readonly isUp: true }
  /** Rows are sent first, in parts, so that the node can do other work in between. */
  | { readonly id: number; readonly rows: Rows }
  | (Done & { readonly columns: readonly ResultColumn[]; readonly ids: readonly string[] | null })
  | (Done & { readonly changes: readonly RowChange[] })
  | { readonly id: number; readonly slug: string; readonly message: string };

const PART_ROWS = 250;
/** With this priority the process gets a third of the normal share when the processor is busy. */
const NICENESS = 5;

/** The node passes the memory for all statements as the only argument. */
const heapBytes = Number(process.argv[2]);
const idle: { readonly files: string; readonly reader: Reader }[] = [];
const running = new Map<number, Reader>();
const lastSent = new Map<number, Uint8Array>();

const send = (reply: QueryReply): void => {
  process.send?.(reply);
};

async function run(job: RunJob): Promise<void> {
  const files = JSON.stringify([job.files, job.callsFold]);
  const reader = await acquireReader(files, job);
  running.set(job.id, reader);
  let result: [readonly ResultColumn[], Rows];
  try {
    const prepared = await reader.prepare(job.sql, job.bare, RESULT_ROWS_MAX + 1);
    if (job.isPlan) result = [PLAN_COLUMNS, await reader.plan(job.sql, job.params)];
    else {
      await reader.fill(new Map(job.ranges));
      result = [prepared.columns, await readRows(job, reader, prepared).finally(() => reader.empty())];
    }
  } finally {
    running.delete(job.id);
    // An idle reader keeps the files of its tables open.
    if (reader.isUsable && canRemoveOpenFiles()) idle.push({ files, reader });
    else await reader.close();
  }
  sendResult(job, ...result);
}

async function acquireReader(files: string, job: RunJob): Promise<Reader> {
  const at = idle.findIndex((entry) => entry.files === files);
  const [cached] = at < 0 ? [] : idle.splice(at, 1);
  if (cached) return cached.reader;
  const max = await Reader.openMax(job.callsFold);
  while (idle.length > 0 && idle.length + running.size >= max) await idle.shift()?.reader.close();
  return Reader.open(job.files, heapBytes, job.callsFold);
}

class Refusal extends Error {
  readonly slug: string;
  constructor(slug: string, message: string) {
    super(message);
    this.slug = slug;
  }
}

async function readRows({ params }: RunJob, reader: Reader, prepared: Prepared): Promise<SqlValue[][]> {
  const rows = await reader.read(prepared, params, RESULT_BYTES_MAX);
  if (rows && rows.length <= RESULT_ROWS_MAX) return rows;
  throw new Refusal(
    "too-many-rows",
    `the result has more than ${RESULT_ROWS_MAX} rows or ${RESULT_BYTES_MAX / 2 ** 20} MiB: narrow the query with WHERE or LIMIT`,
  );
}

const digest = (text: string): string => createHash("sha256").update(text).digest("base64url").slice(0, 16);

function sendResult({ id, live }: RunJob, columns: readonly ResultColumn[], rows: Rows): void {
  const named = live === null ? null : nameRows(columns, rows, digest);
  const previous = live === null ? undefined : lastSent.get(live);
  const kept = named && packRows(named);
  if (live !== null && kept) lastSent.set(live, kept);
  const keptBytes = kept?.length ?? 0;
  if (named && previous) {
    send({ id, changes: differences(unpackRows(previous), named), keptBytes });
    return;
  }
  for (let i = 0; i < rows.length; i += PART_ROWS) send({ id, rows: rows.slice(i, i + PART_ROWS) });
  send({ id, columns, ids: named?.map((row) => row.id) ?? null, keptBytes });
}

/** Result codes of SQLite. */
const [NOMEM, INTERRUPT, IOERR, CORRUPT, CANTOPEN, TOOBIG, NOTADB] = [7, 9, 10, 11, 14, 18, 26];

function problemOf(raised: unknown): { readonly slug: string; readonly message: string } {
  const error = raised instanceof NotPreparedError ? raised.cause : raised;
  const message = error instanceof Error ? error.message.replace(/^SQLITE_\w+: /, "") : String(error);
  if (error instanceof Refusal) return { slug: error.slug, message };
  const errno = error instanceof Error && "errno" in error && typeof error.errno === "number" ? error.errno & 0xff : 0;
  if (errno === INTERRUPT) return { slug: "query-too-long", message };
  if (errno === NOMEM || errno === TOOBIG)
    return { slug: "too-heavy", message: `the statement takes too much memory (${message})` };
  if (errno === CANTOPEN || errno === IOERR || errno === CORRUPT || errno === NOTADB)
    return { slug: "damaged", message };
  return { slug: "bad-sql", message };
}

reportCrashesWithSourceLines();
process.on("message", (job: Job) => {
  if (job.do === "interrupt") running.get(job.id)?.interrupt();
  else if (job.do === "forget") lastSent.delete(job.live);
  else run(job).catch((error: unknown) => send({ id: job.id, ...problemOf(error) }));
});
process.on("disconnect", () => process.exit());
void Reader.openMax().then(() => send({ isUp: true }));
// Gives precedence to the processes that read and write records.
setPriority(NICENESS);

releaseMemoryWhenQuiet();
