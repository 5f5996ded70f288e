import { removePath } from "../../platform.ts";
import { CHECKSUM_BYTES } from "../checksum.ts";
import { Mutex } from "../mutex.ts";
import type { SlotRange, StoredRow, StoreSnapshot } from "../store.ts";
import { damagedSnapshot, storeClosed } from "../store-errors.ts";
import { Connection } from "./connection.ts";
import { decodePage, pageSql } from "./row-page.ts";

// Snapshots of rows in separate database files, which a slow peer can read without holding a transaction open in the
// store. In SQL, that file is attached as `copy`.

// Rows and bytes read at a time while a snapshot is verified. These limit its memory use.
const READ_ROWS_MAX = 1024;
const CHECK_BYTES = 1 << 20;

const READ_SNAPSHOT = pageSql({ from: "FROM copy.rows r WHERE n > ?3", order: "n" });

/** The most rows that are measured for a snapshot with a size limit. The snapshot ends before the range in which this count is reached. */
const MEASURED_ROWS_MAX = 2 ** 19;

/** The rows of the slot ranges in the JSON array ?1. */
const IN_RANGES = `FROM json_each(?1) m CROSS JOIN main.rows r INDEXED BY rows_by_slot
  ON r.slot >= m.value ->> 0 AND r.slot < m.value ->> 1`;
// The rows of a slot range are scattered over the table. This statement visits them in the order of the file, so a
// store that is not in the kernel's cache is read ahead sequentially, and COPY_RANGE finds its pages there.
const SIZES_OF_RANGES = `SELECT i.ordinal, count(*) AS rows, total(length(key) + length(sealed) - ${CHECKSUM_BYTES}) AS size
  FROM (SELECT * FROM (SELECT m.key AS ordinal, r.id ${IN_RANGES} LIMIT ?2) ORDER BY id LIMIT ?2) i
  CROSS JOIN main.rows USING (id) GROUP BY i.ordinal ORDER BY i.ordinal`;
const COPY_RANGE = `INSERT INTO copy.rows (bucket, key, slot, conflict, sealed)
  SELECT bucket, key, slot, conflict, sealed FROM main.rows WHERE slot >= ?1 AND slot < ?2 ORDER BY slot, bucket, key`;

// The rows and bytes that one statement copies. A statement can't be interrupted, so these limit how long a stop waits.
const STEP_ROWS = 4096;
const STEP_BYTES = 8 << 20;
/** The last slot of the step that begins at ?1; null if there are no more rows before ?2. */
const LAST_OF_STEP = `SELECT max(slot) AS slot FROM (
    SELECT slot, total(size) OVER (ORDER BY slot ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS earlier FROM (
      SELECT slot, length(sealed) AS size FROM main.rows WHERE slot >= ?1 AND slot < ?2 ORDER BY slot LIMIT ${STEP_ROWS}))
  WHERE earlier < ${STEP_BYTES}`;

/** Copies the rows in these slots to a separate database file. A plain read transaction would be enough if the transfer were fast. But a
 *  transaction that is open for minutes keeps the WAL from being reused.
 *  @param isClosing if true between two steps, the copy is removed, and the call rejects with `store-closed` */
export async function openSnapshot(
  dataFile: string,
  snapshotFile: string,
  slots: readonly SlotRange[],
  maxBytes: number,
  inTurn: (begin: () => Promise<Connection>) => Promise<Connection>,
  isClosing: () => boolean = () => false,
): Promise<StoreSnapshot> {
  // Queue for the writer immediately, so that the snapshot includes commits called before this call and excludes later commits.
  const connection = await inTurn(() => beginSnapshot(dataFile, snapshotFile));
  const release = async (): Promise<void> => {
    await connection.close();
    await removePath(snapshotFile);
  };
  const mustBeOpen = (): void => {
    if (isClosing()) throw storeClosed();
  };
  try {
    const copied = await copyRanges(connection, slots, maxBytes, mustBeOpen);
    await connection.run("COMMIT");
    await checkRows(connection, copied.rows, mustBeOpen);
    return toStoreSnapshot(connection, copied, release);
  } catch (error) {
    await release();
    throw error;
  }
}

interface Copied {
  readonly rows: number;
  readonly ranges: number;
}

