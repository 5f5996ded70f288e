import { InputError } from "../../../../kernel/assert.ts";
import type { S3Keys } from "./s3-signature.ts";

// Resolves the credentials, region and endpoint of S3 from the variables and files that AWS' own tools read ("AWS SDKs and Tools
// Reference Guide").

export type Environment = Readonly<Record<string, string | undefined>>;
/** Returns null if there is no such file. */
export type ReadFile = (path: string) => string | null;

export interface AwsSettings {
  readonly endpoint: URL;
  /** True if the endpoint's host names the bucket. Otherwise the path does. */
  readonly isBucketInHost: boolean;
  readonly region: string;
  /** Static keys, or the role whose keys must be fetched. The function is called for each request, because another program may rotate
   *  the keys in a file. */
  readonly keys: (() => S3Keys) | RoleSettings;
  /** The only authorities to trust, as PEM; null for those of Node.js. */
  readonly authorities: string | null;
  readonly attempts: number;
}

/** What AWS' library needs to fetch temporary keys (aws-roles.ts). */
export interface RoleSettings {
  /** The sources that apply in this environment, in the order in which they are tried. For error messages. */
  readonly sources: readonly string[];
  /** Null for the default profile. */
  readonly profile: string | null;
  /** Whether a profile may supply the keys. */
  readonly files: "read" | "ignored";
  readonly region: string;
  readonly authorities: string | null;
}

export const ATTEMPTS = 5;
const CONTAINER_VARIABLES = ["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"];
const WEB_IDENTITY_VARIABLES = ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"];
/** With these, a profile without keys gets them from a service or a program. */
const ROLE_ENTRIES = ["role_arn", "credential_process", "sso_session", "sso_start_url", "login_session"];
/** A profile's `role_arn` needs one of these, to prove who assumes the role. */
const ROLE_SOURCES = ["source_profile", "credential_source", "web_identity_token_file"];
/** The partitions of AWS that have a domain of their own, by the prefix of their regions. AWS' library has this table too, but only
 *  nodes that use a role load the library. */
const DOMAINS = [
  ["cn-", "amazonaws.com.cn"],
  ["eusc-", "amazonaws.eu"],
  ["us-iso-", "c2s.ic.gov"],
  ["us-isob-", "sc2s.sgov.gov"],
  ["us-isof-", "csp.hci.ic.gov"],
  ["eu-isoe-", "cloud.adc-e.uk"],
] as const;
const GIVE_KEYS =
  "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment, or name a file of keys in AWS_SHARED_CREDENTIALS_FILE";

const badSetting = (advice: string): InputError => new InputError("bad-backup-place", advice);

/** Throws InputError `bad-backup-place`. */
export function awsSettingsOf(bucket: string, environment: Environment, read: ReadFile): AwsSettings {
  const lookup = (name: string): string | null => environment[name]?.trim() || null;
  const environmentKeys = keysIn((name) => lookup(name.toUpperCase()));
  const isNamed = ["AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_CONFIG_FILE"].some(lookup);
  // If the variables have keys, the files in the user's home are read only when named explicitly: they may be for another account.
  const profile = (): Entries =>
    environmentKeys && !isNamed ? new Map() : profileOf(lookup, read, environmentKeys !== null);
  const entries = profile();
  if (!environmentKeys && (lookup("AWS_ACCESS_KEY_ID") || lookup("AWS_SECRET_ACCESS_KEY"))) throw badSetting(GIVE_KEYS);
  const role = environmentKeys ? null : roleOf(lookup, entries, isNamed);
  const staticKeys = (): S3Keys => {
    const now = environmentKeys ?? keysInProfile(profile());
    if (!now) throw badSetting(GIVE_KEYS);
    return now;
  };
  const setting = (name: string): string | null => lookup(`AWS_${name.toUpperCase()}`) ?? entries.get(name) ?? null;
  const region = lookup("AWS_REGION") ?? lookup("AWS_DEFAULT_REGION") ?? entries.get("region") ?? "us-east-1";
  const isOn = (name: string): boolean => setting(name)?.toLowerCase() === "true";
  const named = isOn("ignore_configured_endpoint_urls") ? null : endpointNamed(lookup, entries);
  const isFips = named === null && isOn("use_fips_endpoint");
  const endpoint = named ?? amazonsEndpoint(region, isFips ? bucket : null, isOn("use_dualstack_endpoint"));
  const bundle = setting("ca_bundle");
  const authorities = bundle === null || endpoint.protocol === "http:" ? null : read(bundle);
  if (bundle !== null && endpoint.protocol === "https:" && !authorities?.includes("CERTIFICATE"))
    throw badSetting(`AWS_CA_BUNDLE names ${bundle}, which is not a readable file of certificates`);
  const attempts = Number(setting("max_attempts") ?? ATTEMPTS);
  if (!Number.isInteger(attempts) || attempts < 1)
    throw badSetting("AWS_MAX_ATTEMPTS must be a whole number from 1 on");
  const keys = role ? { ...role, region, authorities } : staticKeys;
  return { endpoint, isBucketInHost: isFips, region, keys, authorities, attempts };
}

