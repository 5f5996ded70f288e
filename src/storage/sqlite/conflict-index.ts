import { assert } from "../../kernel/assert.ts";
import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import { MAX_CHARACTER } from "../../kernel/max-character.ts";
import { lastOfEach, nameOfKey } from "../check-commit.ts";
import { CHECKSUM_BYTES } from "../checksum.ts";
import { type Commit, OPENING_TAGS_MAX, type OpenedRead, type OpeningCount, type OpeningRange } from "../store.ts";
import { Batch } from "./batch.ts";
import type { Connection } from "./connection.ts";
import { atMost, keyAfter, prefixEnd } from "./reads.ts";
import { decodeRow, type RowColumns } from "./row-codec.ts";

// The conflict index: the table `openings`, which is used to list conflicts. Like an index, it holds only data derived from the rows. So it
// has no checksums, unlike all other tables, and missing entries are rebuilt from the rows.

/** Not a numbered migration, so that versions that don't know this table still open the file, and ignore the table.
 *  Their changes are visible in the journal or in the rows' conflict flags. The affected entries are deleted here, and
 *  rebuilt later. */
const PREPARE = `
  CREATE TABLE IF NOT EXISTS openings (bucket TEXT, key BLOB, opened REAL NOT NULL, journal INTEGER NOT NULL,
    regions TEXT NOT NULL, tags TEXT NOT NULL, PRIMARY KEY (bucket, key)) STRICT, WITHOUT ROWID;
  CREATE INDEX IF NOT EXISTS openings_by_age ON openings (opened, bucket, key, tags);
  DELETE FROM openings AS o WHERE
    NOT EXISTS (SELECT 1 FROM rows r INDEXED BY rows_in_conflict
      WHERE r.conflict = 1 AND r.bucket = o.bucket AND r.key = o.key)
    OR EXISTS (SELECT 1 FROM journal j WHERE j.bucket = o.bucket AND j.key = o.key AND j.seq > o.journal)`;

export const OPENING_SQL = {
  put: `INSERT INTO openings (bucket, key, opened, journal, regions, tags)
    SELECT m.value ->> 1, substr(?2, m.value ->> 0, m.value ->> 2), m.value ->> 3, m.value ->> 4, m.value ->> 5,
      m.value ->> 6 FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (bucket, key) DO UPDATE
      SET journal = excluded.journal, regions = excluded.regions, tags = excluded.tags`,
  drop: `DELETE FROM openings WHERE (bucket, key) IN
    (SELECT m.value ->> 1, substr(?2, m.value ->> 0, m.value ->> 2) FROM jsonb_each(?1) m)`,
  byKey: listSql("o.bucket, o.key", "?11 IS NOT NULL AND ?12 IS NOT NULL AND ?13 IS NOT NULL"),
  byAge: listSql("o.opened, o.bucket, o.key", "(o.opened, o.bucket, o.key) > (?11, ?12, ?13)"),
  count: `SELECT bucket, regions, count(*) AS open, min(opened) AS oldest FROM openings
    GROUP BY bucket, regions ORDER BY bucket, regions`,
};

/** Like other range reads, this checks the sizes first, and reads no bodies beyond the byte limit. */
function listSql(order: string, isAfter: string): string {
  return `SELECT b.ordinal, b.opened, r.bucket, r.key, r.slot, r.conflict, r.sealed FROM (
      SELECT id, opened, row_number() OVER so_far AS ordinal, sum(size) OVER so_far AS total FROM (
        SELECT r.id, o.opened, o.bucket, o.key, length(r.key) + length(r.sealed) - ${CHECKSUM_BYTES} AS size
          FROM openings o CROSS JOIN rows r ON r.bucket = o.bucket AND r.key = o.key
          WHERE r.conflict = 1 AND (o.bucket, o.key) >= (?3, ?4) AND (o.bucket, o.key) < (?5, ?6) AND ${isAfter}
            AND o.opened < ?7 AND instr(o.tags, ?8) AND instr(o.tags, ?9) AND instr(o.tags, ?10)
          ORDER BY ${order} LIMIT ?1
      ) found WINDOW so_far AS (ORDER BY ${order.replaceAll("o.", "")} ROWS UNBOUNDED PRECEDING)
    ) b CROSS JOIN rows r ON r.id = b.id WHERE b.total <= ?2 OR b.ordinal = 1`;
}

