import { Command } from "commander";
import { contextOf, withExamples } from "../framework/context.ts";
import { refuseTogether } from "../framework/exclusive-options.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { YES } from "../output/consent.ts";
import type { ApplyOptions } from "./apply-file.ts";
import { findFile, USUAL_NAMES } from "./find-file.ts";

/** `starling apply`: makes a cluster's configuration match a file. */
export function applyCommand(): Command {
  const command = new Command("apply")
    .description(
      "show how the cluster differs from a file that declares buckets, schemas, policies, roles, issuers, tables, homes and limits, and apply the difference",
    )
    .argument("[file]", `TypeScript, JavaScript, YAML or JSON (default: ${USUAL_NAMES})`)
    .option("--dry-run", "show the difference and check that it can be applied, but change nothing")
    .option(
      "--check",
      "only show the difference; exit code 1 if there is something to apply. The right to read is enough",
    )
    .option("--prune", "also remove the configuration that the file doesn't declare; records are never deleted")
    .option("--allow-breaking", "also apply changes of schemas that refuse edits of old devices, or of stored records")
    .option("--as-written", "accept new rights and columns that look like mistakes, such as a * in a key pattern")
    .option(...YES)
    .option("--reason <text>", "the reason for the changes, which is stored with each of them")
    .action(async (named: string | undefined, options: ApplyOptions, self: Command) => {
      const file = findFile(named);
      if (file === null)
        throw new CliError(
          EXIT.usage,
          `there is no ${USUAL_NAMES} here: name a file, or write one with \`starling config export\``,
        );
      await (await import("./apply-file.ts")).applyFile(contextOf(self), file, options);
    });
  refuseTogether(command, ["check"], ["dryRun", "allowBreaking", "asWritten", "yes", "reason"]);
  return withExamples(
    command,
    ["the file of this folder", "apply"],
    ["see what would change in production", "apply --dry-run --node https://eu.example.com:7001"],
    ["in CI: fail unless the cluster has exactly what the file declares", "apply cluster.yaml --check --prune"],
  );
}
