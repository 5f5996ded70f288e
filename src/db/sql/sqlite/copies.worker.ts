import { setPriority } from "node:os";
import type { AgreedTable } from "../../../core/metadata/tables.ts";
import { Connection } from "../../../storage/sqlite/connection.ts";
import { scanKeys } from "../../../storage/sqlite/reads.ts";
import type { Copied } from "../backend.ts";
import { storedRow } from "../rows.ts";
import { SqliteRows } from "./table-rows.ts";

// A process that reads records from the node's data file and turns them into a table's rows. It runs with low priority.

export interface CopyJob {
  /** The file with the node's records. */
  readonly data: string;
  /** The file with the table's rows. */
  readonly file: string;
  readonly table: AgreedTable;
  readonly after: string | null;
}

export type CopyResult = Copied | { readonly problem: string };

/** Records in a page. More: less overhead for each page; fewer: a stop waits less. */
const PAGE = { limit: 1_000, maxBytes: 4 * 2 ** 20 };
/** With this priority the process gets a fifth of the normal share when the processor is busy. */
const NICENESS = 7;
/** How long to rest after a page, as a multiple of the page's time. Its data is still on its way to disk then, and clients'
 *  commits would have to wait behind more. */
const REST = 4;

let opened: Promise<{ readonly source: Connection; readonly rows: SqliteRows }> | undefined;

async function open({ data, file, table }: CopyJob): Promise<{ source: Connection; rows: SqliteRows }> {
  const source = await Connection.open(data, "read");
  return { source, rows: new SqliteRows(await SqliteRows.connect(file), table) };
}

async function copy(job: CopyJob): Promise<Copied> {
  opened ??= open(job);
  const { source, rows } = await opened;
  const { declaration } = job.table;
  const { bucket, prefix = "" } = declaration;
  const range = { bucket, prefix, ...PAGE, ...(job.after !== null && { after: job.after }) };
  const found = await scanKeys(source, range);
  const next = found.at(-1)?.key ?? null;
  const unclear: string[] = [];
  const shown = found.flatMap((read) => {
    const row = storedRow(declaration, read);
    if (row === "unclear") unclear.push(read.key);
    return row === "unclear" || row === null ? [] : [row];
  });
  await rows.fill(job.after, next, shown);
  return { looked: found.length, next, unclear };
}

process.on("message", (job: CopyJob) => {
  const beganMs = performance.now();
  void copy(job)
    .catch((error: unknown): CopyResult => ({ problem: String(error) }))
    .then((answer) => {
      const restMs = "next" in answer && answer.next !== null ? REST * (performance.now() - beganMs) : 0;
      setTimeout(() => process.send?.(answer), restMs);
    });
});
process.on("disconnect", () => process.exit());
setPriority(NICENESS);
