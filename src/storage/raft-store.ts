import { InputError } from "../core/kernel/assert.ts";
import type { HardState, Saved } from "../core/raft/core.ts";
import type { Entry, Snapshot } from "../core/raft/log.ts";

// The interface of Raft's stable storage: hard state, log and snapshot.

/** Says whose log this is. If a log were copied to another node, that node would otherwise keep promises that it never gave. */
export interface RaftIdentity {
  readonly cluster: string;
  readonly node: string;
  /** The id of the log itself: 32 lower-case hex digits, drawn at random by the code that creates it. A log that a node begins anew keeps
   *  no promises of the log before, and this id tells the two apart. */
  readonly instance: string;
}

export type RaftLoad =
  /** Nobody has created a log here. */
  | { readonly kind: "nothing" }
  | {
      readonly kind: "whole";
      readonly identity: RaftIdentity;
      /** How many times the log was loaded, including this time. No two loads have the same number. */
      readonly life: number;
      readonly saved: Saved;
    }
  /** Something that was saved isn't there as it was. The rest must not be used: a log that lost its end would vote as if it were whole
   *  ("Protocol-aware recovery", 2018). */
  | { readonly kind: "damaged"; readonly reason: string };

export type WholeRaftLoad = Extract<RaftLoad, { readonly kind: "whole" }>;

/** What one step of the Raft state machine wants to be durable. */
export interface RaftSave {
  /** Null if it didn't change. */
  readonly hardState: HardState | null;
  /** Replaces everything that is there. */
  readonly snapshot: Snapshot | null;
  /** Replace what is there from the first entry's index on. */
  readonly entries: readonly Entry[];
}

/** The durable part of a member of a Raft group. The caller makes one call at a time. A call rejects with DiskFullError if there is no
 *  room: nothing has changed then, and the caller may try the same again. After any other rejection (except with InputError) the state of
 *  the disk is unknown, and all later calls reject with the same error (I13). */
export interface RaftStore {
  load(): Promise<RaftLoad>;
  /** Creates the log with its first state. Rejects with InputError if there is a log already, even a damaged one, or if the instance is
   *  malformed. After this, the log must be loaded before it is used. */
  create(identity: RaftIdentity, saved: Saved): Promise<void>;
  /** Puts a new log with a first state in place of whatever is there: a log, a damaged one, or nothing. After a crash, either the old log
   *  is there as it was, or the new one. After this, the log must be loaded before it is used. */
  replace(identity: RaftIdentity, saved: Saved): Promise<void>;
  /** Marks the loaded log as unusable. Each later load returns `damaged` with this reason, until `replace`. */
  giveUp(reason: string): Promise<void>;
  /** Saves the snapshot, then the entries, then the hard state. Resolves when all of it is durable. After a crash, all of it is there or
   *  nothing. */
  save(change: RaftSave): Promise<void>;
  /** Replaces the entries up to `snapshot.index` by the snapshot. Later entries stay. */
  compact(snapshot: Snapshot): Promise<void>;
  close(): Promise<void>;
}

export function cannotCreate(found: RaftLoad): InputError {
  return found.kind === "damaged"
    ? new InputError("damaged", `there is a Raft log here already, and it is damaged: ${found.reason}`)
    : new InputError(
        "raft-exists",
        "this node belongs to a group already: to let it found or join another one, give it an empty data directory",
      );
}
