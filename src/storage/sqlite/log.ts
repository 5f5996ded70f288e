import { assert } from "../../kernel/assert.ts";
import { CHECKSUM_BYTES, checksum, verifiedBody } from "../checksum.ts";
import type { LogRecord, VectorEntry } from "../store.ts";
import { damagedLog } from "../store-errors.ts";
import { Batch } from "./batch.ts";
import type { Connection } from "./connection.ts";
import {
  type ActorNames,
  decodeRecords,
  nameOf,
  placeName,
  type RecordFilter,
  type RecordSpan,
  recordIn,
  spansOf,
} from "./log-codec.ts";
import type { LogPart } from "./write-behind/memtable.ts";
import type { WriterState } from "./writer-state.ts";

// The replication log on disk, as sorted groups into which the memtables (write-behind/memtable.ts) are flushed.

// The table has groups of one actor's records in one partition, one row each. Records that were flushed together form
// blocks of consecutive positions, so that a reader by position needs one block at a time.
export const BLOCK_RECORDS = 1_024;
const BLOCK_BYTES = 1 << 20;

/** Groups per read. If all partitions are written to, a group has a few dozen records. A group has at most
 *  BLOCK_BYTES. */
const GROUPS_AT_ONCE = 16;

export const COLUMNS = "id, partition, actor, first, last, low, high, block, records, bytes, awaits, sealed";

export const LOG_SQL = {
  insert: `INSERT INTO log (partition, actor, first, last, low, high, block, records, bytes, awaits, sealed)
    SELECT m.value ->> 1, m.value ->> 2, m.value ->> 3, m.value ->> 4, m.value ->> 5, m.value ->> 6, m.value ->> 7,
      m.value ->> 8, m.value ->> 9, m.value ->> 10, substr(?2, m.value ->> 0, m.value ->> 11) FROM jsonb_each(?1) m`,
  /** The groups that a truncation up to seq ?3 affects. Bodies are read only for groups that extend beyond that seq. */
  toCut: `SELECT id, partition, actor, first, last, low, high, block, records, bytes, awaits,
      CASE WHEN last > ?3 THEN sealed END AS sealed FROM log WHERE partition = ?1 AND actor = ?2 AND first <= ?3`,
  remove: `DELETE FROM log WHERE id IN (SELECT value FROM json_each(?1))`,
  /** The groups of the first block that has a record above position ?1. */
  after: `SELECT ${COLUMNS} FROM log WHERE high > ?1 AND block =
    (SELECT block FROM log WHERE block > ?1 AND high > ?1 AND block <= ?2 ORDER BY block LIMIT 1)`,
  // One actor's groups don't overlap: the first that reaches ?3 is the last one to begin at or before it, or the next.
  of: `SELECT ${COLUMNS} FROM log WHERE partition = ?1 AND actor = ?2 AND first >= coalesce(
      (SELECT max(first) FROM log WHERE partition = ?1 AND actor = ?2 AND first <= ?3), ?3)
    AND last >= ?3 AND block <= ?4 ORDER BY first LIMIT ?5`,
  nextActor: `SELECT partition, actor FROM log WHERE (partition, actor) >= (?1, ?2) ORDER BY partition, actor LIMIT 1`,
  oldest: `SELECT ${COLUMNS} FROM log WHERE block = (SELECT min(block) FROM log) ORDER BY low LIMIT 1 OFFSET ?1`,
  awaiting: `SELECT ${COLUMNS} FROM log INDEXED BY log_awaiting WHERE awaits = 1`,
};

export interface GroupColumns {
  readonly id: number;
  readonly partition: number;
  readonly actor: number;
  /** Seqs. */
  readonly first: number;
  readonly last: number;
  /** Positions. */
  readonly low: number;
  readonly high: number;
  readonly block: number;
  readonly records: number;
  /** The total size of the records' bodies. */
  readonly bytes: number;
  readonly awaits: number;
  readonly sealed: Buffer;
}

type Group = Omit<GroupColumns, "id" | "sealed">;

function fieldsOf(group: Group, actor: string): (number | string)[] {
  const { partition, first, last, low, high, block, records, bytes, awaits } = group;
  return [partition, first, last, low, high, block, records, bytes, awaits, actor];
}

// ---- writing

/** Turns records, sorted by position, into the groups that LOG_SQL.insert puts into the table. */
export function sortedGroups(names: ActorNames, records: readonly RecordSpan[]): Batch {
  const groups = new Batch(records.reduce((sum, { start, end }) => sum + CHECKSUM_BYTES + end - start, 0));
  for (const block of blocksOf(records)) {
    const high = block.at(-1)?.pos ?? 0;
    for (const group of groupsOf(block)) addGroup(groups, group, high, names);
  }
  return groups;
}

