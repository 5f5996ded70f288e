import type { Command } from "commander";
import { applyCommand } from "./apply/apply-command.ts";
import { backupCommand } from "./backup/backup-command.ts";
import { clusterCommands } from "./cluster/cluster-commands.ts";
import { controlCommands } from "./cluster/control-commands.ts";
import { memberCommands } from "./cluster/member-commands.ts";
import type { Recover } from "./cluster/recover-command.ts";
import { configCommand } from "./config/config-command.ts";
import { reloadCommand } from "./config/reload-command.ts";
import { conflictsCommand, explainCommand } from "./conflicts/conflict-commands.ts";
import { devCommand } from "./demo/dev-command.ts";
import { tourCommand } from "./demo/tour-command.ts";
import { addHints, addNamesElsewhere } from "./framework/aliases.ts";
import { refuseRepeatedNames } from "./framework/repeated-options.ts";
import { homeCommand } from "./homes/home-command.ts";
import { moveCommand } from "./homes/move-command.ts";
import { rebalanceCommand } from "./homes/rebalance-command.ts";
import { importCommand } from "./import/command.ts";
import { newCommand } from "./new/new-command.ts";
import type { RunNode, WaitFor } from "./node/node-command.ts";
import { nodeCommand } from "./node/node-command.ts";
import { alarmsCommand } from "./observe/alarms-command.ts";
import { debugCommand } from "./observe/debug-command.ts";
import { docCommand } from "./records/doc-command.ts";
import { exportCommand } from "./records/export-command.ts";
import { historyCommand } from "./records/history-command.ts";
import { holdCommand } from "./records/hold-command.ts";
import { kvCommand } from "./records/kv-command.ts";
import { restoreCommand } from "./restore/command.ts";
import type { OpenRestoring } from "./restore/options.ts";
import { passSettingsDown, rootCommand } from "./root-command.ts";
import { schemaCommand } from "./schemas/schema-command.ts";
import { keysCommand } from "./security/keys-command.ts";
import { lockCommand } from "./services/lock-command.ts";
import { pgpCommand } from "./services/pgp-command.ts";
import { servicesCommand } from "./services/services-command.ts";
import { queryCommand } from "./sql/query-command.ts";
import { tableCommand } from "./sql/table-command.ts";
import { versionCommand } from "./version-command.ts";

export interface ProgramParts {
  readonly version: string;
  /** The running script, with which `dev` starts its nodes. */
  readonly main: string;
  readonly runNode: RunNode;
  readonly waitFor: WaitFor;
  readonly recover: Recover;
  readonly openRestoring: OpenRestoring;
}

/** Builds the `starling` program with all its commands. A new command also needs a row in named-command.ts. */
export function makeProgram(parts: ProgramParts): Command {
  const program = rootCommand(parts.version);
  program.addCommand(newCommand());
  program.addCommand(devCommand(parts.main));
  program.addCommand(versionCommand(parts.version));
  program.addCommand(nodeCommand(parts.runNode, parts.waitFor));
  program.addCommand(configCommand());
  program.addCommand(applyCommand());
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
    schemaCommand,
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
  refuseRepeatedNames(program);
  passSettingsDown(program);
  addHints(program);
  return program;
}
