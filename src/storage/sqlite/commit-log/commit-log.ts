import { join } from "node:path";
import { setImmediate as endOfTurn } from "node:timers/promises";
import { removePath, syncDirectory } from "../../../platform.ts";
import { closeAll } from "../../close-all.ts";
import { Semaphore } from "../../mutex.ts";
import { DiskFullError } from "../../store.ts";
import { dataFileIn, sizeOf } from "../files.ts";
import { writeCounter } from "../write-counter.ts";
import type { LogEntry } from "./frames.ts";
import { OpenSegment, randomId, type Segment } from "./segment.ts";
import { damagedCommitLog, type FlushPosition, isCompleteAfter, type Stream, trim } from "./streams.ts";

// A write-ahead log that all stores of a node share, as in Cassandra: their commits become durable together, in one sequential write.
//
// The first frame of each segment declares every stream with its last seq. So recovery detects every missing commit, unless the commit
// was in the very last frame, which may have been torn.

/** A segment is twice the used size of its predecessor, within these limits, so a quiet node preallocates little. */
const SEGMENT_BYTES_MIN = 2 ** 16;
const SEGMENT_BYTES_MAX = 2 ** 23;
/** The next segment is prepared when this share of the current one is used. */
const ROTATE_AT_SHARE = 3 / 4;
/** Flushes use libuv's four threads, and the log's own writes must find one free. */
const FLUSHES_AT_ONCE = 2;

export interface CommitLogOptions {
  /** The data directory of the node. */
  readonly nodeDir: string;
  readonly folder: string;
  /** The file with the number of the newest segment that has a frame (write-counter.ts). */
  readonly counter: string;
  /** Above this total size, the stores that still need the oldest segment are asked to flush. */
  readonly bytesMax: number;
  /** The current segment is replaced this long after a flush, so that deleted values leave the disk. */
  readonly rotateAfterMs: number;
}

/** The state recovered from an earlier run. */
export interface Recovered {
  readonly segments: readonly Segment[];
  readonly streams: Map<number, Stream>;
  /** True if the operator had the segments discarded. */
  readonly isDiscarded: boolean;
}

/** The log can't accept a commit now, and has stored no part of it. The store can still write directly to its own file. */
export class LogUnavailableError extends Error {
  override name = "LogUnavailableError";
}

interface PendingWrite {
  readonly stream: Stream;
  /** Null to declare the stream. */
  readonly payload: Buffer | null;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

export class CommitLog {
  readonly #options: CommitLogOptions;
  readonly #streams: Map<number, Stream>;
  readonly #isDiscarded: boolean;
  /** All segments before the current one, the oldest first. */
  #older: readonly Segment[];
  /** Null until this run writes its first frame: the end of an earlier run's segment may be torn. */
  #current: OpenSegment | null = null;
  #next: OpenSegment | null = null;
  #lastNumber: number;
  #rotateAtBytes = 0;
  #rotation: NodeJS.Timeout | undefined;
  #preparing: Promise<void> | null = null;
  /** Chains counter writes and segment removals, in order. Commits don't wait for them. */
  #housekeeping: Promise<unknown> = Promise.resolve();
  #writing: Promise<void> | null = null;
  readonly #waiting: PendingWrite[] = [];
  #failure: { readonly cause: unknown } | null = null;
  #isClosed = false;
  readonly flushes: Semaphore = new Semaphore(FLUSHES_AT_ONCE);

  constructor(options: CommitLogOptions, { segments, streams, isDiscarded }: Recovered) {
    this.#options = options;
    this.#older = segments;
    this.#streams = streams;
    this.#isDiscarded = isDiscarded;
    this.#lastNumber = segments.at(-1)?.number ?? 0;
  }

