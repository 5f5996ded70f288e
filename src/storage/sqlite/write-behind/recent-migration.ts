import { Reader } from "../../../kernel/bytes.ts";
import { CHECKSUM_BYTES, verifiedBody, verifiedBodyOrThrow } from "../../checksum.ts";
import { type Commit, commitOf, type StoredRow } from "../../store.ts";
import type { Connection } from "../connection.ts";
import { type ActorNames, decodeRecords, readVectors, vectorEntries } from "../log-codec.ts";

// The migration of the table `recent`, where versions without a commit log kept their last commits. These go into the first memtable,
// so that a store also opens on a full disk. The first flush empties the table.
//
// The body of a row there is the length of the vectors (32 bits), the vectors and the log records. Rows and their length may follow.

const LENGTH_BYTES = 4;
/** An extra field in the checksum that marks a commit with rows. */
const WITH_ROWS = "with rows";

/** Rejects with DamagedError. */
export async function loadRecentCommits(connection: Connection, names: ActorNames): Promise<Commit[]> {
  const stored = await connection.all<{ id: number; sealed: Buffer }>("SELECT id, sealed FROM recent ORDER BY id");
  return stored.map(({ id, sealed }) => {
    const plain = verifiedBody(sealed, [id]);
    const body = plain ?? verifiedBodyOrThrow("the newest part of the log", sealed, [id, WITH_ROWS]);
    const logAt = LENGTH_BYTES + sealed.readUInt32LE(CHECKSUM_BYTES);
    const rowsEnd = plain ? body.length : body.length - LENGTH_BYTES;
    const rowsAt = plain ? rowsEnd : rowsEnd - sealed.readUInt32LE(sealed.length - LENGTH_BYTES);
    const vectors = new Map<number, number>();
    readVectors(body.subarray(LENGTH_BYTES, logAt), vectors);
    return commitOf({
      vectors: vectorEntries(vectors, names),
      log: decodeRecords(body.subarray(logAt, rowsAt), names),
      rows: decodeRows(body.subarray(rowsAt, rowsEnd)),
    });
  });
}

function decodeRows(bytes: Uint8Array): StoredRow[] {
  const input = new Reader(bytes);
  const rows: StoredRow[] = [];
  while (input.left > 0)
    rows.push({
      bucket: input.text(),
      key: input.text(),
      slot: input.uint(),
      conflict: input.u8() === 1,
      body: input.bytes(),
    });
  return rows;
}
