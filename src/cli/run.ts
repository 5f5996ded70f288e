import { type Command, CommanderError } from "commander";
import { InputError } from "../kernel/assert.ts";
import { Ended } from "./ending.ts";
import { CliError, EXIT } from "./exit.ts";
import { nodeCommand } from "./node-command.ts";
import type { ProgramParts } from "./program.ts";
import { passSettingsDown, rootCommand } from "./root-command.ts";

/** Runs a command line; never throws. @returns the exit code */
export async function runProgram(argv: readonly string[], parts: ProgramParts): Promise<number> {
  try {
    await (await programFor(argv, parts)).parseAsync([...argv]);
    return EXIT.ok;
  } catch (error) {
    // Commander has said by itself what was wrong, or printed the help that was asked for.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    if (error instanceof CliError) return tell(error.message, error.exitCode);
    if (error instanceof InputError) return tell(error.message, EXIT.usage);
    // What the command was at would go on until it is done.
    if (error instanceof Ended) process.exit(error.exitCode);
    throw error;
  }
}

/** A node would keep all other commands in memory for as long as it runs, so it doesn't load them. */
async function programFor([, , name]: readonly string[], parts: ProgramParts): Promise<Command> {
  if (name !== "node") return (await import("./program.ts")).makeProgram(parts);
  return passSettingsDown(rootCommand(parts.version).addCommand(nodeCommand(parts.runNode, parts.waitFor)));
}

function tell(message: string, exitCode: number): number {
  for (const line of message.split("\n")) process.stderr.write(`starling: ${line}\n`);
  return exitCode;
}
