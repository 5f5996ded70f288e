import type { ProgramCommand } from "./command.ts";

/** All commands that run as programs, by their names in lower case. */
export const PROGRAM_COMMANDS: ReadonlyMap<string, ProgramCommand> = new Map(
  Object.entries({} satisfies Record<string, ProgramCommand>),
);
