import { assert } from "../../kernel/assert.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { LogRecord, LogSurvey, VectorEntry } from "../store.ts";
import { damagedLog } from "../store-errors.ts";
import type { MemoryLogRecord } from "./image.ts";
import { LazySorted } from "./lazy-sorted.ts";

// The replication log of the in-memory store.

/** The log of a memory store, sorted by position, and by partition and actor. */
export class MemoryLog {
  readonly #ordered = new LazySorted<MemoryLogRecord>((a, b) => a.pos - b.pos);
  readonly #ofActor = new Map<string, LazySorted<MemoryLogRecord>>();
  readonly #names = new Set<string>();
  readonly #awaiting = new Set<MemoryLogRecord>();
  #bytes = 0;

  /** Throws InternalError if a record begins at the same seq as another record of its actor. */
  checkNew(records: readonly LogRecord[]): void {
    const names = new Set<string>();
    for (const record of records) {
      const name = nameOf(record);
      assert(!this.#names.has(name) && !names.has(name), `log record ${record.pos} repeats "${name}"`);
      names.add(name);
    }
  }

  add(record: MemoryLogRecord): void {
    const actorName = `${record.partition} ${record.actor}`;
    this.#names.add(nameOf(record));
    this.#ordered.add(record);
    let ofActor = this.#ofActor.get(actorName);
    if (!ofActor) {
      ofActor = new LazySorted<MemoryLogRecord>((a, b) => a.first - b.first);
      this.#ofActor.set(actorName, ofActor);
    }
    ofActor.add(record);
    if (record.awaits) this.#awaiting.add(record);
    this.#bytes += record.body.length;
  }

  cut(upTo: readonly VectorEntry[]): void {
    for (const { partition, actor, seq } of upTo) {
      const ofActor = this.#ofActor.get(`${partition} ${actor}`);
      const truncated = ofActor?.list().slice(
        0,
        ofActor.firstIndex(({ last }) => last > seq),
      );
      for (const record of truncated ?? []) this.#remove(record);
    }
  }

  /** Removes the damaged records at these positions. */
  drop(positions: readonly number[] = []): void {
    if (positions.length === 0) return;
    for (const record of this.list().filter(({ pos, isSound }) => !isSound && positions.includes(pos)))
      this.#remove(record);
  }

  #remove(record: MemoryLogRecord): void {
    this.#names.delete(nameOf(record));
    this.#ordered.remove(record);
    this.#ofActor.get(`${record.partition} ${record.actor}`)?.remove(record);
    this.#awaiting.delete(record);
    this.#bytes -= record.body.length;
  }

  survey(): LogSurvey {
    const damaged = this.list().flatMap(({ pos, isSound }) => (isSound ? [] : [pos]));
    return { sound: this.list().filter(({ isSound }) => isSound), damaged };
  }

  list(): readonly MemoryLogRecord[] {
    return this.#ordered.list();
  }

  awaiting(): LogRecord[] {
    return [...this.#awaiting]
      .filter(({ isSound }) => isSound)
      .sort((a, b) => a.pos - b.pos)
      .map(soundRecord);
  }

  readFrom(afterPos: number, limit: number, maxBytes: number): LogRecord[] {
    const start = this.#ordered.firstIndex(({ pos }) => pos > afterPos);
    return readPage(this.#ordered.list(), start, limit, maxBytes);
  }

  readOf(partition: number, actor: ActorId, fromSeq: number, limit: number, maxBytes: number): LogRecord[] {
    const records = this.#ofActor.get(`${partition} ${actor}`);
    if (!records) return [];
    const start = records.firstIndex(({ last }) => last >= fromSeq);
    return readPage(records.list(), start, limit, maxBytes);
  }

  actors(): Pick<LogRecord, "partition" | "actor">[] {
    const firsts = [...this.#ofActor.values()].flatMap((records) => records.list().slice(0, 1));
    return firsts.map(({ partition, actor }) => ({ partition, actor }));
  }

  get bytes(): number {
    return this.#bytes;
  }

  size(): { records: number; bytes: number; oldestAtMs: number | null } {
    const oldest = this.list().find(({ isSound }) => isSound);
    return { records: this.#ordered.size, bytes: this.#bytes, oldestAtMs: oldest?.atMs ?? null };
  }
}

function nameOf({ partition, actor, first }: LogRecord): string {
  return `${partition} ${actor} ${first}`;
}

function readPage(records: readonly MemoryLogRecord[], start: number, limit: number, maxBytes: number): LogRecord[] {
  const page: LogRecord[] = [];
  let bytes = 0;
  for (let at = start; at < records.length && page.length < limit; at++) {
    const record = records[at] as MemoryLogRecord;
    bytes += record.body.length;
    if (page.length > 0 && bytes > maxBytes) break;
    page.push(soundRecord(record));
  }
  return page;
}

/** Returns the record as it was committed. Throws DamagedError if it is marked as damaged. */
function soundRecord({ isSound, ...record }: MemoryLogRecord): LogRecord {
  if (!isSound) throw damagedLog(record.pos, record.pos);
  return record;
}
