import type { ActorId } from "../../core/kernel/ids.ts";
import type { HighWater } from "../check-commit.ts";
import type { Memtable } from "./memtable.ts";

// The writer's cached state, in a file of its own so that the modules that share it form no cycle.

/** What the writer knows besides the content of the tables. */
export interface WriterState {
  readonly actorNames: Map<number, ActorId>;
  readonly actorNumbers: Map<ActorId, number>;
  readonly recent: Memtable;
  /** The counters include the recent parts. */
  counters: Counters;
}

export interface Counters extends HighWater {
  readonly logRecords: number;
  readonly logBytes: number;
}

export const COUNTERS = ["lastPos", "lastJournalSeq", "logRecords", "logBytes"] as const;
