import type { LogRecord } from "../../storage/store.ts";

// A cache of the replication log's tail, for delta push.

/** Keeps the newest log records in memory until they have been pushed, so that pushing a recent write needs no disk
 *  read. Its size in bytes is limited: a peer that is further behind is served from the store. */
export class LogTail {
  readonly #maxBytes: number;
  #records: LogRecord[] = [];
  #bytes = 0;
  #lastPos: number;

  constructor(maxBytes: number, lastPos: number) {
    this.#maxBytes = maxBytes;
    this.#lastPos = lastPos;
  }

  get lastPos(): number {
    return this.#lastPos;
  }

  append(records: readonly LogRecord[]): void {
    for (const record of records) {
      this.#records.push(record);
      this.#bytes += record.body.length;
      this.#lastPos = record.pos;
    }
    this.#dropWhile(() => this.#bytes > this.#maxBytes);
  }

  /** Drops the records up to this position, which no longer need pushing. If kept, they would be promoted to the old
   *  generation, which is the most expensive for the garbage collector: a third of its time under write load. */
  forget(upToPos: number): void {
    this.#dropWhile(({ pos }) => pos <= upToPos);
  }

  #dropWhile(isDue: (oldest: LogRecord) => boolean): void {
    let drop = 0;
    for (const record of this.#records) {
      if (!isDue(record)) break;
      this.#bytes -= record.body.length;
      drop += 1;
    }
    if (drop > 0) this.#records.splice(0, drop);
  }

  /** Records with pos > afterPos, at most `limit`; null when some of them are no longer held here. */
  after(afterPos: number, limit: number): readonly LogRecord[] | null {
    if (afterPos >= this.#lastPos) return [];
    const first = this.#records[0];
    if (!first || first.pos > afterPos + 1) return null;
    let low = 0;
    let high = this.#records.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#records[middle]?.pos ?? 0) <= afterPos) low = middle + 1;
      else high = middle;
    }
    return this.#records.slice(low, low + limit);
  }
}
