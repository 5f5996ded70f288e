import type { Command } from "commander";
import { refuseRepeatedNames } from "./framework/repeated-options.ts";
import type { ProgramParts } from "./program.ts";
import { passSettingsDown, rootCommand } from "./root-command.ts";

// Loads only the command that a command line names, because loading all commands takes longer than most of them run.

type Load = (parts: ProgramParts) => Promise<Command>;

/** The commands of program.ts, except `cluster`: its aliases and hints are added to the whole program. */
const COMMAND_LOADERS: ReadonlyMap<string, Load> = new Map<string, Load>([
  ["dev", async (parts) => (await import("./demo/dev-command.ts")).devCommand(parts.main)],
  ["new", async () => (await import("./new/new-command.ts")).newCommand()],
  ["version", async (parts) => (await import("./version-command.ts")).versionCommand(parts.version)],
  ["node", async (parts) => (await import("./node/node-command.ts")).nodeCommand(parts.runNode, parts.waitFor)],
  ["config", async () => (await import("./config/config-command.ts")).configCommand()],
  ["apply", async () => (await import("./apply/apply-command.ts")).applyCommand()],
  ["reload", async () => (await import("./config/reload-command.ts")).reloadCommand()],
  ["keys", async () => (await import("./security/keys-command.ts")).keysCommand()],
  ["alarms", async () => (await import("./observe/alarms-command.ts")).alarmsCommand()],
  ["home", async () => (await import("./homes/home-command.ts")).homeCommand()],
  ["rebalance", async () => (await import("./homes/rebalance-command.ts")).rebalanceCommand()],
  ["move", async () => (await import("./homes/move-command.ts")).moveCommand()],
  ["backup", async (parts) => (await import("./backup/backup-command.ts")).backupCommand(parts.openRestoring)],
  ["restore", async (parts) => (await import("./restore/command.ts")).restoreCommand(parts.openRestoring)],
  ["status", async () => (await import("./cluster/cluster-commands.ts")).statusCommand("status")],
  ["health", async () => (await import("./cluster/cluster-commands.ts")).healthCommand("health")],
  ["sync", async () => (await import("./cluster/cluster-commands.ts")).syncCommand()],
  ["repair", async () => (await import("./cluster/repair-command.ts")).repairCommand()],
  ["stock", async () => (await import("./cluster/stock-command.ts")).stockCommand()],
  ["wait", async () => (await import("./cluster/wait-command.ts")).waitCommand()],
  ["members", async () => (await import("./cluster/member-commands.ts")).membersCommand("members")],
  ["rtt", async () => (await import("./cluster/member-commands.ts")).rttCommand()],
  ["reach", async () => (await import("./cluster/member-commands.ts")).reachCommand()],
  ["init", async (parts) => (await import("./node/join-commands.ts")).initCommand(parts.version)],
  ["join", async () => (await import("./node/join-commands.ts")).joinCommand()],
  ["leave", async () => (await import("./cluster/decommission-commands.ts")).leaveCommand()],
  ["drain", async () => (await import("./cluster/decommission-commands.ts")).drainCommand("drain")],
  [
    "decommission",
    async () => (await import("./cluster/decommission-commands.ts")).decommissionCommand("decommission"),
  ],
  ["maintenance", async () => (await import("./cluster/control-commands.ts")).maintenanceCommand("maintenance")],
  ["recover", async (parts) => (await import("./cluster/recover-command.ts")).recoverCommand("recover", parts.recover)],
  ["policy", async () => (await import("./conflicts/policy-command.ts")).policyCommand()],
  ["bucket", async () => (await import("./buckets/bucket-command.ts")).bucketCommand()],
  ["token", async () => (await import("./security/token-command.ts")).tokenCommand()],
  ["role", async () => (await import("./security/role-command.ts")).roleCommand()],
  ["issuer", async () => (await import("./security/issuer-command.ts")).issuerCommand()],
  ["security", async () => (await import("./security/security-command.ts")).securityCommand()],
  ["limits", async () => (await import("./security/limits-command.ts")).limitsCommand()],
  ["audit", async () => (await import("./security/audit-command.ts")).auditCommand()],
  ["upgrade", async () => (await import("./upgrade/upgrade-command.ts")).upgradeCommand()],
  ["kv", async () => (await import("./records/kv-command.ts")).kvCommand()],
  ["hold", async () => (await import("./records/hold-command.ts")).holdCommand()],
  ["doc", async () => (await import("./records/doc-command.ts")).docCommand()],
  ["import", async () => (await import("./import/command.ts")).importCommand()],
  ["export", async () => (await import("./records/export-command.ts")).exportCommand()],
  ["table", async () => (await import("./sql/table-command.ts")).tableCommand()],
  ["query", async () => (await import("./sql/query-command.ts")).queryCommand()],
  ["schema", async () => (await import("./schemas/schema-command.ts")).schemaCommand()],
  ["conflicts", async () => (await import("./conflicts/conflict-commands.ts")).conflictsCommand()],
  ["explain", async () => (await import("./conflicts/conflict-commands.ts")).explainCommand()],
  ["history", async () => (await import("./records/history-command.ts")).historyCommand()],
  ["pgp", async () => (await import("./services/pgp-command.ts")).pgpCommand()],
  ["services", async () => (await import("./services/services-command.ts")).servicesCommand()],
  ["lock", async () => (await import("./services/lock-command.ts")).lockCommand()],
  ["debug", async () => (await import("./observe/debug-command.ts")).debugCommand()],
  ["tour", async () => (await import("./demo/tour-command.ts")).tourCommand()],
]);

/** Builds a program that runs these arguments as the whole program would. */
export async function programFor(args: readonly string[], parts: ProgramParts): Promise<Command> {
  const program = rootCommand(parts.version);
  const load = loaderFor(program, args);
  if (!load) return (await import("./program.ts")).makeProgram(parts);
  refuseRepeatedNames(program.addCommand(await load(parts)));
  return passSettingsDown(program);
}

/** Returns the loader of the command that the arguments name after the global options: `kv` for `--node URL kv get b k`. Undefined if
 *  the whole program must parse them, as for `--help` or a mistyped command.
 *  @param root the command that declares the global options */
function loaderFor(root: Command, args: readonly string[]): Load | undefined {
  const [first = "", ...rest] = args;
  const option = root.options.find(({ long, short }) => long === first.split("=")[0] || short === first);
  if (!option) return COMMAND_LOADERS.get(first);
  if (option.long === "--version") return first.includes("=") ? undefined : COMMAND_LOADERS.get("version");
  if (first.includes("=")) return option.required ? loaderFor(root, rest) : undefined;
  return loaderFor(root, rest.slice(option.required ? 1 : 0));
}
