import type { HardState, Saved } from "../core/raft/core.ts";
import type { Entry, Snapshot } from "../core/raft/log.ts";
import { InputError } from "../kernel/assert.ts";

// The interface of Raft's stable storage: hard state, log and snapshot.

/** Identifies the owner of a log. Without it, a log copied to another node would bind that node to votes that it never cast. */
export interface RaftIdentity {
  readonly cluster: string;
  readonly node: string;
  /** The id of the log itself: 32 lower-case hex digits, chosen at random by the code that creates the log. A replacement log doesn't
   *  remember the votes and entries of the previous log, and this id distinguishes the two. */
  readonly instance: string;
}

export type RaftLoad =
  /** No log has been created here. */
  | { readonly kind: "nothing" }
  | {
      readonly kind: "whole";
      readonly identity: RaftIdentity;
      /** How many times the log was loaded, including this time. No two loads have the same number. */
      readonly life: number;
      readonly saved: Saved;
    }
  /** Some saved data is missing or changed. The rest must not be used: a node whose log lost its tail would vote as if the log were
   *  complete ("Protocol-aware recovery", 2018). */
  | { readonly kind: "damaged"; readonly reason: string };

export type WholeRaftLoad = Extract<RaftLoad, { readonly kind: "whole" }>;

/** What one step of the Raft state machine needs to persist. */
export interface RaftSave {
  /** Null if it didn't change. */
  readonly hardState: HardState | null;
  /** Replaces the stored snapshot and all stored entries. */
  readonly snapshot: Snapshot | null;
  /** These replace the stored entries from the first entry's index on. */
  readonly entries: readonly Entry[];
}

/** The durable state of a Raft member. The caller makes one call at a time. A call rejects with DiskFullError if the disk is full:
 *  nothing has changed then, and the caller may retry. After any other rejection (except with InputError) the state of
 *  the disk is unknown, and all later calls reject with the same error (I13). */
export interface RaftStore {
  load(): Promise<RaftLoad>;
  /** Creates the log with its first state. Rejects with InputError if there is a log already, even a damaged one, or if the instance is
   *  malformed. After this, the log must be loaded before it is used. */
  create(identity: RaftIdentity, saved: Saved): Promise<void>;
  /** Replaces whatever is stored (a log, a damaged log, or nothing) with a new log and its first state. After a crash, either the old
   *  log is intact or the new log is. After this, the log must be loaded before it is used. */
  replace(identity: RaftIdentity, saved: Saved): Promise<void>;
  /** Marks the loaded log as unusable. Each later load returns `damaged` with this reason, until `replace`. */
  giveUp(reason: string): Promise<void>;
  /** Saves the snapshot, then the entries, then the hard state. Resolves when all of it is durable. The save is atomic across a
   *  crash. */
  save(change: RaftSave): Promise<void>;
  /** Replaces the entries up to `snapshot.index` by the snapshot. Later entries stay. */
  compact(snapshot: Snapshot): Promise<void>;
  close(): Promise<void>;
}

export function cannotCreate(load: RaftLoad): InputError {
  return load.kind === "damaged"
    ? new InputError("damaged", `there is a Raft log here already, and it is damaged: ${load.reason}`)
    : new InputError(
        "raft-exists",
        "this node belongs to a group already: to bootstrap or join another one, start it with an empty data directory",
      );
}
