import { encodeEntryRecord, encodeSnapshotRecord, encodeStateRecord, type RaftState } from "../raft-records.ts";
import type { RaftSave } from "../raft-store.ts";
import type { Connection } from "./connection.ts";

// Makes a save one statement, and so one transaction. Each statement goes to a thread and back, which on a busy machine takes longer than
// the write itself. A save of 45 entries had 50 statements.

/** Run once for each connection, after the tables are there. */
export const PREPARE_SAVES = `
  PRAGMA temp_store = MEMORY;
  CREATE TEMP VIEW saves (state, snapshot, first, places, sealed) AS SELECT NULL, NULL, NULL, NULL, NULL;
  CREATE TEMP TRIGGER save INSTEAD OF INSERT ON saves BEGIN
    DELETE FROM entries WHERE id >= iif(new.snapshot IS NULL, new.first, 0);
    INSERT OR REPLACE INTO snapshot SELECT 0, new.snapshot WHERE new.snapshot IS NOT NULL;
    INSERT INTO entries SELECT new.first + key, substr(new.sealed, value ->> 0, value ->> 1) FROM json_each(new.places);
    INSERT OR REPLACE INTO state VALUES (0, new.state);
  END`;

/** Writes a save in one transaction. When this resolves, all of it is durable; there is never only a part of it.
 *  @returns how many bytes the snapshot and the entries took */
export async function saveAtOnce(connection: Connection, state: RaftState, change: RaftSave): Promise<number> {
  const sealed = change.entries.map(encodeEntryRecord);
  const entries = Buffer.concat(sealed);
  const snapshot = change.snapshot && encodeSnapshotRecord(change.snapshot);
  let start = 1;
  const places = sealed.map(({ length }) => {
    start += length;
    return [start - length, length];
  });
  await connection.run(
    "INSERT INTO saves VALUES (?1, ?2, ?3, ?4, ?5)",
    encodeStateRecord(state),
    snapshot,
    change.entries[0]?.index ?? null,
    JSON.stringify(places),
    entries,
  );
  return entries.length + (snapshot?.length ?? 0);
}
