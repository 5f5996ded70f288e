import { LOG_SQL } from "./log.ts";

// The SQL of a commit. Each statement writes many rows at once (batch.ts).

/** The error of a statement of AT_ONCE_SQL if a row is stored with another slot. Nothing has changed then. */
export const MOVED = "a row is stored with another slot";

/** The statements of a commit. ?1 is a JSON array of rows, each `[offset of its bytes, ...fields]`; ?2 holds the bytes of all rows
 *  (Batch). `WHERE true` tells SQLite that ON belongs to the INSERT. */
export const WRITE_SQL = {
  // The slot of a key doesn't change, so an update leaves its index alone (twice as fast); a row that is found with
  // another slot (it is damaged) is passed over, shows in the count of changes, and is replaced.
  rows: `INSERT INTO rows (bucket, key, slot, conflict, sealed)
    SELECT m.value ->> 1, substr(?2, m.value ->> 0, m.value ->> 2), m.value ->> 3, m.value ->> 4,
      substr(?2, (m.value ->> 0) + (m.value ->> 2), m.value ->> 5)
    FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (bucket, key) DO UPDATE SET conflict = excluded.conflict, sealed = excluded.sealed
    WHERE slot = excluded.slot`,
  removeMovedRows: `DELETE FROM rows WHERE id IN (SELECT r.id FROM jsonb_each(?1) m CROSS JOIN rows r
    ON r.bucket = m.value ->> 1 AND r.key = substr(?2, m.value ->> 0, m.value ->> 2) WHERE r.slot <> m.value ->> 3)`,
  deleteRows: `DELETE FROM rows WHERE id IN (SELECT r.id FROM jsonb_each(?1) m CROSS JOIN rows r
    ON r.bucket = m.value ->> 1 AND r.key = substr(?2, m.value ->> 0, m.value ->> 2))`,
  keysInSlot: `SELECT id, key FROM rows INDEXED BY rows_by_slot WHERE slot = ?1 AND bucket = ?2`,
  deleteRow: `DELETE FROM rows WHERE id = ?1`,

  actors: `INSERT INTO actors (id, name) SELECT m.value ->> 1, m.value ->> 2 FROM jsonb_each(?1) m WHERE ?2 IS NOT NULL`,
  recent: `INSERT INTO recent (id, sealed) VALUES (?1, ?2)`,
  forgetRecent: `DELETE FROM recent`,
  vectors: vectorSql("vectors"),
  floors: vectorSql("floors"),

  acks: `INSERT INTO acks (peer, partition, sealed)
    SELECT m.value ->> 1, m.value ->> 2, substr(?2, m.value ->> 0, m.value ->> 3) FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (peer, partition) DO UPDATE SET sealed = excluded.sealed`,
  forgetAcks: `DELETE FROM acks WHERE ?2 IS NOT NULL
    AND (peer, partition) IN (SELECT value ->> 1, value ->> 2 FROM jsonb_each(?1))`,
  sums: `INSERT INTO sums (partition, pos, sealed)
    SELECT m.value ->> 1, m.value ->> 2, substr(?2, m.value ->> 0, m.value ->> 3) FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (partition) DO UPDATE SET pos = excluded.pos, sealed = excluded.sealed`,
  damaged: `INSERT INTO damaged (partition, leaf, sealed)
    SELECT m.value ->> 1, m.value ->> 2, substr(?2, m.value ->> 0, m.value ->> 3) FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (partition, leaf) DO UPDATE SET sealed = excluded.sealed`,
  healed: `DELETE FROM damaged WHERE ?2 IS NOT NULL
    AND (partition, leaf) IN (SELECT value ->> 1, value ->> 2 FROM jsonb_each(?1))`,

  deletions: `INSERT INTO deletions (bucket, key, at, sealed)
    SELECT m.value ->> 1, substr(?2, m.value ->> 0, m.value ->> 2), m.value ->> 3,
      substr(?2, (m.value ->> 0) + (m.value ->> 2), m.value ->> 4)
    FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (bucket, key) DO UPDATE SET at = excluded.at, sealed = excluded.sealed`,
  forgetDeletion: `DELETE FROM deletions WHERE id IN (SELECT d.id FROM jsonb_each(?1) m CROSS JOIN deletions d
    ON d.bucket = m.value ->> 1 AND d.key = substr(?2, m.value ->> 0, m.value ->> 2))`,
  forgetDeletions: `DELETE FROM deletions WHERE at < ?1`,
  journal: `INSERT INTO journal (seq, bucket, key, at, sealed)
    SELECT m.value ->> 1, m.value ->> 2, substr(?2, m.value ->> 0, m.value ->> 3), m.value ->> 4,
      substr(?2, (m.value ->> 0) + (m.value ->> 3), m.value ->> 5)
    FROM jsonb_each(?1) m`,
  forgetJournal: `DELETE FROM journal WHERE at < ?1`,
  settings: `INSERT INTO settings (name, sealed)
    SELECT substr(?2, m.value ->> 0, m.value ->> 1), substr(?2, (m.value ->> 0) + (m.value ->> 1), m.value ->> 2)
    FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (name) DO UPDATE SET sealed = excluded.sealed`,
  counters: `INSERT INTO counters (name, value, sealed)
    SELECT m.value ->> 1, m.value ->> 2, substr(?2, m.value ->> 0, 4) FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (name) DO UPDATE SET value = excluded.value, sealed = excluded.sealed`,
};