  /** Does the log know of a store in this folder that was not closed cleanly? */
  hasStreamOf(folder: string): boolean {
    return [...this.#streams.values()].some((stream) => stream.folder === folder);
  }

  /** Called by a store that opens. Returns the stream that the store's flush position names, with the commits after the
   *  flush position; null if there is nothing to replay. The flush position must be durable. Throws DamagedError if
   *  commits are missing. */
  claim(folder: string, position: FlushPosition | null, flushSoon: () => void): Stream | null {
    const stream = (position && this.#streams.get(position.stream)) ?? null;
    // The log has each commit before the file does. Only its last frame may have been dropped as torn.
    if (position && stream && stream.lastSeq < position.seq - 1)
      throw damagedCommitLog(
        this.#options.folder,
        `it is older than ${dataFileIn(join(this.#options.nodeDir, folder))}`,
      );
    if (position && stream) trim(stream, position.seq);
    if (position && !(stream ? isCompleteAfter(stream, position.seq) : this.#isDiscarded))
      throw damagedCommitLog(
        this.#options.folder,
        `it lacks commits of ${dataFileIn(join(this.#options.nodeDir, folder))}`,
      );
    for (const other of this.#streams.values()) if (other !== stream && other.folder === folder) this.end(other);
    return stream && Object.assign(stream, { folder, flushSoon });
  }

  /** Resolves when a new stream is declared on disk. Only then may a flush position name it. Rejects like `append`. */
  async begin(folder: string, flushSoon: () => void): Promise<Stream> {
    const stream: Stream = { id: randomId(), folder, lastSeq: 0, unflushed: [], flushSoon };
    await this.#enqueue(stream, null);
    return stream;
  }

  /** Resolves when the commit is durable; its seq is the stream's `lastSeq` then. A stream has one commit in flight at a time. Rejects
   *  with LogUnavailableError, or with an error after which the log's content is unknown (I13). */
  append(stream: Stream, payload: Buffer): Promise<void> {
    return this.#enqueue(stream, payload);
  }

  /** To be called when the store's file durably has the commits up to this seq. */
  flushed(stream: Stream, seq: number): void {
    trim(stream, seq);
    this.#collect();
  }

  /** To be called when no durable flush position names the stream any more. */
  end(stream: Stream): void {
    this.#streams.delete(stream.id);
    this.#collect();
  }

  #enqueue(stream: Stream, payload: Buffer | null): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ stream, payload, resolve, reject });
      this.#writing ??= this.#keepWriting();
    });
  }

  async #keepWriting(): Promise<void> {
    // The other stores that commit in this turn of the event loop share the write.
    await (this.#streams.size > 1 ? endOfTurn() : undefined);
    do {
      if (!this.#current && !this.#next && !this.#failure) await this.#prepare();
      const batch = this.#waiting.splice(0);
      try {
        await this.#write(batch);
        for (const { resolve } of batch) resolve();
      } catch (error) {
        const isKnown = error instanceof LogUnavailableError || error instanceof DiskFullError;
        if (!isKnown) this.#failure ??= { cause: error };
        for (const { reject } of batch) reject(isKnown ? new LogUnavailableError(error.message) : error);
        if (this.#waiting.length === 0) break;
      }
    } while (this.#waiting.length > 0 || this.#next);
    this.#writing = null;
  }

  async #write(batch: readonly PendingWrite[]): Promise<void> {
    if (this.#failure) throw this.#failure.cause;
    const segment = this.#next ?? this.#current;
    if (!segment) throw new LogUnavailableError("no segment could be created");
    const isFirst = segment !== this.#current;
    const entries = isFirst ? Array.from(this.#streams.values(), declarationOf) : [];
    for (const { stream, payload } of batch)
      entries.push(
        payload ? { kind: "commit", stream: stream.id, seq: stream.lastSeq + 1, payload } : declarationOf(stream),
      );
    await segment.append(entries);
    for (const { stream, payload } of batch)
      if (payload) stream.unflushed.push({ seq: ++stream.lastSeq, payload, segment });
      else this.#streams.set(stream.id, stream);
    if (isFirst) await this.#switchTo(segment);
    if (segment.usedBytes < this.#rotateAtBytes) return;
    // If no segment can be created, this one grows, and the next attempt comes later.
    this.#rotateAtBytes = 2 * segment.usedBytes;
    void this.#prepare();
  }

  /** Creates the next segment, unless there is one. Never rejects: on failure the log continues with the current segment. */
  #prepare(): Promise<void> {
    if (this.#next || this.#isClosed) return Promise.resolve();
    this.#preparing ??= this.#createNext()
      .catch(() => {})
      .finally(() => {
        this.#preparing = null;
        if (this.#next && !this.#isClosed) this.#writing ??= this.#keepWriting();
      });
    return this.#preparing;
  }

  async #createNext(): Promise<void> {
    await this.#endOrphans();
    const sizeBytesMax = Math.min(SEGMENT_BYTES_MAX, this.#options.bytesMax / 8);
    const { usedBytes = 0, frames = 1 } = this.#current ?? {};
    const sizeBytes = Math.floor(Math.max(SEGMENT_BYTES_MIN, Math.min(sizeBytesMax, 2 * usedBytes)));
    this.#next = await OpenSegment.create(this.#options.folder, ++this.#lastNumber, sizeBytes, usedBytes / frames);
  }

  async #switchTo(segment: OpenSegment): Promise<void> {
    const previous = this.#current;
    this.#current = segment;
    this.#next = null;
    this.#rotateAtBytes = ROTATE_AT_SHARE * segment.sizeBytes;
    clearTimeout(this.#rotation);
    this.#rotation = undefined;
    this.#housekeeping = this.#housekeeping.then(() => writeCounter(this.#options.counter, segment.number));
    await previous?.close();
    if (previous) this.#older = [...this.#older, previous];
    this.#removeFlushed();
    const [oldest] = this.#older;
    if (this.#older.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) <= this.#options.bytesMax) return;
    for (const { unflushed, flushSoon } of this.#streams.values())
      if (unflushed[0]?.segment.number === oldest?.number) flushSoon?.();
  }

  #collect(): void {
    this.#removeFlushed();
    if (this.#isClosed) return;
    this.#rotation ??= setTimeout(() => {
      this.#rotation = undefined;
      void this.#prepare();
    }, this.#options.rotateAfterMs).unref();
  }

  /** A removal needs no fsync: if a segment reappears after a crash, recovery skips its commits. */
  #removeFlushed(): void {
    // Until this run has declared the streams, they are recorded only in the older segments.
    if (!this.#current || this.#failure) return;
    const needed = new Set<number>();
    for (const { unflushed } of this.#streams.values()) for (const { segment } of unflushed) needed.add(segment.number);
    this.#remove(this.#older.filter(({ number }) => !needed.has(number)));
    this.#older = this.#older.filter(({ number }) => needed.has(number));
  }

  /** Failures are ignored: the next start removes any segment that is left. */
  #remove(segments: readonly Segment[]): void {
    for (const { path } of segments)
      this.#housekeeping = this.#housekeeping.then(() => removePath(path)).catch(() => {});
  }

  /** Ends the streams of stores that were removed, so that they don't pin segments for ever. */
  async #endOrphans(): Promise<void> {
    for (const stream of [...this.#streams.values()]) {
      if (stream.flushSoon) continue;
      const isGone = (await sizeOf(dataFileIn(join(this.#options.nodeDir, stream.folder)))) === null;
      if (isGone && !stream.flushSoon) this.#streams.delete(stream.id);
    }
  }

  /** To be called after the last store has closed. If all closed cleanly, no segment is left. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#rotation);
    await this.#preparing;
    await this.#writing;
    const opened = [this.#current, this.#next].filter((segment) => segment !== null);
    await closeAll([...opened.map((segment) => () => segment.close()), () => this.#endOrphans()]);
    await this.#housekeeping;
    if (this.#streams.size > 0 || this.#older.length + opened.length === 0) return;
    await removeCounter(this.#options);
    this.#remove([...this.#older, ...opened]);
    await this.#housekeeping;
  }
}

/** Must be called before the newest segment is removed. Otherwise the next start would report that segment as missing. */
export async function removeCounter({
  nodeDir,
  counter,
}: Pick<CommitLogOptions, "nodeDir" | "counter">): Promise<void> {
  await removePath(counter);
  await syncDirectory(nodeDir);
}

function declarationOf({ id, lastSeq, folder }: Stream): LogEntry {
  return { kind: "declaration", stream: id, seq: lastSeq, payload: Buffer.from(folder) };
}
