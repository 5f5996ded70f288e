import { BOUND } from "./row-batch.ts";
import { POSITION_COUNTERS } from "./writer-state.ts";

// The SQL of a flush. Each statement writes many rows at once (batch.ts, row-batch.ts).

const BOUND_ROWS = `SELECT r.id FROM json_each(?1) m CROSS JOIN rows r ON r.bucket = ?3 AND r.key = ${BOUND.key}`;

/** The statements of a flush. ?1 is a JSON array of rows, each `[offset of its bytes, ...fields]`; ?2 holds the bytes of all rows
 *  (Batch). The first three take the values of a RowBatch. `WHERE true` tells SQLite that ON belongs to the INSERT. */
export const WRITE_SQL = {
  // The slot of a key doesn't change, so an update leaves the slot index alone (twice as fast). A row that is stored with
  // another slot is damaged: the update skips it, the writer notices that from the count of changes, and replaces the row.
  rows: `INSERT INTO rows (bucket, key, slot, conflict, sealed)
    SELECT ?3, ${BOUND.key}, ${BOUND.slot}, ${BOUND.conflict}, ${BOUND.sealed} FROM json_each(?1) m WHERE true
    ON CONFLICT (bucket, key) DO UPDATE SET conflict = excluded.conflict, sealed = excluded.sealed
    WHERE slot = excluded.slot`,
  removeMovedRows: `DELETE FROM rows WHERE id IN (${BOUND_ROWS} WHERE r.slot <> ${BOUND.slot})`,
  deleteRows: `DELETE FROM rows WHERE id IN (${BOUND_ROWS})`,
  keysInSlot: `SELECT id, key FROM rows INDEXED BY rows_by_slot WHERE slot = ?1 AND bucket = ?2`,
  deleteRow: `DELETE FROM rows WHERE id = ?1`,

  actors: `INSERT INTO actors (id, name) SELECT m.value ->> 1, m.value ->> 2 FROM jsonb_each(?1) m WHERE ?2 IS NOT NULL`,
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
  forgetPosition: `DELETE FROM counters WHERE name IN ('${POSITION_COUNTERS.stream}', '${POSITION_COUNTERS.seq}')`,
};

function vectorSql(table: "vectors" | "floors"): string {
  return `INSERT INTO ${table} (partition, actor, seq, sealed)
    SELECT m.value ->> 1, m.value ->> 2, m.value ->> 3, substr(?2, m.value ->> 0, 4) FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (partition, actor) DO UPDATE SET seq = excluded.seq, sealed = excluded.sealed`;
}
