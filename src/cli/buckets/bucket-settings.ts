import { Command } from "commander";
import { BUCKET_TYPES } from "../../../crdt/type-names.ts";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { ifMatch, ifReadable, isVersionMismatch, NONE, retryOnMismatch } from "../framework/stored-options.ts";
import { type Consent, requireConsent, YES } from "../output/consent.ts";
import { formatBytes, formatCount } from "../output/format.ts";
import { writeHeaders } from "../records/write-options.ts";

// The commands that create and list buckets, and change their settings.

const SETTINGS = ["type", "quota", "history", "ttl", "unique"] as const;
type Setting = (typeof SETTINGS)[number];
type SettingOptions = Partial<Record<Exclude<Setting, "unique"> | "reason", string> & { unique: string[] }>;

type Listed = ResponseOf<"GET /v1/buckets">["buckets"][number];

export function bucketPath(bucket: string): `/v1/buckets/${string}` {
  return `/v1/buckets/${encodeURIComponent(bucket)}`;
}

function withSettings(command: Command): Command {
  return command
    .argument("<bucket>")
    .option("--type <type>", `the only type of record that the bucket accepts: ${BUCKET_TYPES.join(", ")}`)
    .option("--quota <size>", "refuse new values once the bucket has reached this size: 500MiB, 10GB")
    .option("--history <time>", "keep the history of its keys at least this long, while the log has room: 7d")
    .option("--ttl <time>", "the default TTL for records that are written without one: 90s, 12h, 30d")
    .option(
      "--unique <prefix>",
      "a majority decides who creates a key with this prefix. Repeat the option to name all such prefixes",
      (prefix: string, earlier: string[] = []) => [...earlier, prefix],
    )
    .option("--reason <text>", "the reason for the change, which is stored with it");
}

export function createCommand(): Command {
  const command = withSettings(new Command("create"))
    .description(
      "create a bucket on all nodes, with settings. A bucket without settings is also created by its first write",
    )
    .action(async (bucket: string, options: SettingOptions, self: Command) => {
      const context = contextOf(self);
      await put(context, bucket, options, ifMatch(0)).catch(async (error: unknown) => {
        if (!isVersionMismatch(error)) throw error;
        throw new CliError(EXIT.refused, `bucket ${bucket} was created already: change it with starling bucket set`);
      });
    });
  return withExamples(
    command,
    ["only counters", "bucket create visits --type counter"],
    ["a limit, and a month of history", "bucket create orders --quota 10GiB --history 30d"],
  );
}

export function setCommand(): Command {
  const command = withSettings(new Command("set"))
    .description("change settings of a bucket; the value none removes a setting. Records that exist stay as they are")
    .option(...YES)
    .action(async (bucket: string, options: SettingOptions & Consent, self: Command) => {
      if (SETTINGS.every((name) => options[name] === undefined))
        throw new CliError(EXIT.usage, "name a setting: --type, --quota, --history, --ttl or --unique");
      const context = contextOf(self);
      await retryOnMismatch(async () => {
        // If both have read the settings, the earlier version is the condition.
        const earlier = await confirmHistory(context, bucket, options);
        await put(context, bucket, options, { ...(await confirmUnique(context, bucket, options)), ...earlier });
      });
    });
  return withExamples(
    command,
    ["raise the quota", "bucket set orders --quota 20GiB"],
    ["any type again", "bucket set visits --type none"],
  );
}

/** A shorter history lets nodes delete the older versions of records, so it needs consent.
 *  @returns the condition under which the decision holds */
async function confirmHistory(
  { client }: Context,
  bucket: string,
  options: SettingOptions & Consent,
): Promise<Record<string, string>> {
  const { history, yes } = options;
  if (history === undefined || yes) return {};
  const historyMs = history === NONE ? 0 : parseDurationMs(history);
  const stored = await ifReadable(client.get(bucketPath(bucket)));
  if (!stored)
    await requireConsent(
      options,
      `the settings of bucket ${bucket} could not be read, and a shorter history would delete older versions of its records`,
    );
  else if (stored.history !== null && historyMs < parseDurationMs(stored.history))
    await requireConsent(
      options,
      `bucket ${bucket} keeps ${stored.history} of history, and a shorter history deletes older versions of its records`,
    );
  return stored ? ifMatch(stored.version) : {};
}

/** The list replaces the previous one, and anybody can then overwrite a key that was unique. */
async function confirmUnique(
  { client }: Context,
  bucket: string,
  options: SettingOptions & Consent,
): Promise<Record<string, string>> {
  const { unique, yes } = options;
  if (unique === undefined || yes) return {};
  const stored = await ifReadable(client.get(bucketPath(bucket)));
  const dropped = stored ? (stored.unique ?? []).filter((prefix) => !unique.includes(prefix)) : ["any other prefix"];
  if (dropped.length > 0)
    await requireConsent(options, `the keys of bucket ${bucket} with ${dropped.join(", ")} would no longer be unique`);
  return stored ? ifMatch(stored.version) : {};
}

const cellOf = (setting: string | readonly string[] | null): string => [setting ?? []].flat().join(" ");

async function put(
  { client, out }: Context,
  bucket: string,
  options: SettingOptions,
  condition: Readonly<Record<string, string>> = {},
): Promise<void> {
  const given = SETTINGS.filter((name) => options[name] !== undefined);
  const body = Object.fromEntries(given.map((name) => [name, String(options[name]) === NONE ? null : options[name]]));
  const headers = { ...writeHeaders(options), ...condition };
  const response = await client.json("PUT", bucketPath(bucket), body, { headers });
  out.result(response, () =>
    out.table(["bucket", ...SETTINGS], [[bucket, ...SETTINGS.map((name) => cellOf(response[name]))]]),
  );
}

export function listAllCommand(): Command {
  const command = new Command("list")
    .description("list the buckets that were created or have records, with their homes, sizes and settings")
    .argument("[bucket]", "only this bucket")
    .option("--bytes", "also count the bytes of buckets without a quota, which reads all their records")
    .action(async (bucket: string | undefined, options: { bytes?: boolean }, self: Command) => {
      const { client, out } = contextOf(self);
      const query = new URLSearchParams({ ...(bucket && { bucket }), ...(options.bytes && { bytes: "true" }) });
      const response = await client.get(`/v1/buckets?${query}`);
      if (bucket && response.buckets.length === 0 && !response.missing && !response.leftOut)
        throw new CliError(EXIT.notFound, `there is no bucket ${bucket}: it has neither records nor settings`);
      const print = (): void =>
        out.table(["bucket", "home", "records", "bytes", ...SETTINGS, "state"], response.buckets.map(rowOf));
      const { missing, leftOut } = response;
      const gaps = [
        ...(missing ? [`no holder of ${missing.join(", ")} has responded: buckets may be missing`] : []),
        ...(leftOut ? [`only nodes in their regions list all buckets of ${leftOut.join(", ")}`] : []),
      ];
      out.outcome(response, gaps, print);
    });
  return withExamples(command, ["all of them", "bucket list"], ["how large one is", "bucket list orders --bytes"]);
}

function rowOf(entry: Listed): string[] {
  const { bucket, home, records, bytes, quotaBytes, state } = entry;
  const isFull = bytes !== null && quotaBytes !== null && bytes >= quotaBytes;
  return [
    bucket,
    home,
    records === null ? "?" : formatCount(records),
    bytes === null ? "" : formatBytes(bytes),
    ...SETTINGS.map((name) => cellOf(entry[name])),
    state === "open" && isFull ? "full" : state,
  ];
}