/** Does an ordinary commit (rows, and what is recent) in one statement, and settles what is recent in another one. Each inserts into a
 *  view, whose trigger does everything in one transaction. A statement goes to a thread and back, and a commit of about forty rows spent
 *  half its time on that. */
export const AT_ONCE_SQL = {
  // Temporary: of this connection, not of the file.
  prepare: `CREATE TEMP VIEW at_once (row_count, row_fields, row_bytes, id, sealed) AS SELECT 0, 0, 0, 0, 0;
    CREATE TEMP TRIGGER commit_at_once INSTEAD OF INSERT ON at_once BEGIN
      ${ofColumns(WRITE_SQL.rows, "row")};
      SELECT RAISE(ABORT, '${MOVED}') WHERE changes() <> new.row_count;
      INSERT INTO recent (id, sealed) VALUES (new.id, new.sealed);
    END;
    CREATE TEMP VIEW settled (row_count, row_fields, row_bytes, run_fields, run_bytes, vector_fields, vector_bytes,
      counter_fields, counter_bytes) AS SELECT 0, 0, 0, 0, 0, 0, 0, 0, 0;
    CREATE TEMP TRIGGER settle_at_once INSTEAD OF INSERT ON settled BEGIN
      ${ofColumns(WRITE_SQL.rows, "row")};
      SELECT RAISE(ABORT, '${MOVED}') WHERE changes() <> new.row_count;
      ${ofColumns(LOG_SQL.insert, "run")};
      ${ofColumns(WRITE_SQL.vectors, "vector")};
      ${WRITE_SQL.forgetRecent};
      ${ofColumns(WRITE_SQL.counters, "counter")};
    END`,
  commit: "INSERT INTO at_once VALUES (?1, ?2, ?3, ?4, ?5)",
  settle: "INSERT INTO settled VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)",
};

/** The same statement in a trigger, whose values come as columns. */
function ofColumns(sql: string, name: string): string {
  return sql.replaceAll("?1", `new.${name}_fields`).replaceAll("?2", `new.${name}_bytes`);
}

function vectorSql(table: "vectors" | "floors"): string {
  return `INSERT INTO ${table} (partition, actor, seq, sealed)
    SELECT m.value ->> 1, m.value ->> 2, m.value ->> 3, substr(?2, m.value ->> 0, 4) FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (partition, actor) DO UPDATE SET seq = excluded.seq, sealed = excluded.sealed`;
}
