import type { ActorId } from "../../kernel/ids.ts";
import type { HighWater } from "../check-commit.ts";
import type { FlushPosition } from "./commit-log/streams.ts";

// The writer's cached state, in a file of its own so that the modules that share it form no cycle.

/** What the writer knows besides the content of the tables. */
export interface WriterState {
  /** The actors of the file and of the memtables. They are numbered from 1, without gaps. */
  readonly actorNames: Map<number, ActorId>;
  readonly actorNumbers: Map<ActorId, number>;
  file: FileState;
}

/** The state of the file after the last flush. */
export interface FileState {
  readonly counters: Counters;
  /** The number of actors in the file. */
  readonly actors: number;
  /** Null if the file contains all commits, and so needs no commit log. */
  readonly position: FlushPosition | null;
  /** The schema version in the file's header. */
  readonly version: number;
  /** The number of flushes so far (write-counter.ts). */
  readonly writes: number;
}

export interface Counters extends HighWater {
  readonly logRecords: number;
  readonly logBytes: number;
}

export const COUNTERS = ["lastPos", "lastJournalSeq", "logRecords", "logBytes"] as const;
/** The row of the table `counters` that counts the flushes. Earlier releases leave it as it is. */
export const WRITES_COUNTER = "writes";
/** The two rows of the table `counters` that hold the flush position. Their stored names call it a "mark". */
export const POSITION_COUNTERS = { stream: "markStream", seq: "markSeq" } as const;