function* blocksOf(records: readonly RecordSpan[]): Generator<readonly RecordSpan[]> {
  let start = 0;
  let bytes = 0;
  for (let i = 0; i < records.length; i++) {
    const record = records[i] as RecordSpan;
    bytes += bodyBytes(record);
    if (i === start || (bytes <= BLOCK_BYTES && i - start < BLOCK_RECORDS)) continue;
    yield records.slice(start, i);
    start = i;
    bytes = bodyBytes(record);
  }
  if (start < records.length) yield records.slice(start);
}

function groupsOf(records: readonly RecordSpan[]): Iterable<readonly RecordSpan[]> {
  const groups = new Map<number, RecordSpan[]>();
  for (const record of records) {
    const name = placeName(record.partition, record.actor);
    const group = groups.get(name);
    if (group) group.push(record);
    else groups.set(name, [record]);
  }
  return groups.values();
}

function addGroup(batch: Batch, records: readonly RecordSpan[], block: number, names: ActorNames): void {
  const isNext = ({ first }: RecordSpan, i: number): boolean => i === 0 || first > (records[i - 1]?.last ?? 0);
  assert(records.every(isNext), "an actor's records come in the order of their seqs, each once (I2)");
  const [lowest] = records;
  const highest = records.at(-1);
  if (!lowest || !highest) return;
  const { partition, actor, first, pos: low } = lowest;
  const group: Group = {
    partition,
    actor,
    first,
    last: highest.last,
    low,
    high: highest.pos,
    block,
    records: records.length,
    bytes: totalBytes(records),
    awaits: Number(records.some(({ awaits }) => awaits)),
  };
  const body = concatRecords(records);
  const crc = checksum(fieldsOf(group, nameOf(actor, names)), body);
  batch.add([crc, body], ...Object.values(group), CHECKSUM_BYTES + body.length);
}

function bodyBytes({ bodyAt, end }: RecordSpan): number {
  return end - bodyAt;
}

function totalBytes(records: readonly RecordSpan[]): number {
  return records.reduce((sum, record) => sum + bodyBytes(record), 0);
}

function concatRecords(records: readonly RecordSpan[]): Uint8Array {
  const [only] = records;
  if (only && records.length === 1) return only.bytes.subarray(only.start, only.end);
  const bytes = Buffer.allocUnsafe(records.reduce((sum, { start, end }) => sum + end - start, 0));
  let at = 0;
  for (const record of records) {
    bytes.set(record.bytes.subarray(record.start, record.end), at);
    at += record.end - record.start;
  }
  return bytes;
}

/** Removes the records of an actor in a partition up to a seq. Returns how much was removed. Rejects with DamagedError. */
export async function cutLog(
  connection: Connection,
  { actorNumbers, actorNames }: WriterState,
  { partition, actor, seq }: VectorEntry,
): Promise<{ records: number; bytes: number }> {
  const number = actorNumbers.get(actor);
  if (number === undefined) return { records: 0, bytes: 0 };
  const touched = await connection.all<GroupColumns>(LOG_SQL.toCut, partition, number, seq);
  const cut = { records: 0, bytes: 0 };
  const remainders = new Batch();
  for (const group of touched) {
    const kept = group.last > seq ? spansOf(bodyOf(group, actorNames)).filter(({ last }) => last > seq) : [];
    cut.records += group.records - kept.length;
    cut.bytes += group.bytes - totalBytes(kept);
    addGroup(remainders, kept, group.block, actorNames);
  }
  await connection.run(LOG_SQL.remove, JSON.stringify(touched.map(({ id }) => id)));
  await remainders.run(connection, LOG_SQL.insert);
  return cut;
}

// ---- reading

/** Null if the checksum does not match. */
export function soundBodyOf(group: GroupColumns, names: ActorNames): Uint8Array | null {
  const actor = names.get(group.actor);
  return actor === undefined ? null : verifiedBody(group.sealed, fieldsOf(group, actor));
}

/** Throws DamagedError if the checksum does not match. */
function bodyOf(group: GroupColumns, names: ActorNames): Uint8Array {
  const body = soundBodyOf(group, names);
  if (!body) throw damagedLog(group.low, group.high);
  return body;
}

function recordsOf(group: GroupColumns, names: ActorNames): LogRecord[] {
  return decodeRecords(bodyOf(group, names), names);
}

