import type { ActorId } from "../../core/kernel/ids.ts";
import type { HighWater } from "../check-commit.ts";
import type { Recent } from "./memtable.ts";

/** What the writer knows besides the content of the tables. */
export interface WriterState {
  readonly actorNames: Map<number, ActorId>;
  readonly actorNumbers: Map<ActorId, number>;
  readonly recent: Recent;
  /** The counters include the recent parts. */
  counters: Counters;
}

export interface Counters extends HighWater {
  readonly logRecords: number;
  readonly logBytes: number;
}

export const COUNTERS = ["lastPos", "lastJournalSeq", "logRecords", "logBytes"] as const;
