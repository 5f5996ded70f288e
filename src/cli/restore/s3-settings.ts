import type { Past } from "../../cluster/backup/restore/restorer.ts";
import { BUCKET_KEY } from "../../storage/blobs/manifest.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { preview } from "../output/output.ts";
import type { Difference } from "./export-diff.ts";
import { differences } from "./export-diff.ts";
import { liveLines } from "./live-cluster.ts";

// Compares the S3 settings of a bucket with the backup. The bucket record of the object store holds the versioning and the other settings.
// A restore writes that record only if it is gone: without versioning, each later upload would destroy a version.

/** Null if the bucket had no such record, or if it is unchanged. A prefix doesn't cover that record, so it is read separately. */
export async function bucketRecordOf(client: NodeClient, { bucketLine, settings }: Past): Promise<Difference | null> {
  if (bucketLine === null) return null;
  const was = (async function* () {
    yield bucketLine;
  })();
  for await (const difference of differences(was, liveLines(client, settings.bucket, BUCKET_KEY)))
    if (difference.key === BUCKET_KEY) return difference;
  return null;
}

export interface Versioning {
  readonly now: string;
  readonly was: string;
}

/** Null unless the bucket has another versioning now. */
export function changedVersioning(record: Difference | null): Versioning | null {
  if (!record?.now || !record.was) return null;
  const [now, was] = [versioningIn(record.now.value), versioningIn(record.was.value)];
  return now === was ? null : { now, was };
}

function versioningIn(value: unknown): string {
  const { versioning } = (value ?? {}) as { readonly versioning?: unknown };
  return typeof versioning === "string" ? versioning.toLowerCase() : "off";
}

export function versioningText({ now, was }: Versioning): string {
  return `the bucket's versioning was ${was} then. It is ${now} now, and stays so: S3's PutBucketVersioning changes it`;
}

/** The other settings that differ now, such as `policy` and `cors`. */
export function changedSettings(record: Difference | null): string[] {
  if (!record?.now || !record.was) return [];
  const [now, was] = [settingsIn(record.now.text), settingsIn(record.was.text)];
  return [...new Set([...now.keys(), ...was.keys()])].filter((name) => now.get(name) !== was.get(name)).sort();
}

/** True if the bucket is gone, and its record has an access list or a policy, which exist only to allow public reading. */
export function reopensBucket({ now, was }: Difference): boolean {
  return now === null && was !== null && ["acl", "policy"].some((name) => settingsIn(was.text).has(name));
}

/** Returns the settings in a bucket record. Each field has its setting in `value`, which is null if the setting was deleted. */
export function settingsIn(line: string): Map<string, string> {
  const { value } = JSON.parse(line) as { value: Record<string, { value?: unknown } | null> | null };
  return new Map(
    Object.entries(value ?? {}).flatMap(([name, field]) => (field?.value ? [[name, JSON.stringify(field.value)]] : [])),
  );
}

export function changedSettingsText(names: readonly string[]): string {
  return `these settings of S3 were different then, and stay as they are now: ${preview(names.join(", "), 200)}. Check what is public, and change them with S3's calls`;
}
