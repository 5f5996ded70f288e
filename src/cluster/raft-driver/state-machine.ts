import type { GroupChange } from "../../core/raft/configuration.ts";

// The interface of the replicated state machine, so that the driver knows nothing of what it replicates.

/** A committed entry. */
export interface Applied {
  readonly index: number;
  readonly term: number;
  /** The proposed bytes; empty for a change of the group that has none. */
  readonly data: Uint8Array;
  /** How the entry changes the Raft group. The core has already applied that. */
  readonly change: GroupChange | null;
}

/** What a group agrees on. Every member applies the same entries in the same order, so the result must depend on them alone: on
 *  no clock, random number or setting of this node. All methods are synchronous. */
export interface StateMachine<Result> {
  /** Return a `Result` also for a command that can't be carried out. An exception stops this node, and every other member too. */
  apply(entry: Applied): Result;
  /** Throws InputError if the bytes are no valid command. Forwarded commands are checked before they are in the log, because no
   *  member could skip them there. */
  check(data: Uint8Array): void;
  /** The present state, of at most `snapshotBytesMax`. */
  snapshot(): Uint8Array;
  /** Replaces the state by the one after `index`. Throws InputError if the bytes aren't a snapshot of this state machine. */
  restore(data: Uint8Array, index: number): void;
}
