import type { Command } from "commander";
import type { Archive } from "../../cluster/backup/archive/archive.ts";
import type { BoundedCounter } from "../../cluster/backup/restore/counters.ts";
import type { RestoredShard } from "../../cluster/backup/restore/directory.ts";
import type { ClusterPlan } from "../../cluster/backup/restore/homes.ts";
import type { BackupRestorer } from "../../cluster/backup/restore/restorer.ts";
import { makeConfig } from "../../runtime/config/config.ts";
import type { Values } from "../../runtime/config/settings.ts";
import { openArchive } from "../backup/archive-options.ts";
import { effectiveSettings, lineOf } from "../config/config-sources.ts";
import { outputOf } from "../framework/context.ts";
import { saveClientAuth } from "../node/client-auth-file.ts";
import { makeOwnCluster, saveOwnCluster } from "../node/cluster-file.ts";
import { bootstrapSecurity } from "../node/credential-files.ts";
import { mustNameNoCluster } from "../node/join-commands.ts";
import { formatCount } from "../output/format.ts";
import { type Output, preview } from "../output/output.ts";
import { mustKeepTokens } from "./client-auth.ts";
import { confirmEffects, publicObjectsEffects } from "./effects.ts";
import type { SetsReport } from "./later-sets.ts";
import {
  asOfText,
  lossesOf,
  missingWrites,
  namesOf,
  noteMoment,
  type OpenRestoring,
  type RestoreOptions,
  timeOf,
} from "./options.ts";
import { beginRestore, endRestore, undoRestore } from "./unfinished-marker.ts";

const COUNTERS_SHOWN = 10;
const ENTRIES_SHOWN = 20;

/** `starling restore --into`: creates the data directory of the first node of a new cluster. */
export async function restoreInto(
  open: OpenRestoring,
  options: RestoreOptions & { readonly into: string },
  self: Command,
): Promise<void> {
  const out = outputOf(self);
  const atMs = timeOf(options, Date.now());
  self.setOptionValueWithSource("node.data_dir", options.into, "cli");
  const initial = effectiveSettings(self, true);
  mustNameNoCluster(initial.values, "a restore makes a new cluster");
  const { archive, cluster: from } = await openArchive(self);
  const restoring = await open(initial.values);
  const { later, without } = options;
  const plan = await restoring.plan(archive, atMs, { region: initial.values["node.region"], later, without });
  if (mustKeepTokens(plan, initial)) self.setOptionValueWithSource("security.clients", "tokens", "cli");
  const effective = effectiveSettings(self, plan.state.security !== undefined);
  const { values } = effective;
  const dataDir = options.into;
  const name = values["cluster.name"] ?? from.name;
  const sets = await confirmPlan(out, { restoring, archive, plan }, options);
  const writes = missingWrites(atMs, [plan, ...plan.shards]);
  if (options.dryRun) return printDryRun(out, plan, { dataDir, sets, writes });
  beginRestore(dataDir);
  const built = await build(restoring, plan, { options, self, values, name }).catch((error: unknown) => {
    undoRestore(dataDir);
    throw error;
  });
  const { id, authority, counters, leftOut, waiting, lacking, digest, records, shards } = built;
  const result = {
    cluster: { id, name, from },
    dataDir,
    asOf: asOfText(atMs, plan.newestMs),
    records,
    digest,
    counters: counters.length,
    waiting,
    // Scripts for 0.2.0 may read this list. The configuration is copied, so nothing of it can be refused.
    refused: [],
    leftOut,
    ...sets,
    ...(plan.unsure && { unsure: plan.unsure.entries }),
    authority,
    ...(lacking.length > 0 && { lackingObjects: namesOf(lacking) }),
    ...homeSummary(plan, shards),
  };
  out.outcome(result, lossesOf(dataDir, { lacking, waiting, writes }), () => {
    out.line(`${dataDir} has ${formatCount(records)} records of ${from.name}, as the new cluster ${name} (${id})`);
    noteMoment(out, atMs, plan.newestMs);
    noteUncertainConfig(out, plan);
    noteHomes(out, plan, options, archive.folder);
    for (const sentence of leftOut) out.note(sentence);
    if (options.tokens === true) noteRevocations(out, plan);
    noteCounters(out, counters, options.reopen === true);
    if (authority !== null)
      out.note(`the new cluster has a new authority: clients need ${authority} (--ca, STARLING_CA)`);
    if (values["security.clients"] === "tokens" && options.tokens !== true)
      out.note(`clients need new tokens: once the node runs, ${dataDir}/admin-token contains the first one`);
    out.note(`start its first node with: ${lineOf("node", effective, self)}`);
  });
}

/** Throws unless the operator agrees to what the new cluster exposes that the old one had closed. */
async function confirmPlan(
  out: Output,
  { plan, ...source }: { readonly restoring: BackupRestorer; readonly archive: Archive; readonly plan: ClusterPlan },
  options: RestoreOptions,
): Promise<SetsReport> {
  // Loaded lazily, so that all other commands start quickly.
  const { checkLaterSets, effectsOfSets } = await import("./later-sets.ts");
  const { laterHomes } = await import("../../cluster/backup/restore/configuration.ts");
  const plans = [plan, ...plan.shards];
  const sets = await checkLaterSets(out, { ...source, plans });
  const regions = laterHomes(plan).map((sentence) => `can take records out of their regions (${sentence})`);
  await confirmEffects(options, [...effectsOfSets(sets), ...publicObjectsEffects(plans), ...regions]);
  return sets;
}