type Lookup = (name: string) => string | null;
type Entries = ReadonlyMap<string, string>;

function keysIn(lookup: Lookup): S3Keys | null {
  const [keyId, secret] = [lookup("aws_access_key_id"), lookup("aws_secret_access_key")];
  return keyId && secret ? { keyId, secret, sessionToken: lookup("aws_session_token") } : null;
}

/** Beside `role_arn`, a profile's keys only serve to assume that role. */
function keysInProfile(entries: Entries): S3Keys | null {
  return entries.has("role_arn") ? null : keysIn((name) => entries.get(name) ?? null);
}

/** Chooses the source of keys for an environment that has none in its variables. Returns null for the profile's static keys. */
function roleOf(
  lookup: Lookup,
  entries: Entries,
  isNamed: boolean,
): Omit<RoleSettings, "region" | "authorities"> | null {
  const container = CONTAINER_VARIABLES.find(lookup);
  const webIdentity = WEB_IDENTITY_VARIABLES.filter(lookup);
  // A profile that happens to be in the user's home must not be used in place of the role that the variables select.
  const readsFiles = isNamed || lookup("AWS_SHARED_CREDENTIALS_FILE") || (!container && webIdentity.length === 0);
  if (readsFiles && keysInProfile(entries)) return null;
  const entry = readsFiles ? ROLE_ENTRIES.find((name) => entries.has(name)) : undefined;
  // The library would skip an incomplete role, and sign with another identity.
  if (entry === "role_arn" && !ROLE_SOURCES.some((name) => entries.has(name)))
    throw badSetting(`role_arn of AWS' profile needs one of ${ROLE_SOURCES.join(", ")}`);
  if (!entry && !container && webIdentity.length === 1)
    throw badSetting(`${webIdentity[0]} is set, but a web identity needs both ${WEB_IDENTITY_VARIABLES.join(" and ")}`);
  const profile = lookup("AWS_PROFILE") ?? lookup("AWS_DEFAULT_PROFILE");
  const asksInstance = !container && (lookup("AWS_EC2_METADATA_DISABLED") ?? "false") === "false";
  const sources = [
    ...(entry ? [`${entry} of the profile ${JSON.stringify(profile ?? "default")}`] : []),
    ...(webIdentity.length === 2 ? ["the web identity in AWS_WEB_IDENTITY_TOKEN_FILE"] : []),
    ...(container ? [`the container's role at ${container}`] : []),
    ...(asksInstance ? ["the instance's role"] : []),
  ];
  if (sources.length === 0)
    throw badSetting(
      `the variables and AWS' profile have no keys and no role, and AWS_EC2_METADATA_DISABLED rules out the instance's role: ${GIVE_KEYS}`,
    );
  return { sources: ["the keys in variables and files", ...sources], profile, files: readsFiles ? "read" : "ignored" };
}

