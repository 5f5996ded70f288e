import type { ActorId } from "../../kernel/ids.ts";
import { DELTA_BYTES } from "../check-commit.ts";
import { CHECKSUM_BYTES, checksum } from "../checksum.ts";
import type { LogRecord } from "../store.ts";
import { damagedLog } from "../store-errors.ts";
import type { Connection } from "./connection.ts";
import { LOG_SQL, sortedGroups } from "./log.ts";
import { encodeRecords, spansOf } from "./log-codec.ts";

// The schema migration of the replication log, so that files of the first version open.

// Schema version 1 kept a row for each log record. Its checksummed column: CRC-32 (little-endian, like all fields),
// atMs (double), slot (32 bits), recordDelta (a signed byte), two deltas, the body.
const HEAD_BYTES = 8 + 4 + 1 + 2 * DELTA_BYTES;
/** Records per read. A body has up to a MiB, and all bodies of one read are in memory together. */
const READ_RECORDS = 256;

interface OldColumns {
  readonly pos: number;
  readonly partition: number;
  readonly first: number;
  readonly last: number;
  readonly awaits: number;
  readonly sealed: Buffer;
  readonly number: number;
  readonly name: ActorId;
}

/** Moves the records of `old_log` into `log`. The caller has begun a transaction. Rejects with DamagedError. */
export async function moveOldLog(connection: Connection): Promise<void> {
  for (let after = 0; ;) {
    const oldRows = await connection.all<OldColumns>(
      `SELECT l.*, a.id AS number, a.name FROM old_log l JOIN actors a ON a.id = l.actor
        WHERE pos > ?1 ORDER BY pos LIMIT ${READ_RECORDS}`,
      after,
    );
    const last = oldRows.at(-1);
    if (!last) return;
    const names = new Map(oldRows.map(({ name, number }) => [number, name]));
    const numbers = new Map(oldRows.map(({ name, number }) => [name, number]));
    const groups = sortedGroups(names, spansOf(encodeRecords(oldRows.map(recordOf), numbers)));
    await groups.run(connection, LOG_SQL.insert);
    after = last.pos;
  }
}

function recordOf({ pos, partition, first, last, awaits, sealed, name }: OldColumns): LogRecord {
  const head = sealed.subarray(CHECKSUM_BYTES, CHECKSUM_BYTES + HEAD_BYTES);
  const body = new Uint8Array(sealed.subarray(CHECKSUM_BYTES + HEAD_BYTES));
  const isSound =
    head.length === HEAD_BYTES &&
    checksum([pos, partition, first, last, awaits, name], head, body) === sealed.readUInt32LE(0);
  if (!isSound) throw damagedLog(pos, pos);
  return {
    pos,
    partition,
    actor: name,
    first,
    last,
    body,
    atMs: head.readDoubleLE(0),
    slot: head.readUInt32LE(8),
    recordDelta: head.readInt8(12),
    digestDelta: new Uint8Array(head.subarray(13, 13 + DELTA_BYTES)),
    inventoryDelta: new Uint8Array(head.subarray(13 + DELTA_BYTES)),
    awaits: awaits === 1,
  };
}
