import { isAbsolute, resolve } from "node:path";
import type { Effective } from "../../runtime/config/resolve.ts";
import type { Values } from "../../runtime/config/settings.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { earlierDataDir } from "./known-directories.ts";
import { lastRunPath, readLastRun } from "./last-run.ts";

// An empty data directory looks like that of a first start, but the data may be in another folder, or lost. A node that bootstrapped a
// cluster there would report all records as absent. So it first looks for signs of an earlier cluster, unless it gets `--anew`.

const ANEW = "start this node once with --anew to bootstrap an empty cluster";

/** For a node with an empty data directory: returns the sign of an earlier cluster, and what to do. Null if there is none.
 *  Rejects with a CliError if the backups can't be read. */
export async function signOfEarlierCluster(effective: Effective): Promise<string | null> {
  return otherDirectory(effective) ?? lastRunHere(effective.values) ?? (await backupIn(effective.values));
}

/** Rejects with a CliError if there is a sign of an earlier cluster. */
export async function mustBeFirstCluster(effective: Effective): Promise<void> {
  const sign = await signOfEarlierCluster(effective);
  if (sign !== null) throw new CliError(EXIT.failed, sign);
}

function otherDirectory({ values, settings }: Effective): string | null {
  const dataDir = values["node.data_dir"];
  const isDefault = settings.some(({ name, from }) => name === "node.data_dir" && from === "default");
  // Whoever writes an absolute path means that directory.
  const earlier = isDefault || !isAbsolute(dataDir) ? earlierDataDir(values) : null;
  if (earlier === null) return null;
  return (
    `${resolve(dataDir)} has no data, but ${values["node.id"]} has run with the data in ${earlier}. To use that data, add ` +
    `--node.data_dir ${earlier}. Or ${ANEW}`
  );
}

function lastRunHere(values: Values): string | null {
  const dataDir = values["node.data_dir"];
  const lastRun = readLastRun(dataDir);
  if (lastRun?.cluster == null) return null;
  return (
    `${dataDir} has no data, but ${lastRun.node} has run there in the cluster ${lastRun.cluster} (${lastRunPath(dataDir)}). Put the ` +
    `directory back, or restore a backup (\`starling restore --into ${dataDir}\`), or ${ANEW}`
  );
}

async function backupIn(values: Values): Promise<string | null> {
  const { "backup.to": target, "cluster.name": name, "cluster.id": id, "node.data_dir": dataDir } = values;
  if (target === "") return null;
  const { Archive } = await import("../../cluster/backup/archive/archive.ts");
  const { realArchives } = await import("../../runtime/env/real/backup-targets/targets.ts");
  const list = async () => Archive.clusters({ archives: realArchives }, realArchives.open(target));
  const clusters = await list().catch((error: unknown) => {
    const why = error instanceof Error ? error.message : String(error);
    throw new CliError(
      EXIT.failed,
      `${dataDir} has no data, and backup.to can't be searched for an earlier cluster: ${why}. Correct that, or ${ANEW}`,
    );
  });
  // Without the setting, the name was known only to the lost directory, so any cluster may be this node's.
  const backedUp = clusters.find((cluster) => name === null || cluster.name === name || cluster.id === id);
  if (!backedUp) return null;
  return (
    `${target} has backups of a cluster ${backedUp.name}, the newest of ${new Date(backedUp.lastMs).toISOString()}, but ${dataDir} has no ` +
    `data. Restore it (\`starling restore --from ${target} --into ${dataDir}\`), or ${ANEW}`
  );
}
