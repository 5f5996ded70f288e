import { DamagedError } from "../../store-errors.ts";
import type { RecoveredSegment, Segment } from "./segment.ts";

// The streams of the commit log, one for each store, and their recovery from the segments of an earlier run.

/** The last commit of a stream that the store's file contains. Each flush saves this flush position in the file, in the
 *  same transaction. */
export interface FlushPosition {
  readonly stream: number;
  readonly seq: number;
}

export interface LoggedCommit {
  readonly seq: number;
  readonly payload: Buffer;
  readonly segment: Segment;
}

/** The commits of one store, numbered without gaps. A stream ends when its store closes with everything flushed. */
export interface Stream {
  readonly id: number;
  /** The folder of the store, relative to the node's data directory. */
  folder: string;
  lastSeq: number;
  /** The commits that may be missing from the store's file. They keep their segments from being removed. */
  unflushed: LoggedCommit[];
  /** Asks the store to flush. Null while the store isn't open. */
  flushSoon: (() => void) | null;
}

/** The file by which an operator lets a node start without its commit log. */
export const DISCARD_NAME = "discard";

export function damagedCommitLog(logFolder: string, what: string): DamagedError {
  return new DamagedError(
    `the commit log in ${logFolder} is damaged: ${what}. Acknowledged writes of the node's last seconds may be missing. Put the folder back as it was. To start without these writes, create an empty file named "${DISCARD_NAME}" in it`,
  );
}

/** Throws DamagedError if a segment has a bad frame before a valid one. */
export function recoverStreams(logFolder: string, segments: readonly RecoveredSegment[]): Map<number, Stream> {
  const streams = new Map<number, Stream>();
  for (const { entries, damagedAt, ...segment } of segments) {
    if (damagedAt !== null)
      throw damagedCommitLog(
        logFolder,
        `the checksum of the frame at byte ${damagedAt} of ${segment.path} does not match`,
      );
    for (const { kind, stream: id, seq, payload } of entries) {
      const stream = streams.get(id) ?? { id, folder: "", lastSeq: 0, unflushed: [], flushSoon: null };
      streams.set(id, stream);
      stream.lastSeq = Math.max(stream.lastSeq, seq);
      if (kind === "declaration") stream.folder = payload.toString();
      else stream.unflushed.push({ seq, payload, segment });
    }
  }
  return streams;
}

/** Forgets the commits that are already in the store's file. */
export function trim(stream: Stream, flushedSeq: number): void {
  stream.unflushed = stream.unflushed.filter(({ seq }) => seq > flushedSeq);
  stream.lastSeq = Math.max(stream.lastSeq, flushedSeq);
}

/** Whether a trimmed stream has every commit after this seq, up to the last seq that any segment records. */
export function isCompleteAfter({ unflushed, lastSeq }: Stream, flushedSeq: number): boolean {
  return unflushed.length === lastSeq - flushedSeq && unflushed.every(({ seq }, i) => seq === flushedSeq + i + 1);
}
