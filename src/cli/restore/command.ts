import { Command, Option } from "commander";
import { fromOption, openArchive, readingArchive } from "../backup/archive-options.ts";
import { effectiveSettings, withSettings } from "../config/config-sources.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { refuseRepeats } from "../framework/repeated-options.ts";
import { YES } from "../output/consent.ts";
import { formatCount } from "../output/format.ts";
import { restoreInto } from "./into.ts";
import { missingObjectsText, namesOf, type OpenRestoring, type RestoreOptions, requestSenderOf } from "./options.ts";
import { restoreShards } from "./shards.ts";

// `starling restore`: reads the options, and chooses the kind of restore.

/** For each option that selects a kind of restore, the other options that it accepts. */
const OPTIONS_BY_KIND = {
  into: ["at", "tokens", "reopen", "later", "without", "dryRun", "yes"],
  shards: ["at", "reopen", "yes", "force"],
  bucket: ["at", "prefix", "record", "changed", "exact", "dryRun", "yes"],
  offer: [],
} as const satisfies Record<string, readonly (keyof RestoreOptions)[]>;

const OPTIONS: readonly (readonly [string, string])[] = [
  ["--at <time>", "as of this time: 2026-05-31T14:03:00Z, or 20m for twenty minutes ago (default: the newest)"],
  ["--cluster <name>", "the cluster's name or id, if several clusters have backups there"],
  ["--key-file <file>", "file with the key that encrypts the backups (default: backup.key_file)"],
  ["--into <directory>", "create the data directory of the first node of a new cluster"],
  ["--tokens", "with --into: clients' tokens stay valid in the new cluster"],
  ["--reopen", "with --into or --shards: reopen counters with bounds at their restored values"],
  ["--later <shards>", "with --into: homes or shards (us, eu.8-15) that other nodes get, by --shards"],
  ["--without <shards>", "with --into: homes or shards whose backups are lost. They start empty"],
  ["--shards <shards>", "restore what --later left out to a node of the new cluster (node.data_dir)"],
  ["--force", "with --shards: also if the time or the backups differ from those of --into, or the shards are restored"],
  ["--bucket <name>", "restore records of this bucket into the live cluster (--node), as new writes"],
  ["--prefix <text>", "with --bucket: only keys that begin with this text"],
  ["--record <key>", "with --bucket: only this record, also if it was changed since"],
  ["--changed", "with --bucket: also set back records that were changed since"],
  ["--exact", "with --bucket: as it was. Records that were changed are set back, later ones are deleted"],
  ["--dry-run", "with --bucket: only print what would change, which may trigger a backup. With --into: only check"],
  YES,
  ["--offer", "give the live cluster (--node) the changes that only the backups have"],
];

export function restoreCommand(open: OpenRestoring): Command {
  const command = withSettings(
    new Command("restore").description(
      "restore backups: a whole cluster, records of a bucket, or the last writes of a lost node",
    ),
  );
  command.addOption(fromOption());
  for (const [flags, about] of OPTIONS) {
    const option = new Option(flags, about);
    // `--from` may be repeated, so users try to repeat other options, too.
    refuseRepeats(command.addOption(option), option);
  }
  command.action(async (options: RestoreOptions, self: Command) => {
    checkTogether(options);
    await readingArchive(async () => {
      if (options.into !== undefined) await restoreInto(open, { ...options, into: options.into }, self);
      else if (options.shards !== undefined) await restoreShards(open, { ...options, shards: options.shards }, self);
      // Loaded lazily, so that all other commands start quickly.
      else if (options.bucket !== undefined)
        await (await import("./bucket.ts")).restoreBucket(open, { ...options, bucket: options.bucket }, self);
      else await restoreOffer(open, self);
    });
  });
  return withExamples(
    command,
    ["all nodes are lost: a new cluster", "restore --from /backups --into data --cluster.name birds2"],
    ["what would come back of a bucket", "restore --from /backups --at 20m --bucket shop --dry-run"],
    ["the last writes of a lost node", "restore --from s3://backups/birds --offer"],
  );
}

function checkTogether(options: RestoreOptions): void {
  if (options.record !== undefined && options.prefix !== undefined)
    throw new CliError(EXIT.usage, "--record and --prefix can't be used together. Nothing is written");
  const kinds = Object.keys(OPTIONS_BY_KIND) as (keyof typeof OPTIONS_BY_KIND)[];
  const [kind, ...others] = kinds.filter((name) => options[name] !== undefined);
  if (kind === undefined || others.length > 0)
    throw new CliError(
      EXIT.usage,
      "say what to restore: --into DIRECTORY, --bucket NAME, or --offer. Nothing is written",
    );
  const foreign = Object.values(OPTIONS_BY_KIND)
    .flat()
    .find((name) => options[name] !== undefined && !(OPTIONS_BY_KIND[kind] as readonly string[]).includes(name));
  if (foreign !== undefined)
    throw new CliError(EXIT.usage, `${flagOf(foreign)} can't be used with --${kind}. Nothing is written`);
}

function flagOf(name: string): string {
  return `--${name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** `starling restore --offer`: gives the live cluster the changes that only the backups have, such as the last writes of a lost node. */
async function restoreOffer(open: OpenRestoring, self: Command): Promise<void> {
  const { out, client } = contextOf(self);
  const { archive } = await openArchive(self);
  const restoring = await open(effectiveSettings(self, true).values);
  const { lacking = [], ...offered } = await restoring.offer(archive, requestSenderOf(client));
  const { leftOut = [], waiting } = offered;
  const losses = [
    ...(waiting > 0
      ? [
          `${formatCount(waiting)} changes are left out, because they depend on others that are in no log. See what is missing with ` +
            "--bucket NAME --dry-run, which also reads the rows of backups",
        ]
      : []),
    ...(lacking.length > 0 ? [missingObjectsText(lacking, "no node that can be reached has either")] : []),
    ...leftOut,
  ];
  out.outcome({ ...offered, ...(lacking.length > 0 && { lackingObjects: namesOf(lacking) }) }, losses, () => {
    out.line(
      offered.taken === 0 && losses.length === 0
        ? "the cluster had everything that is in the log of these backups"
        : `the cluster took ${formatCount(offered.taken)} changes that only the backups had`,
    );
  });
}