/** Rejects like any other write. */
export async function prepareOpenings(writer: Connection): Promise<void> {
  await writer.exec(PREPARE);
}

/** @param commits the openings of several commits, in their order
 *  @param journalSeq the last journal seq that the same transaction writes */
export async function writeOpenings(
  connection: Connection,
  commits: readonly Commit["openings"][],
  journalSeq: number,
): Promise<void> {
  const all = commits.flatMap((openings) => lastOfEach(openings, nameOfKey));
  // A conflict that was closed and opened again has the time of its second opening.
  const closedAt = new Map(all.flatMap((change, at) => (change.opening ? [] : [[nameOfKey(change), at] as const])));
  const put = new Batch();
  const drop = new Batch();
  for (const [at, { bucket, key, opening }] of all.entries()) {
    if (at < (closedAt.get(nameOfKey({ bucket, key })) ?? 0)) continue;
    const bytes = Buffer.from(key);
    if (!opening) {
      drop.add([bytes], bucket, bytes.length);
      continue;
    }
    const { openedMs, regions, tags } = opening;
    put.add([bytes], bucket, bytes.length, openedMs, journalSeq, JSON.stringify(regions), JSON.stringify(tags));
  }
  await drop.run(connection, OPENING_SQL.drop);
  await put.run(connection, OPENING_SQL.put);
}

/** Sorts after every bucket name, because bucket names are ASCII. */
const AFTER_ALL_BUCKETS = MAX_CHARACTER;

export async function scanOpenings(connection: Connection, range: OpeningRange): Promise<OpenedRead[]> {
  const { order, bucket, prefix = "", tags, openedBeforeMs, after, limit, maxBytes } = range;
  assert(tags.length <= OPENING_TAGS_MAX, "a list of conflicts is narrowed by few tags");
  const start = Buffer.from(bucket === undefined ? "" : prefix);
  const startsAtCursor = after && order === "key" && (bucket === undefined || after.bucket >= bucket);
  const from = startsAtCursor ? [after.bucket, keyAfter(after.key)] : [bucket ?? "", start];
  if (bucket !== undefined && from[0] === bucket && Buffer.compare(from[1] as Buffer, start) < 0) from[1] = start;
  const to = bucket === undefined ? [AFTER_ALL_BUCKETS, EMPTY_BYTES] : [bucket, prefixEnd(start)];
  // Unused tag parameters are empty strings, which `instr` always finds.
  const tagPatterns = Array.from({ length: OPENING_TAGS_MAX }, (_, i) =>
    i < tags.length ? JSON.stringify(tags[i]) : "",
  );
  const cursor = after ? [after.openedMs, after.bucket, Buffer.from(after.key)] : [-Number.MAX_VALUE, "", EMPTY_BYTES];
  const values = [atMost(limit), atMost(maxBytes), ...from, ...to, openedBeforeMs ?? Number.MAX_VALUE];
  const results = await connection.all<RowColumns & { ordinal: number; opened: number }>(
    order === "key" ? OPENING_SQL.byKey : OPENING_SQL.byAge,
    ...values,
    ...tagPatterns,
    ...cursor,
  );
  return results
    .sort((a, b) => a.ordinal - b.ordinal)
    .map((columns) => ({ ...decodeRow(columns), openedMs: columns.opened }));
}

export async function countOpenings(connection: Connection): Promise<OpeningCount[]> {
  const results = await connection.all<{ bucket: string; regions: string; open: number; oldest: number }>(
    OPENING_SQL.count,
  );
  return results.map(({ bucket, regions, open, oldest }) => ({
    bucket,
    regions: JSON.parse(regions) as string[],
    open,
    oldestMs: oldest,
  }));
}
