import { nameOf } from "../arguments.ts";
import { EVAL_COMMANDS } from "../scripts/eval.ts";
import type { ProgramCommand } from "./command.ts";
import { RENAME, RENAMENX } from "./rename.ts";

/** The holder's part of WATCH: it replies with the versions of the keys, which the session keeps. */
const WATCH: ProgramCommand = {
  arity: -2,
  isWrite: false,
  isCallable: false,
  keysIn: (args) => args,
  run: (args, { records }) => args.map((key) => records.watch(nameOf(key, "a key"))),
};

/** All commands that run as programs, by their names in lower case. */
export const PROGRAM_COMMANDS: ReadonlyMap<string, ProgramCommand> = new Map(
  Object.entries({ rename: RENAME, renamenx: RENAMENX, watch: WATCH, ...EVAL_COMMANDS } satisfies Record<
    string,
    ProgramCommand
  >),
);
