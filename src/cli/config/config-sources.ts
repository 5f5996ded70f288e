import { networkInterfaces } from "node:os";
import { resolve } from "node:path";
import type { Command } from "commander";
import { Option } from "commander";
import { addressesToAdvertise, type MachineAddress } from "../../runtime/config/advertised-address.ts";
import type { StartInputs } from "../../runtime/config/alias-guarantees.ts";
import { brokenGuarantees, variableNotes } from "../../runtime/config/aliases-in-use.ts";
import type { OwnCluster } from "../../runtime/config/config.ts";
import {
  joinsByItself,
  mayBootstrapAlone,
  mustSuitFollower,
  needsOwnCluster,
  problemsOf,
} from "../../runtime/config/config.ts";
import { badConfig, type Effective, resolveSettings, type Sources } from "../../runtime/config/resolve.ts";
import type { Setting, SettingName, Values } from "../../runtime/config/settings.ts";
import { SETTING_NAMES, SETTINGS } from "../../runtime/config/settings.ts";
import { CliError } from "../framework/exit.ts";
import { readClientAuth } from "../node/client-auth-file.ts";
import { hasData, readOwnCluster } from "../node/cluster-file.ts";
import { credentialSettings } from "../node/credential-files.ts";
import { lastRunOfEmptyDir } from "../node/last-run.ts";
import { readConfigFile, strandedPaths } from "./config-file.ts";

// Gathers a node's settings from its file, the environment and flags.

export type { OwnCluster };

/** Adds `--config` and a flag for every setting, grouped by section. */
export function withSettings(command: Command): Command {
  command.addOption(new Option("--config <file>", "TOML file with settings").env("STARLING_CONFIG"));
  for (const name of SETTING_NAMES) {
    const { about, fallback, derived } = SETTINGS[name] as Setting<unknown>;
    const defaultText = fallback === null ? derived : fallback === "" ? "none" : fallback;
    const section = name.slice(0, name.indexOf("."));
    command.addOption(new Option(`--${name} <value>`, `${about} (${defaultText})`).helpGroup(`[${section}]`));
  }
  return command;
}

/** Returns the settings from the command line, the environment, the file and the data directory, after checking them.
 *  @param willBeSecure true if the command will make keys, or get them from a member */
export function effectiveSettings(command: Command, willBeSecure = false): Effective {
  return checked(gather(command, (values) => willBeSecure || (joinsByItself(values) && willJoin(values))));
}

/** Like `effectiveSettings`, for a node that is about to start. It also checks that the node can keep the guarantees that the environment
 *  variables of other systems ask for. `notes` name the variables that have no effect. */
export function startSettings(command: Command): Effective & { readonly notes: readonly string[] } {
  const gathered = gather(command, willJoin);
  const { values, settings } = gathered.effective;
  const own = ownClusterIfReadable(values["node.data_dir"]);
  const inputs: StartInputs = {
    environment: environmentNow(),
    values,
    hasTls: gathered.isSecure || values["security.tls_cert"] !== "",
    members: own ? 1 + own.seeds.length : Number(hasData(values["node.data_dir"])),
  };
  const broken = brokenGuarantees(inputs);
  if (broken.length > 0) throw badConfig([...unmountedDiskHint(values["node.data_dir"]), ...broken]);
  const notes = variableNotes(inputs, (name) => settings.find((setting) => setting.name === name)?.from ?? "default");
  return { ...checked(gathered), notes };
}

interface Gathered {
  readonly effective: Effective;
  /** The node gets certificates before it serves. */
  readonly isSecure: boolean;
}

function gather(command: Command, willBeSecure: (given: Values) => boolean): Gathered {
  const options = new Map<string, unknown>(Object.entries(command.opts()));
  const path = options.get("config");
  const sources: Sources = {
    ...(typeof path === "string" ? { file: readConfigFile(path) } : {}),
    environment: environmentNow(),
    // Nodes that were bootstrapped from another system's list of nodes keep the gossip label of that list.
    isFormedOtherwise: (dataDir) => hasData(dataDir) && !ownClusterIfReadable(dataDir)?.label,
    flags: new Map(
      SETTING_NAMES.flatMap((name): [SettingName, string][] => {
        const value = options.get(name);
        return typeof value === "string" ? [[name, value]] : [];
      }),
    ),
  };
  const given = resolveSettings(sources);
  const stranded = strandedPaths(given);
  if (stranded.length > 0) throw badConfig(stranded);
  const isSecure = willBeSecure(given.values);
  return { effective: withStoredSettings(sources, given, isSecure), isSecure };
}

