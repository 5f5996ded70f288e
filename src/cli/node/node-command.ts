import { Command } from "commander";
import type { Wait } from "../../cluster/bootstrap/wait.ts";
import { unreadWarning } from "../../runtime/config/aliases-in-use.ts";
import {
  configOfNode,
  joinsByItself,
  makeConfig,
  mayBootstrapAlone,
  needsOwnCluster,
  type OwnCluster,
  othersAddress,
} from "../../runtime/config/config.ts";
import { badConfig, type Effective } from "../../runtime/config/resolve.ts";
import type { Values } from "../../runtime/config/settings.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import { effectiveSettings, environmentNow, lineOf, startSettings, withSettings } from "../config/config-sources.ts";
import { withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { printNotes } from "../output/output.ts";
import { mustNotBePartlyRestored } from "../restore/unfinished-marker.ts";
import {
  clusterOfData,
  hasData,
  hasRunAsMember,
  isInUse,
  mustNotHaveLostOnlyStore,
  ownCluster,
  readOwnCluster,
} from "./cluster-file.ts";
import { mustBeFirstCluster, signOfEarlierCluster } from "./earlier-cluster.ts";
import { rememberDataDir } from "./known-directories.ts";
import { lastRunOfEmptyDir } from "./last-run.ts";

// `starling node`: runs a node with the settings from its file, the environment and flags.

/** Runs a node until it is told to stop, and writes the `warnings` to its log at the start. `reread` reads all settings again. */
export type RunNode = (config: Config, warnings: readonly string[], reread: () => Values) => Promise<void>;

/** Waits until the node finds a cluster, and reports meanwhile what it waits for. Returns null if it was told to stop before that. */
export type WaitFor = (
  begin: (env: Env) => Wait<OwnCluster>,
  config: Omit<Config, "cluster">,
) => Promise<OwnCluster | null>;

export function nodeCommand(runNode: RunNode, waitFor: WaitFor): Command {
  const command = withSettings(new Command("node"))
    .description(
      "run a node until SIGTERM or SIGINT. Environment variables (STARLING_SECTION_KEY) override the file, and flags override both",
    )
    .option(
      "--anew",
      "start empty, although the node has lost its store, or backups or an earlier run show that it had a cluster",
    )
    .action(async ({ anew = false }: { anew?: boolean }, self: Command) => {
      const effective = startSettings(self);
      // Printed directly rather than logged, because one of the environment variables may have raised the log level.
      printNotes(effective.notes.map((note) => `starling: ${note}`));
      const { values } = effective;
      mustNotBePartlyRestored(values["node.data_dir"]);
      if (!anew) mustNotHaveLostOnlyStore(values["node.data_dir"]);
      const unread = unreadWarning(environmentNow());
      const warnings = [...(values["security.insecure"] ? [INSECURE] : []), ...(unread === null ? [] : [unread])];
      const run = (config: Config, atStart: Effective): Promise<void> => {
        rememberDataDir(atStart.values);
        return runNode(withPast(config, anew), warnings, () => reread(self, atStart));
      };
      if (!needsOwnCluster(values)) return run(await configOfNamedCluster(effective, anew), effective);
      const own = await clusterIn(effective, self, waitFor, anew);
      if (!own) return;
      // Read the settings again: the stored ones, including the certificate, may have arrived while the node waited for its cluster.
      const atStart = startSettings(self);
      await run(makeConfig(atStart.values, own), atStart);
    });
  return withExamples(
    command,
    ["one node with its data in ./data", "node --node.data_dir data"],
    ["from a file, another port", "node --config starling.toml --client.bind 127.0.0.1:8001"],
    ["beside a serf agent", "node --cluster.seeds 127.0.0.1:7946 --cluster.bootstrap_expect 1"],
  );
}

/** For settings that name the cluster. After an earlier cluster, a node without data refuses to start alone, and waits for its peers'
 *  data if it has peers. */
async function configOfNamedCluster(effective: Effective, startsNewCluster: boolean): Promise<Config> {
  const config = makeConfig(effective.values, null, isLost(effective));
  const { node, cluster } = config;
  if (startsNewCluster || cluster.start.kind === "joined" || isInUse(node.dataDir)) return config;
  const sign = await signOfEarlierCluster(effective);
  if (sign === null) return config;
  if (cluster.start.kind !== "expect" && cluster.owners.length === 1) throw new CliError(EXIT.failed, sign);
  return { ...config, node: { ...node, ifStoreIsNew: "lost" } };
}

/** Adds what a new store would mean in this data directory. */
function withPast(config: Config, startsNewCluster: boolean): Config {
  if (!hasRunAsMember(config.node.dataDir)) return config;
  return { ...config, node: { ...config.node, ifStoreIsNew: startsNewCluster ? "accepted" : "lost" } };
}

/** Reads the settings again, ignoring changed gossip keys in the data directory: the node writes these itself, and already uses them. */
function reread(self: Command, atStart: Effective): Values {
  const now = settingsNow(self);
  const hasOwnKeys = ({ settings }: Effective): boolean =>
    settings.some(({ name, from }) => name === "gossip.keys" && from === "data directory");
  if (!hasOwnKeys(atStart) || !hasOwnKeys(now)) return now.values;
  return { ...now.values, "gossip.keys": atStart.values["gossip.keys"] };
}

/** Throws InputError `bad-config`, also for a file that is gone. */
function settingsNow(self: Command): Effective {
  try {
    return effectiveSettings(self);
  } catch (error) {
    throw error instanceof CliError ? badConfig([error.message]) : error;
  }
}

/** True if the node was in a cluster with others, and has lost all its data. For settings that name the cluster. */
function isLost({ values }: Effective): boolean {
  const dataDir = values["node.data_dir"];
  if (hasData(dataDir)) return false;
  const stored = readOwnCluster(dataDir);
  return stored === null
    ? lastRunOfEmptyDir(dataDir) !== null
    : stored.id === values["cluster.id"] && stored.role === "member";
}

/** Returns the cluster that the data directory belongs to. If a cluster may already exist, the node waits, so that it doesn't bootstrap a
 *  second one by accident. */
async function clusterIn(
  effective: Effective,
  self: Command,
  waitFor: WaitFor,
  startsNewCluster: boolean,
): Promise<OwnCluster | null> {
  const { values } = effective;
  const dataDir = values["node.data_dir"];
  const own = clusterOfData(dataDir);
  if (own) return own;
  if (joinsByItself(values)) {
    const { searchFor } = await import("./discovery.ts");
    return waitFor((env) => searchFor(effective, startsNewCluster, env), configOfNode(values, "", true));
  }
  if (startsNewCluster && mayBootstrapAlone(values)) return ownCluster(dataDir);
  const why = whyNotToBootstrap(effective, self);
  if (why === null) {
    await mustBeFirstCluster(effective);
    return ownCluster(dataDir);
  }
  const { waitForOperator } = await import("./offers.ts");
  const secureValues = (): Values => effectiveSettings(self, true).values;
  return waitFor((env) => waitForOperator(values, secureValues, why, env), configOfNode(values, "", true));
}

/** Returns why the node must not bootstrap a cluster, with the commands to continue; null if it may. */
function whyNotToBootstrap(effective: Effective, self: Command): string | null {
  const { values } = effective;
  const dataDir = values["node.data_dir"];
  const initLine = `\`${lineOf("init", effective, self)}\``;
  const joinAt = (member: string, more = ""): string =>
    `\`${lineOf(`join ${member} --token-file FILE${more}`, effective, self)}\``;
  const lastRun = lastRunOfEmptyDir(dataDir);
  if (lastRun !== null) {
    const { node, cluster, others } = lastRun;
    const [member = "ADDRESS"] = others;
    if (cluster === null)
      return `${node} asked ${member} to join, and has not been accepted yet: retry with ${joinAt(member)}, or bootstrap a cluster with ${initLine}`;
    const rejoinHint =
      others.length > 0 ? ` ${joinAt(member, ` --replace ${node}`)} brings it back from the others, and` : "";
    return (
      `${dataDir} is empty, but belonged to ${node}, a member of ${cluster}. If its disk isn't mounted, mount it. If the data is ` +
      `lost,${rejoinHint} ${initLine} bootstraps another cluster`
    );
  }
  if (mayBootstrapAlone(values)) return null;
  const seeds = values["cluster.seeds"].join(", ");
  const at = othersAddress(values);
  const cause = at === null ? `there are seeds (${seeds})` : `other machines reach this node at ${at}`;
  const isListed = effective.settings.some(({ from }) => from === "CLUSTER_NODES" || from === "CLUSTER_SEEDS");
  return (
    `${cause}, and ${dataDir} belongs to no cluster yet. If it should, its disk may not be mounted. To join one: ${joinAt("ADDRESS")} ` +
    `(with --replace ${values["node.id"]} if it was a member before). To bootstrap one: ${initLine}, or set cluster.bootstrap_expect = 1${isListed ? LISTED : ""}`
  );
}

const LISTED =
  ". Nodes form a cluster by themselves if CLUSTER_NODES lists all of them, and either cluster.secret_file is set or ENABLE_TLS=false allows plain text";

const INSECURE =
  "security.insecure is set: everybody who can reach this node's ports can read, write and pretend to be a node; use it only in a network where every host is trusted";
