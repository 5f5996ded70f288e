import { CHECKSUM_BYTES, checksum, verifiedBody } from "../checksum.ts";
import type { SavedSums } from "../store.ts";
import { Batch } from "./batch.ts";
import type { Connection } from "./connection.ts";

// The table `changed_leaves`, which the first commit with changed leaves creates. It needs no schema version: its rows
// only shorten the replay of the log at a start, so a file without the table is complete.

const SQL = {
  create: `CREATE TABLE IF NOT EXISTS changed_leaves
    (partition INTEGER PRIMARY KEY, pos INTEGER NOT NULL, sealed BLOB NOT NULL) STRICT`,
  exists: "SELECT 1 FROM sqlite_schema WHERE name = 'changed_leaves'",
  replace: `INSERT INTO changed_leaves (partition, pos, sealed)
    SELECT m.value ->> 1, m.value ->> 2, substr(?2, m.value ->> 0, m.value ->> 3) FROM jsonb_each(?1) m WHERE true
    ON CONFLICT (partition) DO UPDATE SET pos = excluded.pos, sealed = excluded.sealed`,
  load: "SELECT partition, pos, sealed FROM changed_leaves",
};

/** Must run in a transaction. */
export async function writeChangedLeaves(connection: Connection, rows: readonly SavedSums[]): Promise<void> {
  if (rows.length === 0) return;
  await connection.exec(SQL.create);
  const batch = new Batch();
  for (const { partition, pos, body } of rows)
    batch.add([checksum([partition, pos], body), body], partition, pos, CHECKSUM_BYTES + body.length);
  await batch.run(connection, SQL.replace);
}

/** Leaves out the rows that have a bad checksum. */
export async function loadChangedLeaves(connection: Connection): Promise<SavedSums[]> {
  if ((await connection.all(SQL.exists)).length === 0) return [];
  const rows = await connection.all<{ partition: number; pos: number; sealed: Buffer }>(SQL.load);
  return rows.flatMap(({ partition, pos, sealed }) => {
    const body = verifiedBody(sealed, [partition, pos]);
    return body ? [{ partition, pos, body }] : [];
  });
}