function checked({ effective, isSecure }: Gathered): Effective {
  const values = withComparablePaths(effective.values);
  const problems = isSecure ? problemsOf(values, true) : problemsOf(values);
  if (problems.length > 0) throw badConfig([...unmountedDiskHint(effective.values["node.data_dir"]), ...problems]);
  if (ownClusterIfReadable(effective.values["node.data_dir"])?.role === "follower") mustSuitFollower(effective.values);
  return effective;
}

/** The key file must lie outside the data directory, also if only one of the two paths is relative. */
function withComparablePaths(values: Values): Values {
  const { "node.data_dir": dataDir, "security.key_file": keyFile } = values;
  return { ...values, "node.data_dir": resolve(dataDir), "security.key_file": keyFile && resolve(keyFile) };
}

/** A damaged cluster.json is reported by the command that needs it. */
function ownClusterIfReadable(dataDir: string): OwnCluster | null {
  try {
    return readOwnCluster(dataDir);
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    return null;
  }
}

export function environmentNow(): ReadonlyMap<string, string> {
  return new Map(Object.entries(process.env).flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])));
}

/** True if the node has no cluster yet and will join one with the cluster's secret. It then has certificates before it serves any data. */
export function willJoin(values: Values): boolean {
  const dataDir = values["node.data_dir"];
  const waits = joinsByItself(values) || (needsOwnCluster(values) && !mayBootstrapAlone(values));
  return waits && values["cluster.secret_file"] !== "" && readOwnCluster(dataDir) === null && !hasData(dataDir);
}

/** If the disk of a secured node is not mounted, its certificates seem to be missing. An operator who then made new ones would bootstrap a
 *  second cluster. */
function unmountedDiskHint(dataDir: string): string[] {
  const past = readOwnCluster(dataDir) === null ? lastRunOfEmptyDir(dataDir) : null;
  return past === null
    ? []
    : [`${dataDir} is empty, but used to belong to ${past.node}: if its disk isn't mounted, mount it`];
}

/** Adds the settings that are stored in the data directory, and the machine's addresses. If the given settings name certificates, these
 *  replace all certificates in the data directory. */
function withStoredSettings(sources: Sources, given: Effective, willBeSecure: boolean): Effective {
  const isGiven = (names: string): boolean =>
    given.settings.some(({ name, from }) => name.startsWith(names) && from !== "default");
  const dataDir = given.values["node.data_dir"];
  const clients = willBeSecure ? "tokens" : readClientAuth(dataDir);
  const all = new Map(credentialSettings(dataDir));
  if (clients !== null) all.set("security.clients", clients);
  const kept = [...all].filter(([name]) => !isGiven(name.startsWith("security.tls_") ? "security.tls_" : name));
  const machine = addressesToAdvertise(given.values, machineAddresses);
  if (kept.length === 0 && machine.size === 0) return given;
  return resolveSettings({ ...sources, kept: new Map(kept), machine });
}

function machineAddresses(): MachineAddress[] {
  return Object.entries(networkInterfaces()).flatMap(([link, addresses = []]) =>
    addresses.filter(({ internal }) => !internal).map(({ address }) => ({ host: address, link })),
  );
}

/** Returns a `starling` command with the settings of this command line, ready to be typed. It contains no secrets. */
export function lineOf(verb: string, { settings }: Effective, self: Command): string {
  const { config } = self.opts<{ config?: string }>();
  const given = settings.filter(({ name, from, shown }) => from === `--${name}` && !shown.includes("(secret)"));
  const parts = [
    ...(config === undefined ? [] : ["--config", config]),
    ...given.flatMap(({ name, shown }) => [`--${name}`, shown]),
  ];
  return ["starling", verb, ...parts.map(quoted)].join(" ");
}

function quoted(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
