import { CHECKSUM_BYTES, checksum, verifiedBodyOrThrow } from "../checksum.ts";
import type { PackedVectors } from "../store.ts";
import { DamagedError } from "../store-errors.ts";
import { Batch } from "./batch.ts";
import type { Connection } from "./connection.ts";

// The table `packed_vectors`. The first commit with packed vectors creates it, so files of the schemas up to 4
// don't have it.

/** The names of the runs are stored in place of this partition. */
const ACTORS = -1;

const SQL = {
  create: "CREATE TABLE IF NOT EXISTS packed_vectors (partition INTEGER PRIMARY KEY, sealed BLOB NOT NULL) STRICT",
  replace: `INSERT OR REPLACE INTO packed_vectors (partition, sealed)
    SELECT m.value ->> 1, substr(?2, m.value ->> 0, m.value ->> 2) FROM jsonb_each(?1) m`,
  load: "SELECT partition, sealed FROM packed_vectors ORDER BY partition",
};

/** Must run in a transaction. */
export async function writePackedVectors(connection: Connection, { actors, partitions }: PackedVectors): Promise<void> {
  await connection.exec(SQL.create);
  const batch = new Batch();
  for (const { partition, body } of actors ? [{ partition: ACTORS, body: actors }, ...partitions] : partitions)
    batch.add([checksum([partition], body), body], partition, CHECKSUM_BYTES + body.length);
  await batch.run(connection, SQL.replace);
  for (const { partition } of partitions) {
    await connection.run("DELETE FROM vectors WHERE partition = ?1", partition);
    await connection.run("DELETE FROM floors WHERE partition = ?1", partition);
  }
}

/** Rejects with DamagedError. */
export async function loadPackedVectors(connection: Connection): Promise<PackedVectors> {
  const rows = await connection.all<{ partition: number; sealed: Buffer }>(SQL.load);
  const [actors, ...partitions] = rows.map(({ partition, sealed }) => ({
    partition,
    body: verifiedBodyOrThrow(`packed_vectors: the row of partition ${partition}`, sealed, [partition]),
  }));
  if (actors?.partition !== ACTORS)
    throw new DamagedError("packed_vectors is damaged: the names of the runs are missing");
  return { actors: actors.body, partitions };
}
