import { parse as parseToml, TomlError } from "smol-toml";
import { InputError } from "../../kernel/assert.ts";
import { editDistance } from "../../kernel/edit-distance.ts";
import { areRead, settingsElsewhere, whatKeyIs } from "./aliases-in-use.ts";
import { foundersVariable, impliedSettings } from "./listed-nodes.ts";
import type { Setting, SettingName, Values } from "./settings.ts";
import { environmentName, SETTING_NAMES, SETTINGS, shownValue } from "./settings.ts";

// Layered configuration: it merges all sources by precedence, and remembers where each value came from. For a misspelled name it suggests
// the nearest one by edit distance.

/** The sources of settings. Later ones win: the platform, the machine, variables as other systems have them, the data directory, the
 *  file, the environment, the flags. */
export interface Sources {
  /** Addresses that were found on this machine (advertised-address.ts). */
  readonly machine?: ReadonlyMap<SettingName, string>;
  readonly kept?: ReadonlyMap<SettingName, string>;
  readonly file?: ConfigFile;
  readonly environment: ReadonlyMap<string, string>;
  readonly flags: ReadonlyMap<SettingName, string>;
  /** True if the data directory has a cluster that no list of other machines has formed. */
  readonly isFormedOtherwise?: (dataDir: string) => boolean;
}

export interface ConfigFile {
  readonly path: string;
  readonly text: string;
  /** Makes a path of this file absolute. Absent if the file lies in no folder. */
  readonly locate?: (path: string) => string;
}

/** `from`: "default", "this machine", the file's path, the variable's name, or the flag. */
export interface EffectiveSetting {
  readonly name: SettingName;
  readonly value: unknown;
  readonly shown: string;
  readonly from: string;
  /** The relative path, if `value` was made absolute from the configuration file's folder. */
  readonly asWritten?: string;
}

export interface Effective {
  readonly values: Values;
  readonly settings: readonly EffectiveSetting[];
}

interface RawSetting {
  readonly raw: unknown;
  readonly from: string;
  readonly asWritten?: string;
}

/** Merges the sources. Throws one InputError `bad-config` that lists all problems. */
export function resolveSettings(sources: Sources): Effective {
  const problems: string[] = [];
  const rawSettings = new Map<SettingName, RawSetting>();
  readPlatform(sources.environment, rawSettings);
  for (const [name, raw] of sources.machine ?? []) rawSettings.set(name, { raw, from: "this machine" });
  const elsewhere = settingsElsewhere(sources.environment);
  for (const [name, value] of elsewhere) rawSettings.set(name, value);
  for (const [name, raw] of sources.kept ?? []) rawSettings.set(name, { raw, from: "data directory" });
  if (sources.file) readFile(sources.file, rawSettings, problems);
  readEnvironment(sources.environment, rawSettings, problems);
  for (const [name, raw] of sources.flags) rawSettings.set(name, { raw, from: `--${name}` });
  const given = parseAll(rawSettings, problems);
  if (!areRead(sources.environment)) return given;
  const isOwn = (name: SettingName): boolean => rawSettings.get(name) !== elsewhere.get(name);
  const implied = impliedSettings(sources.environment, given.values, isOwn);
  // With these variables, earlier releases listen on loopback. An upgrade must not open their data to the network.
  if (implied.has("security.insecure") && sources.isFormedOtherwise?.(given.values["node.data_dir"])) return given;
  for (const [name, raw] of implied) {
    const cause = name === "security.insecure" ? "ENABLE_TLS" : foundersVariable(sources.environment);
    if (rawSettings.has(name) || raw !== SETTINGS[name].fallback)
      rawSettings.set(name, { raw, from: rawSettings.get(name)?.from ?? cause });
  }
  return parseAll(rawSettings, problems);
}

function parseAll(rawSettings: ReadonlyMap<SettingName, RawSetting>, problems: string[]): Effective {
  const settings: EffectiveSetting[] = [];
  for (const name of SETTING_NAMES) {
    const setting: Setting<unknown> = SETTINGS[name] as Setting<unknown>;
    const { raw, ...origin }: RawSetting = rawSettings.get(name) ?? { raw: setting.fallback, from: "default" };
    try {
      const value = raw === null ? null : setting.kind.parse(raw);
      settings.push({ name, value, shown: shownValue(name, value), ...origin });
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      problems.push(`${name} (${origin.from}): ${error.message}`);
    }
  }
  if (problems.length > 0) throw badConfig(problems);
  const values = Object.fromEntries(settings.map(({ name, value }) => [name, value])) as unknown as Values;
  return { values, settings };
}

