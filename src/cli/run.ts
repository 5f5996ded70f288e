import { inspect } from "node:util";
import { CommanderError } from "commander";
import { InputError } from "../kernel/assert.ts";
import { withSourceLines } from "../source-lines.ts";
import { CliError, EXIT, linesOfProblem } from "./framework/exit.ts";
import { Ended } from "./framework/signals.ts";
import { nodeCommand } from "./node/node-command.ts";
import { printNotes } from "./output/output.ts";
import type { ProgramParts } from "./program.ts";
import { passSettingsDown, rootCommand } from "./root-command.ts";

/** Runs a command line, and prints its errors. Throws only if a node crashes. @returns the exit code */
export async function runProgram(argv: readonly string[], parts: ProgramParts): Promise<number> {
  try {
    await run(argv, parts);
    return EXIT.ok;
  } catch (error) {
    // Commander has already printed the error, or the requested help.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    if (error instanceof CliError) return printError(error.lines, error.exitCode);
    if (error instanceof InputError) return printError(linesOfProblem(error.slug, error.message), EXIT.usage);
    // Exit now, because the command's pending work would otherwise continue until it is done.
    if (error instanceof Ended) process.exit(error.exitCode);
    // A node logs such an error itself.
    if (argv[2] === "node") throw error;
    // Node.js would print the error unescaped, and the error may quote a stored value.
    process.exit(printError(inspect(error).split("\n"), EXIT.failed));
  }
}

/** `starling node` doesn't load the other commands, because they would stay in memory for as long as the node runs. */
async function run(argv: readonly string[], parts: ProgramParts): Promise<unknown> {
  if (argv[2] === "node") {
    const program = rootCommand(parts.version).addCommand(nodeCommand(parts.runNode, parts.waitFor));
    return passSettingsDown(program).parseAsync([...argv]);
  }
  const [{ programFor }, { runWithNotes }] = await Promise.all([
    import("./named-command.ts"),
    import("./framework/name-checks.ts"),
  ]);
  return runWithNotes(await programFor(argv.slice(2), parts), argv);
}

function printError(lines: readonly string[], exitCode: number): number {
  printNotes(lines.map((line) => `starling: ${withSourceLines(line)}`));
  return exitCode;
}
