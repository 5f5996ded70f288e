import { Command, CommanderError, Option } from "commander";
import { InputError } from "../kernel/assert.ts";
import { alarmsCommand } from "./alarms-command.ts";
import { backupCommand } from "./backup-command.ts";
import { clusterCommands } from "./cluster-commands.ts";
import { configCommand } from "./config-command.ts";
import { conflictsCommand, explainCommand } from "./conflict-commands.ts";
import { DEFAULT_NODE, outputOf, withExamples } from "./context.ts";
import { controlCommands } from "./control-commands.ts";
import { debugCommand } from "./debug-command.ts";
import { devCommand } from "./dev-command.ts";
import { docCommand } from "./doc-command.ts";
import { Ended } from "./ending.ts";
import { CliError, EXIT } from "./exit.ts";
import { exportCommand } from "./export-command.ts";
import { historyCommand } from "./history-command.ts";
import { holdCommand } from "./hold-command.ts";
import { homeCommand } from "./home-command.ts";
import { importCommand } from "./import-command.ts";
import { keysCommand } from "./keys-command.ts";
import { kvCommand } from "./kv-command.ts";
import { lockCommand } from "./lock-command.ts";
import { memberCommands } from "./member-commands.ts";
import { moveCommand } from "./move-command.ts";
import { addHints, addNamesElsewhere } from "./names-elsewhere.ts";
import type { RunNode, WaitFor } from "./node-command.ts";
import { nodeCommand } from "./node-command.ts";
import { pgpCommand } from "./pgp-command.ts";
import { queryCommand } from "./query-command.ts";
import { rebalanceCommand } from "./rebalance-command.ts";
import type { Recover } from "./recover-command.ts";
import { reloadCommand } from "./reload-command.ts";
import { restoreCommand } from "./restore-command.ts";
import type { OpenRestoring } from "./restore-options.ts";
import { servicesCommand } from "./services-command.ts";
import { standardOutput } from "./standard-output.ts";
import { tableCommand } from "./table-command.ts";
import { tourCommand } from "./tour-command.ts";
import { useCertificates } from "./trust.ts";

export interface ProgramParts {
  readonly version: string;
  /** The running script, with which `dev` starts its nodes. */
  readonly main: string;
  readonly runNode: RunNode;
  readonly waitFor: WaitFor;
  readonly recover: Recover;
  readonly openRestoring: OpenRestoring;
}

const EXIT_CODES = `
Exit codes: 0 done · 1 failed, or a claim did not hold · 2 wrong arguments or configuration · 3 not found
            4 refused by the node · 5 nobody answers at the node's address · 6 the node can't do it now
            141 nobody reads the output any more

Colour and tables on a terminal, tab-separated lines elsewhere, --json for machines.`;

export function makeProgram(parts: ProgramParts): Command {
  const program = new Command("starling");
  program
    .description("Starling: a gossip-first, eventually consistent database built from CRDTs")
    .addOption(new Option("--node <url>", "the node to talk to").env("STARLING_NODE").default(DEFAULT_NODE))
    .addOption(
      new Option("--ca <file>", "PEM file: the authority that signed the certificates of https:// nodes").env(
        "STARLING_CA",
      ),
    )
    .addOption(new Option("--cert <file>", "PEM file: your client certificate; needs --key").env("STARLING_CERT"))
    .addOption(new Option("--key <file>", "PEM file: the key of your client certificate").env("STARLING_KEY"))
    .option("--token-file <file>", "file with your access token (or set STARLING_TOKEN to the token)")
    .option("--json", "print answers as JSON")
    .version(parts.version, "-v, --version", "print the version of this program")
    .configureHelp({
      showGlobalOptions: true,
      // Only those of the whole program: a parent's own options are not its subcommands'.
      visibleGlobalOptions: (command) => (command === program ? [] : [...program.options]),
    })
    .showHelpAfterError("(--help shows the arguments and options of this command)")
    .exitOverride()
    .configureOutput({ writeOut: (text) => standardOutput().write(text) })
    .addHelpText("after", EXIT_CODES)
    .hook("preAction", (_, command) => {
      useCertificates(command.optsWithGlobals());
    });
  program.addCommand(devCommand(parts.main));
  program.addCommand(versionCommand(parts.version));
  program.addCommand(nodeCommand(parts.runNode, parts.waitFor));
  program.addCommand(configCommand());
  program.addCommand(reloadCommand());
  program.addCommand(keysCommand());
  program.addCommand(alarmsCommand());
  program.addCommand(homeCommand());
  program.addCommand(rebalanceCommand());
  program.addCommand(moveCommand());
  program.addCommand(backupCommand(parts.openRestoring));
  program.addCommand(restoreCommand(parts.openRestoring));
  for (const command of [...clusterCommands(), ...memberCommands(), ...controlCommands(parts.recover, parts.version)])
    program.addCommand(command);
  const clients = [
    kvCommand,
    holdCommand,
    docCommand,
    importCommand,
    exportCommand,
    tableCommand,
    queryCommand,
    conflictsCommand,
    explainCommand,
    historyCommand,
    pgpCommand,
    servicesCommand,
    lockCommand,
    debugCommand,
    tourCommand,
  ];
  for (const make of clients) program.addCommand(make());
  addNamesElsewhere(program);
  for (const command of program.commands) inherit(command, program);
  addHints(program);
  return program;
}

function versionCommand(version: string): Command {
  const command = new Command("version")
    .description("print the version of this program, as --version does")
    .action((_options, self: Command) => {
      const out = outputOf(self);
      out.result({ version }, () => out.line(version));
    });
  return withExamples(command, ["For a script", "version --json"]);
}

/** Copies settings to the subcommands, because `addCommand` doesn't do that. */
function inherit(command: Command, from: Command): void {
  command.copyInheritedSettings(from);
  for (const child of command.commands) inherit(child, command);
}

/** Runs a command line; never throws. @returns the exit code */
export async function runProgram(argv: readonly string[], parts: ProgramParts): Promise<number> {
  try {
    await makeProgram(parts).parseAsync([...argv]);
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

function tell(message: string, exitCode: number): number {
  for (const line of message.split("\n")) process.stderr.write(`starling: ${line}\n`);
  return exitCode;
}
