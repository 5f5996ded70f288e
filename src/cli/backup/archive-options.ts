import { createHash, randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { type Command, Option } from "commander";
import type { Archive, ClusterBackups } from "../../cluster/backup/archive/archive.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { resolveSettings } from "../../runtime/config/resolve.ts";
import type { Values } from "../../runtime/config/settings.ts";
import { type Target, TargetError } from "../../runtime/env/backup-target.ts";
import { readConfigFile } from "../config/config-sources.ts";
import { outputOf } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { readIfThere } from "../node/cluster-file.ts";

// The options that name an archive of backups, and the code that opens it.

export interface OpenedArchive {
  /** Reads all places as one. */
  readonly archive: Archive;
  readonly places: ReadonlyMap<string, Target>;
  readonly cluster: { readonly id: string; readonly name: string };
  readonly hasKey: boolean;
  /** All settings, without the options of the command. */
  readonly values: Values;
}

export function fromOption(): Option {
  return new Option(
    "--from <place>",
    "where the backups are: a directory, or s3://bucket/prefix; repeat it if regions have places of their own (default: backup.to)",
  ).argParser((place: string, others: readonly string[] | undefined) => [...(others ?? []), place]);
}

/** Adds the options that say which backups a command reads. */
export function withArchive(command: Command): Command {
  return command
    .addOption(fromOption())
    .option("--key-file <file>", "file with the key that seals the backups (default: backup.key_file)")
    .option("--cluster <name>", "the cluster's name or id, if several clusters have backups there")
    .addOption(new Option("--config <file>", "TOML file with settings, for the defaults").env("STARLING_CONFIG"));
}

/** Opens the archive that the options of a command name. No node is asked.
 *  @param notMeant the id of a cluster whose backups count only if `--cluster` names it, or if there are no others */
export async function openArchive(command: Command, notMeant?: string): Promise<OpenedArchive> {
  const { from, keyFile, cluster, config } = command.opts<
    Record<"keyFile" | "cluster" | "config", string | undefined> & { from?: readonly string[] }
  >();
  const environment = new Map(
    Object.entries(process.env).filter((one): one is [string, string] => one[1] !== undefined),
  );
  const { values } = resolveSettings({
    ...(config && { file: readConfigFile(config) }),
    environment,
    flags: new Map(),
  });
  const named = from ?? [values["backup.to"]];
  const place = named.join(", ");
  if (named.includes(""))
    throw new CliError(
      EXIT.usage,
      "say where the backups are: --from /backups, or --config with a file that sets backup.to",
    );
  // Loaded only here: all other commands should start at once.
  const { Archive } = await import("../../cluster/backup/archive/archive.ts");
  const { mergeTargets } = await import("../../cluster/backup/archive/merged-targets.ts");
  const { parseBackupKey } = await import("../../cluster/backup/archive/encryption.ts");
  const { realArchives } = await import("../../runtime/env/real/backup-targets/targets.ts");
  const { makeAead } = await import("../../runtime/env/real/aead.ts");
  const text = textIn(keyFile ?? values["backup.key_file"]);
  const key = text === null ? null : parseBackupKey(text);
  const places = new Map(named.map((one) => [one, realArchives.open(one)]));
  const target = mergeTargets([...places.values()]);
  const found = await Archive.clusters({ archives: realArchives }, target);
  if (found.length === 0) throw new CliError(EXIT.notFound, `there are no backups in ${place}`);
  const sha256 = (bytes: Uint8Array): Uint8Array => new Uint8Array(createHash("sha256").update(bytes).digest());
  const env = { sha256, aead: makeAead(() => randomBytes(12)), archives: realArchives };
  const opened = found.filter(({ id, folder }) => !key || new Archive(env, target, id, key).folder === folder);
  if (opened.length === 0)
    throw new CliError(EXIT.notFound, `no backup in ${place} is sealed with this key: is it the right --key-file?`);
  const isMeant = ({ id, name, folder }: ClusterBackups): boolean => [id, name, folder].includes(cluster ?? id);
  // The folder of backups without a key has the id of their cluster as its name.
  const inFolder = opened.filter(({ folder }) => folder === cluster);
  const meant = inFolder.length > 0 ? inFolder : opened.filter(isMeant);
  const [one, ...others] = meant.length > 1 ? withoutCluster(meant, notMeant) : meant;
  if (one === undefined || others.length > 0) {
    const names = clustersText(one ? [one, ...others] : opened);
    const mistyped = one ? "" : `no backups are of a cluster ${cluster}: `;
    throw new CliError(EXIT.usage, `${mistyped}choose which backups in ${place} you mean with --cluster: ${names}`);
  }
  const sealed = inFolder.length > 0 ? opened.filter((other) => other !== one && isMeant(other)) : [];
  if (sealed.length > 0)
    outputOf(command).note(`these sealed backups of the same cluster are not read: ${clustersText(sealed)}`);
  if (places.size > 1) await checkPlaces(command, places, one);
  const archive = new Archive(env, target, one.id, key, one.folder);
  return { archive, places, cluster: { id: one.id, name: one.name }, hasKey: key !== null, values };
}

/** The other places would hide a mistyped one, and the command would lack its newer backups. */
async function checkPlaces(
  command: Command,
  places: OpenedArchive["places"],
  { folder, name }: ClusterBackups,
): Promise<void> {
  for (const [place, target] of places) {
    if ((await hasFiles(target, folder)) || (await hasFiles(target, `${folder}+shards`))) continue;
    if (!place.includes("://") && !existsSync(place))
      throw new CliError(EXIT.notFound, `there is no directory ${place}: check the name, or leave this --from out`);
    outputOf(command).note(`${place} has none of these backups of ${name}, so only the other places are read`);
  }
}

async function hasFiles(target: Target, folder: string): Promise<boolean> {
  for await (const _ of target.list(folder)) return true;
  return false;
}

function withoutCluster(all: readonly ClusterBackups[], id: string | undefined): readonly ClusterBackups[] {
  const others = all.filter((one) => one.id !== id);
  return others.length > 0 ? others : all;
}

/** A restored cluster often has the name of the earlier one, so the times tell them apart. */
function clustersText(all: readonly ClusterBackups[]): string {
  const names = all.map(({ name, folder }) => `${folder} (${name})`);
  const times = all.map(({ lastMs }) => new Date(lastMs).toISOString());
  return `${names.join(", ")}. Their newest backups are from ${times.join(", ")}`;
}

function textIn(path: string): string | null {
  if (path === "") return null;
  const text = readIfThere(path);
  if (text === null) throw new CliError(EXIT.usage, `there is no file ${path}`);
  return text;
}

/** Runs a command that reads an archive. What is wrong with the archive or its place isn't wrong with the arguments. */
export async function readingArchive<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    if (error instanceof TargetError) throw new CliError(EXIT.unreachable, error.message);
    if (error instanceof InputError && /^backup-|^unknown-backup/.test(error.slug))
      throw new CliError(EXIT.failed, error.message);
    if (error instanceof InputError && error.slug === "no-bucket-key") throw new CliError(EXIT.usage, keyText(error));
    throw error;
  }
}

/** The error speaks of the node that reads the backups inside this process. An operator would look at the nodes of the cluster. */
function keyText({ message }: InputError): string {
  const [fact = message] = message.replace(/^this node /, "this command ").split(". Add a line");
  return `${fact}. Name the key file that the nodes have, with --config or --security.key_file. Nothing is written`;
}
