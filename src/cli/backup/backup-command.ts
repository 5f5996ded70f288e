import { Command, Option } from "commander";
import { withExamples } from "../framework/context.ts";
import type { OpenRestoring } from "../restore/options.ts";
import { withArchive } from "./archive-options.ts";
import { backupNowCommand } from "./backup-now.ts";
import type { VerifyOptions } from "./backup-views.ts";

/** `starling backup`: makes a backup, lists the backups in a cluster's archive, and verifies that the archive is complete. */
export function backupCommand(open: OpenRestoring): Command {
  return new Command("backup")
    .description("backups of the whole cluster in a directory or in S3")
    .addCommand(backupNowCommand())
    .addCommand(listCommand())
    .addCommand(verifyCommand(open));
}

// The code that reads archives is loaded lazily, so that all other commands start quickly.

function listCommand(): Command {
  const command = withArchive(new Command("ls"))
    .description("list the backups in an archive, the newest last; needs no running node")
    .action(async (_options, self: Command) => (await import("./backup-views.ts")).listBackups(self));
  return withExamples(
    command,
    ["all backups in a directory", "backup ls --from /backups"],
    ["of a cluster whose regions have places of their own", "backup ls --from s3://birds-eu --from s3://birds-us"],
    ["in the place that a node's configuration names", "backup ls --config starling.toml"],
  );
}

function verifyCommand(open: OpenRestoring): Command {
  const command = withArchive(new Command("verify"))
    .description(
      "check the hashes of all files of an archive; needs no running node. Exit code 1 if one is lost or damaged",
    )
    .addOption(new Option("--quick", "compare only the sizes of files, which misses changed bytes").conflicts("deep"))
    .option("--deep", "also rebuild the data of the newest backup, and compare its digests")
    .action(async (options: VerifyOptions, self: Command) =>
      (await import("./backup-views.ts")).verifyBackups(self, options, open),
    );
  return withExamples(
    command,
    ["is every file intact?", "backup verify --from /backups"],
    ["is every file there?", "backup verify --quick --from /backups"],
    [
      "once a month: does the newest backup restore the data that the cluster had?",
      "backup verify --deep --from s3://birds/backups",
    ],
  );
}
