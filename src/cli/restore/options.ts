import { nodesSinceText } from "../../cluster/backup/archive/coverage.ts";
import type { ShardPlan } from "../../cluster/backup/restore/bucket-locations.ts";
import type { ObjectRecord, SendRequest } from "../../cluster/backup/restore/objects.ts";
import type { BackupRestorer } from "../../cluster/backup/restore/restorer.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Values } from "../../runtime/config/settings.ts";
import { momentMsOf } from "../framework/arguments.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { formatCount } from "../output/format.ts";
import { type Output, preview } from "../output/output.ts";

// The options of `starling restore`, and the point in time that they name.

const OBJECTS_NAMED = 10;

export type KeyValues = Pick<Values, "security.key_file" | "security.key_command">;

/** Loads the parts that read backups. @param values say where the keys of encrypted buckets are */
export type OpenRestoring = (values: KeyValues) => Promise<BackupRestorer>;

export interface RestoreOptions {
  readonly at?: string;
  readonly cluster?: string;
  readonly into?: string;
  readonly later?: string;
  readonly without?: string;
  readonly shards?: string;
  readonly tokens?: boolean;
  readonly reopen?: boolean;
  readonly bucket?: string;
  readonly prefix?: string;
  readonly record?: string;
  readonly changed?: boolean;
  readonly exact?: boolean;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly force?: boolean;
  readonly offer?: boolean;
}

/** Returns the time in ms; Infinity if the command names none. */
export function timeOf({ at }: Pick<RestoreOptions, "at">, nowMs: number): number {
  if (at === undefined) return Number.POSITIVE_INFINITY;
  const atMs = momentIn(at, nowMs);
  if (atMs > nowMs)
    throw new CliError(
      EXIT.usage,
      `--at ${at} is ${new Date(atMs).toISOString()}, in the future: leave it out for the newest. Nothing is written`,
    );
  return atMs;
}

/** Formats the point in time that a restore returns to. @param atMs Infinity: the time of the newest backup */
export function asOfText(atMs: number, newestMs: number): string {
  return new Date(Number.isFinite(atMs) ? atMs : newestMs).toISOString();
}

/** Prints the point in time as the command parsed it, so that the user notices a wrong time zone. */
export function noteMoment(out: Output, atMs: number, newestMs: number): void {
  out.note(`as of ${asOfText(atMs, newestMs)}${Number.isFinite(atMs) ? "" : ", the time of the newest backup"}`);
}

/** Describes the writes up to the point in time that the backups may be missing. Only the disks of the named nodes may have them. */
export function missingWrites(atMs: number, plans: readonly Pick<ShardPlan, "unheard" | "newestMs">[]): string[] {
  const newestMs = Math.min(...plans.map((plan) => plan.newestMs));
  const nodes = nodesSinceText(plans.flatMap(({ unheard }) => unheard));
  return [
    ...(Number.isFinite(atMs) && atMs > newestMs
      ? [
          `the newest backup is from ${new Date(newestMs).toISOString()}, so what was written between then and --at is missing`,
        ]
      : []),
    ...(nodes === "" ? [] : [`the backups may be missing writes of ${nodes}: keep the disks of these nodes`]),
  ];
}

export function requestSenderOf(client: NodeClient): SendRequest {
  return (method, path, body, headers) =>
    client.request(method, path, body && { body, headers: { ...headers, "content-type": "application/octet-stream" } });
}

export const namesOf = (objects: readonly ObjectRecord[]): string[] =>
  objects.map(({ bucket, key }) => `${bucket}/${key}`);

/** @param outcome what that means for these objects */
export function missingObjectsText(objects: readonly ObjectRecord[], outcome: string): string {
  const names = namesOf(objects.slice(0, OBJECTS_NAMED)).map((name) => preview(name, 200));
  const more = objects.length > OBJECTS_NAMED ? ", …" : "";
  return `the archive is missing bytes of ${objects.length} objects, which ${outcome}: ${names.join(", ")}${more}`;
}

/** What a restore could not bring back. */
export interface Losses {
  readonly lacking: readonly ObjectRecord[];
  /** Changes that depend on others which no backup has. */
  readonly waiting: number;
  /** From `missingWrites`. */
  readonly writes: readonly string[];
}

/** Describes what a restore into a data directory is missing; empty if nothing. The directory is finished, and stays. */
export function lossesOf(dataDir: string, { lacking, waiting, writes }: Losses): string[] {
  const losses = [
    ...writes,
    ...(lacking.length > 0
      ? [missingObjectsText(lacking, "can't be downloaded (delete them, or upload them again)")]
      : []),
    ...(waiting > 0 ? [`${formatCount(waiting)} changes are left out: they depend on others that no backup has`] : []),
  ];
  return losses.length > 0 ? [...losses, `all other data is restored, and a node can start on ${dataDir}`] : [];
}

function momentIn(at: string, nowMs: number): number {
  try {
    return momentMsOf("--at", at, nowMs);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw new CliError(EXIT.usage, `${error.message}. Nothing is written`);
  }
}