export function badConfig(problems: readonly string[]): InputError {
  return new InputError("bad-config", problems.join("\n"));
}

function isSetting(name: string): name is SettingName {
  return (SETTING_NAMES as readonly string[]).includes(name);
}

function readFile(file: ConfigFile, rawSettings: Map<SettingName, RawSetting>, problems: string[]): void {
  let document: Map<string, unknown>;
  try {
    document = new Map(Object.entries(parseToml(file.text)));
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    problems.push(`${file.path}:${error.line}:${error.column}: ${error.message.split("\n")[0]}`);
    return;
  }
  if (!rawSettings.has("node.data_dir"))
    rawSettings.set("node.data_dir", located(file, "node.data_dir", SETTINGS["node.data_dir"].fallback, "default"));
  for (const [section, table] of document) {
    if (typeof table !== "object" || table === null || Array.isArray(table)) {
      problems.push(unknownName(file.path, section));
      continue;
    }
    for (const [key, raw] of Object.entries(table)) {
      const name = `${section}.${key}`;
      if (isSetting(name)) rawSettings.set(name, located(file, name, raw, file.path));
      else problems.push(...keysIn(name, raw).map((fullName) => unknownName(file.path, fullName)));
    }
  }
}

/** Makes a path relative to the file's folder. Other values stay as they are. */
function located({ locate }: ConfigFile, name: SettingName, raw: unknown, from: string): RawSetting {
  if (!locate || typeof raw !== "string" || !SETTINGS[name].kind.isPath?.(raw)) return { raw, from };
  const absolute = locate(raw);
  return absolute === raw ? { raw, from } : { raw: absolute, from, asWritten: raw };
}

/** The full names of the keys in a table such as `[cluster.consensus]`, or the name itself if it has none. */
function keysIn(name: string, raw: unknown): string[] {
  const isTable = typeof raw === "object" && raw !== null && !Array.isArray(raw) && whatKeyIs(name) === null;
  const keys = isTable ? Object.entries(raw).flatMap(([key, value]) => keysIn(`${name}.${key}`, value)) : [];
  return keys.length > 0 ? keys : [name];
}

function unknownName(where: string, name: string): string {
  const equivalent = whatKeyIs(name);
  if (equivalent !== null) return `${where}: there is no setting ${name}. Here it is: ${equivalent}`;
  return `${where}: there is no setting ${name}; the nearest is ${nearestName(name, SETTING_NAMES)}`;
}

/** The address of the Kubernetes API, which the kubelet gives to every container. All other sources win over it. */
function readPlatform(environment: ReadonlyMap<string, string>, rawSettings: Map<SettingName, RawSetting>): void {
  const host = environment.get("KUBERNETES_SERVICE_HOST") ?? "";
  const port = environment.get("KUBERNETES_SERVICE_PORT") ?? "";
  if (host === "" || port === "") return;
  const raw = host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
  rawSettings.set("cluster.kubernetes_api", { raw, from: "KUBERNETES_SERVICE_HOST" });
}

/** Our environment variables that aren't settings. */
const OTHER_VARIABLES = [
  "STARLING_NODE",
  "STARLING_CA",
  "STARLING_CERT",
  "STARLING_CONFIG",
  "STARLING_CONFORMANCE",
  "STARLING_JOIN_TOKEN",
  "STARLING_KEY",
  "STARLING_TOKEN",
];
// Kubernetes and Docker links set these variables for a service that is called "starling". The user didn't write them.
const INJECTED = /^STARLING(_[A-Z0-9_]+)?_(SERVICE_(HOST|PORT)(_.*)?|PORT(_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$/;

function readEnvironment(
  environment: ReadonlyMap<string, string>,
  rawSettings: Map<SettingName, RawSetting>,
  problems: string[],
): void {
  const names = new Map(SETTING_NAMES.map((name) => [environmentName(name), name]));
  for (const [variable, raw] of environment) {
    if (!variable.startsWith("STARLING_") || OTHER_VARIABLES.includes(variable) || INJECTED.test(variable)) continue;
    const name = names.get(variable);
    if (name) rawSettings.set(name, { raw, from: variable });
    else
      problems.push(
        `environment: ${variable} is not a setting; the nearest is ${nearestName(variable, [...names.keys()])}`,
      );
  }
}

/** The known name that needs the fewest edits to become `name` (Levenshtein). `known` must not be empty. */
export function nearestName(name: string, known: readonly string[]): string {
  let best = known[0] ?? "";
  let bestDistance = Number.POSITIVE_INFINITY;
  for (const candidate of known) {
    const distance = editDistance(name, candidate);
    if (distance < bestDistance) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best;
}
