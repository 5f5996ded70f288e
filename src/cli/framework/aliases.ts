import type { Command } from "commander";
import { present } from "../../core/kernel/assert.ts";
import { ARGUMENTS, COMMANDS } from "../../runtime/config/aliases.ts";
import { healthCommand } from "../cluster/cluster-commands.ts";
import { membersCommand } from "../cluster/member-commands.ts";

// Commands under the names that people know from other systems (src/runtime/config/aliases.ts).

const MAKE: Readonly<Record<(typeof COMMANDS)[keyof typeof COMMANDS], (line: string) => Command>> = {
  health: healthCommand,
  members: membersCommand,
};

/** @param line such as `cluster join` */
function commandOf(program: Command, line: string): Command {
  return line.split(" ").reduce(
    (parent, name) =>
      present(
        parent.commands.find((one) => one.name() === name),
        `${line} is a command`,
      ),
    program,
  );
}

export function addNamesElsewhere(program: Command): void {
  for (const [line, own] of Object.entries(COMMANDS)) {
    const [name = "", ...parents] = line.split(" ").reverse();
    const command = MAKE[own](line).name(name).description(`the same as \`starling ${own}\``);
    commandOf(program, parents.reverse().join(" ")).addCommand(command.helpGroup("Names of other systems:"));
  }
}

/** Lets commands of ours say what they take to those who know them from other systems. */
export function addHints(program: Command): void {
  for (const [line, hint] of Object.entries(ARGUMENTS))
    commandOf(program, line).showHelpAfterError(`${hint}\n(--help shows the arguments and options of this command)`);
}
