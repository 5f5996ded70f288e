import { createHash, randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { type Command, Option } from "commander";
import type { Archive, ClusterBackups } from "../../cluster/backup/archive/archive.ts";
import { InputError } from "../../kernel/assert.ts";
import { resolveSettings } from "../../runtime/config/resolve.ts";
import type { Values } from "../../runtime/config/settings.ts";
import { type Target, TargetError } from "../../runtime/env/backup-target.ts";
import { readConfigFile } from "../config/config-file.ts";
import { outputOf } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { textIfThere } from "../framework/text-file.ts";

// The options that name an archive of backups, and the code that opens it.

export interface OpenedArchive {
  /** Reads all places as a single archive. */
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
    .option("--key-file <file>", "file with the key that encrypts the backups (default: backup.key_file)")
    .option("--cluster <name>", "the cluster's name or id, if several clusters have backups there")
    .addOption(new Option("--config <file>", "TOML file with settings, for the defaults").env("STARLING_CONFIG"));
}

/** Opens the archive that the options of a command name. No node is contacted.
 *  @param excludedId the id of a cluster whose backups are used only if `--cluster` names it, or if there are no others */
export async function openArchive(command: Command, excludedId?: string): Promise<OpenedArchive> {
  const { from, keyFile, cluster, config } = command.opts<
    Record<"keyFile" | "cluster" | "config", string | undefined> & { from?: readonly string[] }
  >();
  const environment = new Map(
    Object.entries(process.env).filter((entry): entry is [string, string] => entry[1] !== undefined),
  );
  const { values } = resolveSettings({
    ...(config && { file: readConfigFile(config) }),
    environment,
    flags: new Map(),
  });
  const locations = from ?? [values["backup.to"]];
  const place = locations.join(", ");
  if (locations.includes(""))
    throw new CliError(
      EXIT.usage,
      "say where the backups are: --from /backups, or --config with a file that sets backup.to",
    );
  // Loaded lazily, so that all other commands start quickly.
  const { Archive } = await import("../../cluster/backup/archive/archive.ts");
  const { mergeTargets } = await import("../../cluster/backup/archive/merged-targets.ts");
  const { parseBackupKey } = await import("../../cluster/backup/archive/encryption.ts");
  const { realArchives } = await import("../../runtime/env/real/backup-targets/targets.ts");
  const { makeAead } = await import("../../runtime/env/real/aead.ts");
  const text = textIn(keyFile ?? values["backup.key_file"]);
  const key = text === null ? null : parseBackupKey(text);
  const places = new Map(locations.map((location) => [location, realArchives.open(location)]));
  const target = mergeTargets([...places.values()]);
  const clusters = await Archive.clusters({ archives: realArchives }, target);
  if (clusters.length === 0) throw new CliError(EXIT.notFound, `there are no backups in ${place}`);
  const sha256 = (bytes: Uint8Array): Uint8Array => new Uint8Array(createHash("sha256").update(bytes).digest());
  const env = { sha256, aead: makeAead(() => randomBytes(12)), archives: realArchives };
  const opened = clusters.filter(({ id, folder }) => !key || new Archive(env, target, id, key).folder === folder);
  if (opened.length === 0)
    throw new CliError(EXIT.notFound, `no backup in ${place} is encrypted with this key: is it the right --key-file?`);
  const isRequested = ({ id, name, folder }: ClusterBackups): boolean => [id, name, folder].includes(cluster ?? id);
  // The folder of unencrypted backups is named after the cluster's id.
  const inFolder = opened.filter(({ folder }) => folder === cluster);
  const candidates = inFolder.length > 0 ? inFolder : opened.filter(isRequested);
  const [chosen, ...others] = candidates.length > 1 ? withoutCluster(candidates, excludedId) : candidates;
  if (chosen === undefined || others.length > 0) {
    const names = clustersText(chosen ? [chosen, ...others] : opened);
    const mistyped = chosen ? "" : `there are no backups of a cluster ${cluster}: `;
    throw new CliError(EXIT.usage, `${mistyped}choose which backups in ${place} you mean with --cluster: ${names}`);
  }
  const encrypted = inFolder.length > 0 ? opened.filter((other) => other !== chosen && isRequested(other)) : [];
  if (encrypted.length > 0)
    outputOf(command).note(`these encrypted backups of the same cluster are not read: ${clustersText(encrypted)}`);
  if (places.size > 1) await checkPlaces(command, places, chosen);
  const archive = new Archive(env, target, chosen.id, key, chosen.folder);
  return { archive, places, cluster: { id: chosen.id, name: chosen.name }, hasKey: key !== null, values };
}

/** Checks each place separately. Otherwise a mistyped place would go unnoticed, and the command would miss its newer backups. */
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
  const others = all.filter((backups) => backups.id !== id);
  return others.length > 0 ? others : all;
}

/** A restored cluster often has the same name as the original, so the times of their backups distinguish them. */
function clustersText(all: readonly ClusterBackups[]): string {
  const names = all.map(({ name, folder }) => `${folder} (${name})`);
  const times = all.map(({ lastMs }) => new Date(lastMs).toISOString());
  return `${names.join(", ")}. Their newest backups are from ${times.join(", ")}`;
}

function textIn(path: string): string | null {
  if (path === "") return null;
  const text = textIfThere(path);
  if (text === null) throw new CliError(EXIT.usage, `there is no file ${path}`);
  return text;
}

/** Runs a command that reads an archive, so that problems with the archive or its place aren't reported as wrong arguments. */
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

/** Rewords the error: its "this node" is the reader inside this process, but an operator would take it for a node of the cluster. */
function keyText({ message }: InputError): string {
  const [fact = message] = message.replace(/^this node /, "this command ").split(". Add a line");
  return `${fact}. Name the key file that the nodes have, with --config or --security.key_file. Nothing is written`;
}
