import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Command } from "commander";
import type { StoredManifest } from "../backup/archive/manifest.ts";
import { readAll } from "../backup/archive/reading.ts";
import { type DigestsOf, type Verified, verifyArchive } from "../backup/archive/verify.ts";
import type { Values } from "../config/settings.ts";
import { openArchive, readingArchive } from "./archive-options.ts";
import { outputOf } from "./context.ts";
import { CliError, EXIT } from "./exit.ts";
import { formatBytes, formatCount } from "./format.ts";
import type { Output } from "./output.ts";
import type { OpenRestoring } from "./restore-options.ts";

export function listBackups(command: Command): Promise<void> {
  return readingArchive(async () => {
    const out = outputOf(command);
    const { archive, cluster } = await openArchive(command);
    const { manifests, damaged } = await readAll(archive);
    const backups = manifests.map(shown);
    const plain = plainBuckets(manifests);
    out.result({ cluster, backups, plain, damaged: damaged.map(({ file }) => file) }, () => {
      out.table(
        ["time (UTC)", "node", "size", "records", "other nodes"],
        backups.map(({ atMs, node, sizeBytes, records, lacks }) => [
          timeText(atMs),
          node,
          formatBytes(sizeBytes),
          records === null ? null : formatCount(records),
          lacks.join(", "),
        ]),
      );
      for (const { bucket, untilMs } of plain)
        out.note(
          `bucket ${bucket} was encrypted later: backups up to ${timeText(untilMs)} may hold its values in plain text`,
        );
      for (const { detail } of damaged) out.note(detail);
    });
  });
}

export function verifyBackups(command: Command, isDeep: boolean, openRestoring: OpenRestoring): Promise<void> {
  return readingArchive(async () => {
    const out = outputOf(command);
    const { archive, hasKey, values } = await openArchive(command);
    if (isDeep && !hasKey && (await archive.newest())?.isSealed)
      throw new CliError(EXIT.usage, "these backups are sealed: name the file with their key, --key-file");
    const verified = await verifyArchive(archive, isDeep ? digestsBy(openRestoring, values) : null);
    out.result(verified, () => show(out, verified, isDeep));
    const { length } = verified.findings;
    if (length > 0)
      throw new CliError(
        EXIT.failed,
        `this archive isn't whole: ${length} ${length === 1 ? "finding" : "findings"} (above)`,
      );
  });
}

/** Makes the data in a temporary directory (`TMPDIR`). */
function digestsBy(openRestoring: OpenRestoring, values: Values): DigestsOf {
  return async (archive, chain) => {
    const directory = mkdtempSync(join(tmpdir(), "starling-verify-"));
    try {
      return await (await openRestoring(values)).digests(archive, chain, directory);
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  };
}

interface Shown {
  readonly name: string;
  readonly atMs: number;
  readonly node: string;
  /** Of the files that this backup added. */
  readonly sizeBytes: number;
  /** Null if the node that made the backup did not have all that the archive has. */
  readonly records: number | null;
  /** Writes that the node which made the backup did not have yet, in words. */
  readonly lacks: readonly string[];
  readonly owners: StoredManifest["owners"];
}

function shown({ name, atMs, node, files, partitions, owners }: StoredManifest): Shown {
  const lacks = owners.flatMap((owner) => {
    if (!owner.isLinked)
      return [
        `without writes of ${owner.node}${owner.heardMs === null ? "" : ` since ${sinceText(owner.heardMs, atMs)}`}`,
      ];
    if (!owner.behindEntries) return [];
    return [`without the last ${formatCount(owner.behindEntries)} writes of ${owner.node}`];
  });
  return {
    name,
    atMs,
    node,
    sizeBytes: files.reduce((sum, file) => sum + file.sizeBytes, 0),
    records: partitions.reduce<number | null>(
      (sum, { records }) => (sum === null || records === null ? null : sum + records),
      0,
    ),
    lacks,
    owners,
  };
}

/** Buckets that have a key now, and had none in older backups. The first backup with the key may have log entries from before it. */
function plainBuckets(manifests: readonly StoredManifest[]): { readonly bucket: string; readonly untilMs: number }[] {
  return (manifests.at(-1)?.bucketKeys ?? []).flatMap(({ bucket }) => {
    const first = manifests.findIndex(({ bucketKeys }) => bucketKeys.some((key) => key.bucket === bucket));
    return first > 0 ? [{ bucket, untilMs: (manifests[first] as StoredManifest).atMs }] : [];
  });
}

function timeText(ms: number): string {
  return new Date(ms).toISOString().slice(0, 19).replace("T", " ");
}

/** The time of day, and the day too if it was another one. */
function sinceText(ms: number, nowMs: number): string {
  const [then, now] = [timeText(ms), timeText(nowMs)];
  return then.slice(0, 10) === now.slice(0, 10) ? then.slice(11, 16) : then.slice(0, 16);
}

function show(
  out: Output,
  { backups, files, sizeBytes, fromMs, toMs, lost, findings }: Verified,
  isDeep: boolean,
): void {
  for (const { kind, detail } of findings) out.line(`${out.color.red(kind)}\t${detail}`);
  if (findings.length > 0 || fromMs === null || toMs === null) return;
  const checked = isDeep ? "as they were written, and make the data that the cluster had" : "there with their sizes";
  out.line(
    `${formatCount(backups)} backups: all ${formatCount(files)} files (${formatBytes(sizeBytes)}) are ${checked}`,
  );
  out.line(`data can be restored as of any time from ${timeText(fromMs)} to ${timeText(toMs)} UTC`);
  for (const gap of lost)
    out.line(
      `but not between ${timeText(gap.fromMs)} and ${timeText(gap.toMs)}, nor while a node was cut off just before: the log was cut before a backup had read it`,
    );
}
