import { EVAL_COMMANDS } from "../scripts/eval.ts";
import type { ProgramCommand } from "./command.ts";

/** All commands that run as programs, by their names in lower case. */
export const PROGRAM_COMMANDS: ReadonlyMap<string, ProgramCommand> = new Map(
  Object.entries({ ...EVAL_COMMANDS } satisfies Record<string, ProgramCommand>),
);
