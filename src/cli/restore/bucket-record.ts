import type { Past } from "../../cluster/backup/restore/restorer.ts";
import { BUCKET_KEY } from "../../replica/chunks/manifest.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { type Difference, differences } from "./export-diff.ts";
import { livingLines } from "./live-cluster.ts";

// The record that makes a bucket one of objects says whether it has versioning. A restore only brings it back if it is gone: without
// versioning, each later upload would destroy a version.

/** Null if the bucket had no such record, or if it is as it was. A prefix doesn't cover that record, so it is read by itself. */
export async function bucketRecordOf(client: NodeClient, { bucketLine, settings }: Past): Promise<Difference | null> {
  if (bucketLine === null) return null;
  const was = (async function* () {
    yield bucketLine;
  })();
  for await (const difference of differences(was, livingLines(client, settings.bucket, BUCKET_KEY)))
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
