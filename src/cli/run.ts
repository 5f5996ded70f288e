import { inspect } from "node:util";
import { CommanderError } from "commander";
import { InputError } from "../core/kernel/assert.ts";
import { CliError, EXIT, linesOfProblem } from "./framework/exit.ts";
import { Ended } from "./framework/signals.ts";
import { nodeCommand } from "./node/node-command.ts";
import { printNotes } from "./output/output.ts";
import type { ProgramParts } from "./program.ts";
import { passSettingsDown, rootCommand } from "./root-command.ts";

/** Runs a command line. Throws only if a node breaks. @returns the exit code */
export async function runProgram(argv: readonly string[], parts: ProgramParts): Promise<number> {
  try {
    await run(argv, parts);
    return EXIT.ok;
  } catch (error) {
    // Commander has said by itself what was wrong, or printed the help that was asked for.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    if (error instanceof CliError) return tell(error.lines, error.exitCode);
    if (error instanceof InputError) return tell(linesOfProblem(error.slug, error.message), EXIT.usage);
    // What the command was at would go on until it is done.
    if (error instanceof Ended) process.exit(error.exitCode);
    // A node logs such an error itself.
    if (argv[2] === "node") throw error;
    // Node.js would print it unescaped, and it may quote a value.
    process.exit(tell(inspect(error).split("\n"), EXIT.failed));
  }
}

/** A node would keep all other commands in memory for as long as it runs, so it doesn't load them. */
async function run(argv: readonly string[], parts: ProgramParts): Promise<unknown> {
  if (argv[2] === "node") {
    const program = rootCommand(parts.version).addCommand(nodeCommand(parts.runNode, parts.waitFor));
    return passSettingsDown(program).parseAsync([...argv]);
  }
  const [{ makeProgram }, { runWithNotes }] = await Promise.all([
    import("./program.ts"),
    import("./framework/name-checks.ts"),
  ]);
  return runWithNotes(makeProgram(parts), argv);
}

function tell(lines: readonly string[], exitCode: number): number {
  printNotes(lines.map((line) => `starling: ${line}`));
  return exitCode;
}
