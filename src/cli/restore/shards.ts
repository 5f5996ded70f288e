import { existsSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import type { RestoredShard } from "../../cluster/backup/restore/directory.ts";
import type { BackupRestorer } from "../../cluster/backup/restore/restorer.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { equalBytes } from "../../kernel/bytes.ts";
import { renamePathSync } from "../../platform.ts";
import { makeConfig } from "../../runtime/config/config.ts";
import { openArchive } from "../backup/archive-options.ts";
import { effectiveSettings } from "../config/config-sources.ts";
import { outputOf } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { removingAfter } from "../framework/temporary.ts";
import { hasData, readOwnCluster } from "../node/cluster-file.ts";
import { formatCount } from "../output/format.ts";
import { confirmEffects, publicObjectsEffects } from "./effects.ts";
import { noteCounters } from "./into.ts";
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

/** A running node saves the committed cluster state within five seconds of a change. */
const SAVED_WITHIN_MS = 10_000;
const POLL_MS = 250;

/** `starling restore --shards`: restores the shards that `--into --later` left out into the data directory of another node. The node finds
 *  the folders at its next start, and reports to the cluster that it holds them. */
export async function restoreShards(
  open: OpenRestoring,
  options: RestoreOptions & { readonly shards: string },
  self: Command,
): Promise<void> {
  const out = outputOf(self);
  const atMs = timeOf(options, Date.now());
  const { values } = effectiveSettings(self);
  const dataDir = values["node.data_dir"];
  const own = readOwnCluster(dataDir);
  if (own === null) throw refusal(`${dataDir} belongs to no cluster: let this node join the new cluster first`);
  // The new cluster may already have written backups to the same target.
  const { archive, cluster: from } = await openArchive(self, own.id);
  if (own.id === from.id)
    throw refusal(
      `${dataDir} belongs to the cluster that made these backups: --bucket and --offer restore into a live cluster`,
    );
  const restoring = await open(values);
  const plans = await restoring.planShards(archive, atMs, options.shards, values["node.region"]);
  if (plans.some(({ salt }) => !equalBytes(salt, own.salt)))
    throw refusal(`${dataDir} belongs to a cluster that wasn't restored from these backups`);
  const folderIn = (dir: string, shard: string): string => join(dir, "shards", shard);
  const wanted = plans.filter(({ shard }) => !existsSync(folderIn(dataDir, shard.name)));
  // Loaded lazily, so that all other commands start quickly.
  const { whyNotNextStep } = await import("../../cluster/backup/restore/next-step.ts");
  const { checkLaterSets, effectsOfSets } = await import("./later-sets.ts");
  const state = await savedState(restoring, dataDir);
  const why = whyNotNextStep(state, { plans, wanted, isForced: options.force === true });
  if (why !== null) throw refusal(why);
  const sets = await checkLaterSets(out, { restoring, archive, plans: wanted });
  await confirmEffects(options, [...effectsOfSets(sets), ...publicObjectsEffects(wanted)]);
  // Build the shards in a staging directory, because a node must never find an incomplete folder.
  const stagingDir = join(dataDir, "restoring");
  const config = makeConfig({ ...values, "node.data_dir": stagingDir }, own);
  const restored: RestoredShard[] = [];
  const makeAll = async (): Promise<void> => {
    rmSync(stagingDir, { recursive: true, force: true });
    for (const plan of wanted) restored.push(await restoring.shard(plan, config, options.reopen === true));
    mustStandAlone(stagingDir);
    mkdirSync(join(dataDir, "shards"), { recursive: true, mode: 0o700 });
    for (const { shard } of restored) renamePathSync(folderIn(stagingDir, shard), folderIn(dataDir, shard));
  };
  await removingAfter(() => stagingDir, makeAll);
  const kept = plans.filter((plan) => !wanted.includes(plan)).map(({ shard }) => shard.name);
  const sum = (of: "records" | "waiting"): number => restored.reduce((all, shard) => all + shard[of], 0);
  const shards = restored.map(({ shard, records, digest }) => ({ shard, records, digest }));
  const newestMs = Math.min(...plans.map((plan) => plan.newestMs));
  const lacking = restored.flatMap((shard) => shard.lacking);
  const objects = lacking.length > 0 && { lackingObjects: namesOf(lacking) };
  const result = {
    dataDir,
    asOf: asOfText(atMs, newestMs),
    shards,
    kept,
    waiting: sum("waiting"),
    ...objects,
    ...sets,
  };
  const losses = lossesOf(dataDir, { lacking, waiting: sum("waiting"), writes: missingWrites(atMs, wanted) });
  out.outcome(result, losses, () => {
    out.line(`${dataDir} has got ${formatCount(sum("records"))} records in ${formatCount(restored.length)} shards`);
    if (restored.length > 0) noteMoment(out, atMs, newestMs);
    if (kept.length > 0)
      out.note(
        `these shards have a folder there already, and stay as they are, as of the restore that made them: ${kept.join(", ")}. Before the node restarts, you can delete these folders in ${join(dataDir, "shards")} and repeat this; later, use --bucket`,
      );
    noteCounters(
      out,
      restored.flatMap(({ counters }) => counters),
      options.reopen === true,
    );
    out.note(
      "restart the node: it then holds these shards, and the other holders copy them. Restore them at no other node",
    );
  });
}

/** Waits for a node that has just started. Null if the node has never saved the cluster's state. */
async function savedState(restoring: BackupRestorer, dataDir: string): Promise<ControlState | null> {
  for (let waitedMs = 0; ; waitedMs += POLL_MS) {
    const state = await restoring.savedState(dataDir);
    if (state !== null || !hasData(dataDir) || waitedMs >= SAVED_WITHIN_MS) return state;
    await sleep(POLL_MS);
  }
}

/** Throws a CliError if the closed stores of this directory still need its commit log, as they do when their last flush has failed. */
export function mustStandAlone(dataDir: string): void {
  const commits = join(dataDir, "commits");
  if (existsSync(commits) && readdirSync(commits).some((name) => name.endsWith(".seg")))
    throw new CliError(
      EXIT.failed,
      `the shards could not be written completely to ${dataDir}: check its disk and its free space, then repeat this. The node has got none of them`,
    );
}

function refusal(why: string): CliError {
  return new CliError(EXIT.usage, `${why}. Nothing is written`);
}