async function copyRanges(
  connection: Connection,
  slots: readonly SlotRange[],
  maxBytes: number,
  mustBeOpen: () => void,
): Promise<Copied> {
  const ranges = Number.isFinite(maxBytes) ? await countFitting(connection, slots, maxBytes) : slots.length;
  let rows = 0;
  for (const range of joined(slots.slice(0, ranges)))
    for await (const { from, to } of Number.isFinite(maxBytes) ? [range] : stepsOf(connection, range)) {
      mustBeOpen();
      rows += await connection.run(COPY_RANGE, from, to);
    }
  return { rows, ranges };
}

/** Divides a range of any size into ranges that are quick to copy. */
async function* stepsOf(connection: Connection, { from: first, to }: SlotRange): AsyncGenerator<SlotRange> {
  for (let from = first; from < to;) {
    const { slot } = await connection.one<{ readonly slot: number | null }>(LAST_OF_STEP, from, to);
    if (slot === null) return;
    yield { from, to: slot + 1 };
    from = slot + 1;
  }
}

/** How many of the first ranges fit in `maxBytes`; the first range always does. */
async function countFitting(connection: Connection, slots: readonly SlotRange[], maxBytes: number): Promise<number> {
  const json = JSON.stringify(slots.map(({ from, to }) => [from, to]));
  type Size = { readonly ordinal: number; readonly rows: number; readonly size: number };
  let [rows, bytes] = [0, 0];
  for (const measured of await connection.all<Size>(SIZES_OF_RANGES, json, MEASURED_ROWS_MAX)) {
    rows += measured.rows;
    bytes += measured.size;
    if (bytes > maxBytes || rows >= MEASURED_ROWS_MAX) return Math.max(1, measured.ordinal);
  }
  return slots.length;
}

/** Joins adjacent ranges, so that they take fewer statements. */
function joined(slots: readonly SlotRange[]): SlotRange[] {
  const ranges: { from: number; to: number }[] = [];
  for (const { from, to } of slots) {
    const previous = ranges.at(-1);
    if (previous?.to === from) previous.to = to;
    else ranges.push({ from, to });
  }
  return ranges;
}

/** A connection in a transaction that sees the last commit. */
async function beginSnapshot(dataFile: string, snapshotFile: string): Promise<Connection> {
  // "create" is needed for the attached snapshot file. The data file already exists.
  const connection = await Connection.open(dataFile, "create");
  try {
    await connection.run("ATTACH ?1 AS copy", snapshotFile);
    // A file that a crash leaves behind is removed at the next start: it needs neither journal nor fsync.
    await connection.exec(`PRAGMA copy.journal_mode = OFF; PRAGMA copy.synchronous = OFF; PRAGMA temp_store = MEMORY;
      CREATE TABLE copy.rows (n INTEGER PRIMARY KEY, bucket TEXT, key BLOB, slot INTEGER, conflict INTEGER, sealed BLOB);
      BEGIN; SELECT 1 FROM main.rows LIMIT 1`);
    return connection;
  } catch (error) {
    await connection.close();
    await removePath(snapshotFile);
    throw error;
  }
}

function toStoreSnapshot(connection: Connection, copied: Copied, release: () => Promise<void>): StoreSnapshot {
  const calls = new Mutex();
  let closing: Promise<void> | undefined;
  return {
    ...copied,
    read: (offset, maxBytes) => calls.run(() => readSnapshot(connection, offset, maxBytes)),
    close: () => {
      closing ??= calls.run(release);
      return closing;
    },
  };
}

async function checkRows(connection: Connection, rows: number, mustBeOpen: () => void): Promise<void> {
  for (let checked = 0; checked < rows;) {
    mustBeOpen();
    checked += (await readSnapshot(connection, checked, CHECK_BYTES)).length;
  }
}

async function readSnapshot(connection: Connection, offset: number, maxBytes: number): Promise<StoredRow[]> {
  const bound = Math.min(maxBytes, Number.MAX_SAFE_INTEGER);
  const rows = decodePage(await connection.one(READ_SNAPSHOT, READ_ROWS_MAX, bound, offset));
  const damaged = rows.find(({ body }) => body === null);
  if (damaged) throw damagedSnapshot(damaged.bucket, damaged.key);
  return rows as StoredRow[];
}