/** The file's undamaged records that removed a dot which the vector did not cover, sorted by position. */
export async function awaitingRecords(connection: Connection, names: ActorNames): Promise<LogRecord[]> {
  const groups = (await connection.all<GroupColumns>(LOG_SQL.awaiting)).filter((group) => soundBodyOf(group, names));
  const records = groups.flatMap((group) => recordsOf(group, names)).filter(({ awaits }) => awaits);
  return records.sort((a, b) => a.pos - b.pos);
}

/** A point-in-time view of the log: the records that were in memtables at that time, and the earlier records in the file. */
export class LogView {
  readonly #names: ActorNames;
  readonly #unflushed: readonly LogPart[];
  readonly #flushedPos: number;

  constructor({ actorNames, file }: WriterState, unflushed: readonly LogPart[]) {
    this.#names = actorNames;
    this.#unflushed = unflushed;
    this.#flushedPos = file.counters.lastPos;
  }

  async after(connection: Connection, pos: number, limit: number, maxBytes: number): Promise<LogRecord[]> {
    const page = new BoundedRecords(limit, maxBytes);
    for (let from = pos; !page.isFull;) {
      const groups = await connection.all<GroupColumns>(LOG_SQL.after, from, this.#flushedPos);
      const [group] = groups;
      if (!group) break;
      const records = groups
        .flatMap((blockGroup) => recordsOf(blockGroup, this.#names))
        .filter((record) => record.pos > pos);
      page.add(records.sort((a, b) => a.pos - b.pos));
      from = group.block;
    }
    return page.add(this.#unflushedAfter(pos)).records;
  }

  async of(
    connection: Connection,
    of: { readonly partition: number; readonly number: number; readonly fromSeq: number },
    limit: number,
    maxBytes: number,
  ): Promise<LogRecord[]> {
    const { partition, number, fromSeq } = of;
    const page = new BoundedRecords(limit, maxBytes);
    const groupsAtOnce = Math.min(GROUPS_AT_ONCE, Math.ceil(limit / GROUPS_AT_ONCE));
    for (let from = fromSeq; !page.isFull;) {
      const groups = await connection.all<GroupColumns>(
        LOG_SQL.of,
        partition,
        number,
        from,
        this.#flushedPos,
        groupsAtOnce,
      );
      const last = groups.at(-1);
      if (!last) break;
      for (const group of groups) {
        if (page.isFull) break;
        page.add(recordsOf(group, this.#names).filter((record) => record.last >= fromSeq));
      }
      from = last.last + 1;
    }
    return page.add(this.#unflushedAfter(0, { partition, actor: number, fromSeq })).records;
  }

  async oldest(connection: Connection): Promise<LogRecord | null> {
    for (let damaged = 0; ; damaged++) {
      const [group] = await connection.all<GroupColumns>(LOG_SQL.oldest, damaged);
      if (group && !soundBodyOf(group, this.#names)) continue;
      const [oldest = null] = group ? recordsOf(group, this.#names) : this.#unflushedAfter(0);
      return oldest;
    }
  }

  /** Decodes lazily, because most readers reach their limit before the last record, or even before the first. */
  *#unflushedAfter(pos: number, filter?: RecordFilter): Generator<LogRecord> {
    for (const { log, lastPos } of this.#unflushed)
      if (lastPos > pos) for (const span of spansOf(log, filter)) if (span.pos > pos) yield recordIn(span, this.#names);
  }
}

/** Collects records up to a limit on their number and bytes, but always at least one. */
class BoundedRecords {
  readonly records: LogRecord[] = [];
  readonly #limit: number;
  #bytesLeft: number;
  isFull = false;

  constructor(limit: number, maxBytes: number) {
    this.#limit = limit;
    this.#bytesLeft = maxBytes;
  }

  add(more: Iterable<LogRecord>): this {
    if (this.isFull) return this;
    for (const record of more) {
      this.#bytesLeft -= record.body.length;
      if (this.#bytesLeft < 0 && this.records.length > 0) this.isFull = true;
      else this.isFull = this.records.push(record) >= this.#limit;
      if (this.isFull) break;
    }
    return this;
  }
}

/** The actors with records in the file. An actor with a damaged number is left out: the check of the log finds its records. */
export async function actorsInLog(
  connection: Connection,
  names: ActorNames,
): Promise<Pick<LogRecord, "partition" | "actor">[]> {
  const actors: Pick<LogRecord, "partition" | "actor">[] = [];
  for (let [partition, from] = [0, 0]; ;) {
    const [next] = await connection.all<{ partition: number; actor: number }>(LOG_SQL.nextActor, partition, from);
    // A damaged index may lead backwards.
    if (!next || (next.partition - partition || next.actor - from) < 0) return actors;
    const actor = names.get(next.actor);
    if (actor) actors.push({ partition: next.partition, actor });
    [partition, from] = [next.partition, next.actor + 1];
  }
}
