import type { Op } from "../../../../crdt/index.ts";
import type { RecordChange, RecordState } from "../../../db/api.ts";
import type { Words } from "../command-reader.ts";
import type { Reply } from "../replies.ts";

// A command on one key is a pure function from the record to a reply and a change. It runs at a node that has the key.

export interface Decision {
  readonly reply: Reply;
  readonly change?: RecordChange;
}

/** A command with its arguments parsed. */
export interface Step {
  /** The operations that the command usually writes, by which limits are checked. Null if it only reads. */
  readonly ops: readonly Op[] | null;
  readonly setsTtl?: boolean;
  /** True for a write that replies with the old value, and so needs the right to read and the bucket's read level. */
  readonly showsValue?: boolean;
  /** True if the command assigns a string only to an absent key. */
  readonly creates?: boolean;
  /** Throws ReplyError. */
  decide(record: RecordState): Decision;
}

export interface KeyCommand {
  /** As in Redis: the number of words with the name and the key, or its negative if there may be more. */
  readonly arity: number;
  readonly isWrite: boolean;
  /** Takes the words after the key. Throws ReplyError. */
  parse(args: Words, name: string): Step;
}

export type KeyCommands = Readonly<Record<string, KeyCommand>>;

export function reading(arity: number, read: (record: RecordState, args: Words) => Reply): KeyCommand {
  return {
    arity,
    isWrite: false,
    parse: (args) => ({ ops: null, decide: (record) => ({ reply: read(record, args) }) }),
  };
}

export function writing(arity: number, parse: KeyCommand["parse"]): KeyCommand {
  return { arity, isWrite: true, parse };
}
