import type { Command } from "commander";
import { present } from "../../kernel/assert.ts";
import { ARGUMENTS, COMMANDS } from "../../runtime/config/aliases.ts";
import { healthCommand } from "../cluster/cluster-commands.ts";
import { membersCommand } from "../cluster/member-commands.ts";

// Command aliases for users who come from other systems (src/runtime/config/aliases.ts).

const MAKE: Readonly<Record<(typeof COMMANDS)[keyof typeof COMMANDS], (line: string) => Command>> = {
  health: healthCommand,
  members: membersCommand,
};

/** @param line such as `cluster join` */
function commandOf(program: Command, line: string): Command {
  return line.split(" ").reduce(
    (parent, name) =>
      present(
        parent.commands.find((child) => child.name() === name),
        `${line} is a command`,
      ),
    program,
  );
}

export function addNamesElsewhere(program: Command): void {
  for (const [line, target] of Object.entries(COMMANDS)) {
    const [name = "", ...parents] = line.split(" ").reverse();
    const command = MAKE[target](line).name(name).description(`the same as \`starling ${target}\``);
    commandOf(program, parents.reverse().join(" ")).addCommand(command.helpGroup("Names of other systems:"));
  }
}

/** Adds a hint to the usage errors of commands whose arguments differ from those of the same command in other systems. */
export function addHints(program: Command): void {
  for (const [line, hint] of Object.entries(ARGUMENTS))
    commandOf(program, line).showHelpAfterError(`${hint}\n(--help shows the arguments and options of this command)`);
}
