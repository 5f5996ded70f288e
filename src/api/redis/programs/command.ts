import type { Context, LocalShard, ProgramRecords } from "../../../db/api.ts";
import type { Words } from "../command-reader.ts";
import type { Reply } from "../replies.ts";
import type { Budget } from "../scripts/budget.ts";

// A command that is no call on a single key, because what it writes depends on what it reads elsewhere. It runs as a
// program at a node that has its keys, alone or as a part of a transaction.

export interface ProgramCommand {
  /** As in KeyCommand. */
  readonly arity: number;
  /** True if the command may write. */
  readonly isWrite: boolean;
  /** True if another program, such as a script, may call the command. */
  readonly isCallable: boolean;
  /** The words that name keys. Takes the words after the command's name. Throws ReplyError. */
  keysIn(args: Words): Words;
  /** Runs inside the writer, perhaps more than once; only the last run counts. If it throws, the command has written
   *  nothing. A ReplyError is then its reply, and any other error fails the whole transaction. */
  run(args: Words, program: Program): Reply;
}

/** What a running command can do. */
export interface Program {
  readonly local: LocalShard;
  readonly context: Context;
  readonly bucket: string;
  readonly records: ProgramRecords;
  readonly budget: Budget;
  /** A random number for this command, which is the same in each run. */
  seed(): number;
  /** Runs a command, which sees the program's earlier writes. A command that is refused has written nothing, and its
   *  reply is the error. Throws only if the budget is used up. */
  call(words: Words, isReadOnly?: boolean): Reply;
}