function endpointNamed(lookup: Lookup, entries: Entries): URL | null {
  const variable = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"].find(lookup);
  const url = variable ? lookup(variable) : (entries.get("s3.endpoint_url") ?? entries.get("endpoint_url"));
  if (!url) return null;
  if (!/^https?:\/\//i.test(url) || !URL.canParse(url))
    throw badSetting(`${variable ?? "endpoint_url of AWS' profile"} must look like https://s3.example.com`);
  return new URL(url);
}

/** @param fipsBucket given for a FIPS endpoint, which accepts a bucket only in the host name */
function amazonsEndpoint(region: string, fipsBucket: string | null, isDualStack: boolean): URL {
  if (!/^[a-z0-9-]+$/i.test(region)) throw badSetting("AWS_REGION must look like eu-west-1");
  if (/[._]/.test(fipsBucket ?? ""))
    throw badSetting("with AWS_USE_FIPS_ENDPOINT, the name of a bucket can't have a dot or an underscore");
  const service = `${fipsBucket === null ? "s3" : `${fipsBucket}.s3-fips`}${isDualStack ? ".dualstack" : ""}`;
  const domain = DOMAINS.find(([prefix]) => region.startsWith(prefix))?.[1] ?? "amazonaws.com";
  return new URL(`https://${service}.${region}.${domain}`);
}

/** The entries of the chosen profile in both files, with those of its section `services`. */
function profileOf(lookup: Lookup, read: ReadFile, hasKeys: boolean): Entries {
  const sectionsOf = (variable: string, usual: string): ReadonlyMap<string, Entries> => {
    const home = lookup("HOME") ?? lookup("USERPROFILE");
    const path = lookup(variable) ?? (home && `${home}/.aws/${usual}`);
    return sectionsIn((path && read(path)) || "");
  };
  const name = lookup("AWS_PROFILE") ?? lookup("AWS_DEFAULT_PROFILE") ?? "default";
  const config = sectionsOf("AWS_CONFIG_FILE", "config");
  const settings = config.get(`profile ${name}`) ?? (name === "default" ? config.get(name) : undefined);
  const keys = sectionsOf("AWS_SHARED_CREDENTIALS_FILE", "credentials").get(name);
  if (!settings && !keys && !hasKeys && name !== "default")
    throw badSetting(`AWS' files have no profile ${JSON.stringify(name)}: ${GIVE_KEYS}`);
  const services = config.get(`services ${settings?.get("services")}`);
  return new Map([...(settings ?? []), ...(services ?? []), ...(keys ?? [])]);
}

/** Reads AWS' kind of INI. An indented entry below `s3 =` gets a name such as `s3.endpoint_url`. */
function sectionsIn(text: string): ReadonlyMap<string, Entries> {
  const sections = new Map<string, Map<string, string>>();
  let entries = new Map<string, string>();
  let parent: string | null = null;
  for (const line of text.split(/\r?\n/).map((raw) => raw.replace(/(?:^|\s)[#;].*/, "").trimEnd())) {
    const title = /^\s*\[(.*)\]$/.exec(line)?.[1]?.trim().replace(/\s+/, " ");
    const [, indent, name, value = ""] = /^(\s*)([\w-]+)\s*=\s*(.*)$/.exec(line) ?? [];
    if (title !== undefined) {
      [entries, parent] = [sections.get(title) ?? new Map(), null];
      sections.set(title, entries);
    } else if (name !== undefined && indent && parent) entries.set(`${parent}.${name.toLowerCase()}`, value);
    else if (name !== undefined) {
      parent = value === "" ? name.toLowerCase() : null;
      if (value !== "") entries.set(name.toLowerCase(), value);
    }
  }
  return sections;
}