interface NewCluster {
  readonly options: RestoreOptions & { readonly into: string };
  readonly self: Command;
  readonly values: Values;
  readonly name: string;
}

type Built = Awaited<ReturnType<BackupRestorer["directory"]>> & {
  readonly id: string;
  readonly authority: string | null;
};

/** Fills the data directory, and marks it as finished. */
async function build(
  restoring: BackupRestorer,
  plan: ClusterPlan,
  { options, self, values, name }: NewCluster,
): Promise<Built> {
  const dataDir = options.into;
  const isSecured = plan.state.security !== undefined;
  const authority = isSecured ? await bootstrapSecurity(dataDir, values, name) : null;
  const clients = values["security.clients"];
  if (clients === "tokens" || (isSecured && clients === "open")) saveClientAuth(dataDir, clients);
  const own = { ...makeOwnCluster(name), salt: plan.salt };
  const made = await restoring.directory(plan, makeConfig(effectiveSettings(self).values, own), {
    withTokens: options.tokens === true,
    reopens: options.reopen === true,
  });
  saveOwnCluster(dataDir, own);
  endRestore(dataDir);
  return { ...made, id: own.id, authority };
}

/** A dry run restores no data, so it can report only the plan and the sets. */
function printDryRun(
  out: Output,
  plan: ClusterPlan,
  {
    dataDir,
    sets,
    writes,
  }: { readonly dataDir: string; readonly sets: SetsReport; readonly writes: readonly string[] },
): void {
  const { atMs, newestMs, unsure } = plan;
  const asOf = asOfText(atMs, newestMs);
  out.outcome({ dataDir, dryRun: true, asOf, ...sets, ...(unsure && { unsure: unsure.entries }) }, writes, () => {
    out.line(`${dataDir} would get the data as of ${asOf}. Nothing is written`);
    noteUncertainConfig(out, plan);
  });
}

function noteRevocations(out: Output, { configuredMs }: ClusterPlan): void {
  out.note(
    `these backups know of no token, role or issuer that was withdrawn after ${new Date(configuredMs).toISOString()}: withdraw such rights again`,
  );
}

function noteUncertainConfig(out: Output, { unsure }: ClusterPlan): void {
  if (!unsure) return;
  const { entries, fromMs, toMs } = unsure;
  const names = entries.slice(0, ENTRIES_SHOWN).map((entry) => preview(entry, 200));
  const more = entries.length > names.length ? ` and ${formatCount(entries.length - names.length)} more` : "";
  const [from, to] = [fromMs, toMs].map((atMs) => new Date(atMs).toISOString());
  out.note(
    `the configuration is that of the backup of ${from}. These parts changed before the next one, and no backup says when: ${names.join(", ")}${more}. ` +
      `Check them before clients write, or restore with --at ${to}`,
  );
}

function homeSummary(plan: ClusterPlan, made: readonly RestoredShard[]): object {
  if (plan.state.homes.size === 0) return {};
  const [later, without] = [plan.later, plan.without].map((shards) => shards.map(({ name }) => name));
  return { shards: made.map(({ shard, records, digest }) => ({ shard, records, digest })), later, without };
}

function noteHomes(
  out: Output,
  { shards, atMs, newestMs, ...plan }: ClusterPlan,
  { later, without }: RestoreOptions,
  folder: string,
): void {
  if (shards.length > 0) out.note(`this node holds ${formatCount(shards.length)} shards alone, until other nodes join`);
  if (shards.length > 0 && !Number.isFinite(atMs))
    out.note(`each shard is as of its own newest backup; the oldest part is of ${new Date(newestMs).toISOString()}`);
  if (plan.without.length > 0)
    out.note(
      `the records of ${without} are left out, and these shards begin empty once a node of their regions has joined`,
    );
  if (plan.later.length === 0) return;
  const at = Number.isFinite(atMs) ? ` --at ${new Date(atMs).toISOString()}` : "";
  out.note(
    `calls about ${later} are refused for now. Let a node in their regions join and start, run there ` +
      `\`starling restore --from PLACE${at} --shards ${later} --cluster ${folder}\` with that node's settings, and restart it`,
  );
}

export function noteCounters(out: Output, counters: readonly BoundedCounter[], areReopened: boolean): void {
  if (counters.length === 0) return;
  const names = counters
    .slice(0, COUNTERS_SHOWN)
    .map(({ bucket, key, path, value }) => `${[`${bucket}/${key}`, ...path].join(" → ")} (${value})`);
  const more = counters.length > names.length ? ` and ${formatCount(counters.length - names.length)} more` : "";
  out.note(
    areReopened
      ? `these counters with bounds are reopened, so what was taken from them after the backup can be taken again, and their holds give nothing back: ${names.join(", ")}${more}`
      : `nobody can take from these counters with bounds, because what was taken after the backup is unknown: ${names.join(", ")}${more}. ` +
          "Delete them and create them again, or restore into an empty directory with --reopen",
  );
}
