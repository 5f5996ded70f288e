import type { Command } from "commander";
import { timeOfManifest } from "../../cluster/backup/archive/archive.ts";
import { nodesSinceText } from "../../cluster/backup/archive/coverage.ts";
import type { StoredManifest } from "../../cluster/backup/archive/manifest.ts";
import { readAll } from "../../cluster/backup/archive/read-manifests.ts";
import { coverageOf, type FoundShard, lackingText } from "../../cluster/backup/archive/shards.ts";
import type { DigestsOf } from "../../cluster/backup/archive/verify.ts";
import {
  lackingIn,
  type VerifiedCluster,
  type VerifiedShard,
  verifyCluster,
} from "../../cluster/backup/archive/verify-all.ts";
import type { Values } from "../../runtime/config/settings.ts";
import { outputOf } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { inTemporaryDirectory } from "../framework/temporary.ts";
import { formatBytes, formatCount } from "../output/format.ts";
import type { Output } from "../output/output.ts";
import type { OpenRestoring } from "../restore/options.ts";
import { openArchive, readingArchive } from "./archive-options.ts";
import { spansOf } from "./home-spans.ts";

// Lists and verifies the backups in an archive.

export function listBackups(command: Command): Promise<void> {
  return readingArchive(async () => {
    const out = outputOf(command);
    const { archive, cluster } = await openArchive(command);
    const { manifests, damaged } = await readAll(archive);
    const backups = manifests.map(backupView);
    const plain = plainBuckets(manifests);
    const { found, lacking } = await coverageOf(archive, manifests);
    const shards = found.map(shardView);
    const ofHomes = found.length + lacking.length > 0 && { shards, lacking: lacking.map(({ name }) => name) };
    const result = { cluster, backups, plain, damaged: damaged.map(({ file }) => file), ...ofHomes };
    const unlisted = damaged.map(({ detail }) => detail);
    out.outcome(result, unlisted, () => {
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
      if (shards.length > 0) showShards(out, shards);
      if (lacking.length > 0) out.note(lackingText(lacking));
      for (const { bucket, untilMs } of plain)
        out.note(
          `bucket ${bucket} was encrypted later: backups up to ${timeText(untilMs)} may hold its values in plain text`,
        );
    });
  });
}

export interface VerifyOptions {
  readonly quick?: boolean;
  readonly deep?: boolean;
}

export function verifyBackups(command: Command, options: VerifyOptions, openRestoring: OpenRestoring): Promise<void> {
  const { deep: isDeep = false, quick: isQuick = false } = options;
  return readingArchive(async () => {
    const out = outputOf(command);
    const { archive, places, hasKey, values } = await openArchive(command);
    if (isDeep && !hasKey && (await archive.newest())?.isSealed)
      throw new CliError(EXIT.usage, "these backups are encrypted: name the file with their key with --key-file");
    const depth = isDeep ? digestsBy(openRestoring, values) : isQuick ? "sizes" : "hashes";
    const files = await verifyCluster(archive, places, depth);
    // Each replica's archive may be complete, while one of them is too old to be restored with the others.
    const mayBeInconsistent = isDeep && files.shards !== undefined && files.findings.length === 0;
    const detail = mayBeInconsistent ? await (await openRestoring(values)).whyNotRestorable(archive) : null;
    const verified: VerifiedCluster =
      detail === null ? files : { ...files, findings: [{ kind: "gap", file: null, detail }] };
    const unchecked = verified.uncheckedChunks
      ? [
          `the hashes of ${formatCount(verified.uncheckedChunks)} encrypted chunks are not checked: name their key with --key-file, or compare only sizes with --quick`,
        ]
      : [];
    const checked = isQuick || unchecked.length > 0 ? CHECKED.sizes : isDeep ? CHECKED.data : CHECKED.hashes;
    out.outcome(verified, unchecked, () => showVerification(out, verified, checked));
    const { length } = verified.findings;
    if (length > 0)
      throw new CliError(EXIT.failed, [
        `this archive is incomplete: ${length} ${length === 1 ? "finding" : "findings"} (above)`,
        ...remedyFor(verified),
      ]);
  });
}

const CHECKED = {
  sizes: "there with their sizes",
  hashes: "as they were written",
  data: "as they were written, and restore the data that the cluster had",
};

/** Findings that name no file have their own advice. */
function remedyFor({ findings }: VerifiedCluster): string[] {
  if (findings.every(({ isSuperseded }) => isSuperseded))
    return ["only times before the last full backup are affected: the newest backup needs none of these files"];
  if (findings.every(({ file, kind }) => file === null && kind === "missing")) return [];
  return ["while the cluster has its data, `starling backup now --full` makes a backup that needs no earlier file"];
}

/** Rebuilds the data in a temporary directory (`TMPDIR`) to compute its digests. */
function digestsBy(openRestoring: OpenRestoring, values: Values): DigestsOf {
  return (archive, chain) =>
    inTemporaryDirectory("starling-verify-", async (directory) =>
      (await openRestoring(values)).digests(archive, chain, directory),
    );
}

interface BackupView {
  readonly name: string;
  readonly atMs: number;
  readonly node: string;
  /** The size of the files that this backup added. */
  readonly sizeBytes: number;
  /** Null if the node that made the backup did not have all that the archive has. */
  readonly records: number | null;
  /** Descriptions of the writes that the node which made the backup had not received yet. */
  readonly lacks: readonly string[];
  readonly owners: StoredManifest["owners"];
}

function backupView({ name, atMs, node, files, partitions, owners, runs, chunks }: StoredManifest): BackupView {
  const lacks = owners.flatMap((owner) => {
    if (!owner.isLinked)
      return [
        `without writes of ${owner.node}${owner.heardMs === null ? "" : ` since ${sinceText(owner.heardMs, atMs)}`}`,
      ];
    if (!owner.behindEntries) return [];
    return [`without the last ${formatCount(owner.behindEntries)} writes of ${owner.node}`];
  });
  if (chunks?.lacking) lacks.push(`without the bytes of ${formatCount(chunks.lacking)} objects`);
  return {
    name,
    atMs,
    node,
    sizeBytes: files.reduce((sum, file) => sum + file.sizeBytes, (chunks?.sizeBytes ?? 0) + (runs?.sizeBytes ?? 0)),
    records: partitions.reduce<number | null>(
      (sum, { records }) => (sum === null || records === null ? null : sum + records),
      0,
    ),
    lacks,
    owners,
  };
}

interface ShardView {
  readonly shard: string;
  readonly number: number;
  readonly isRemoved: boolean;
  readonly backups: number;
  readonly firstMs: number;
  /** Null if its manifest is damaged. */
  readonly newest: BackupView | null;
}

function shardView({ name, number, isRemoved, names, newest }: FoundShard): ShardView {
  const firstMs = timeOfManifest(names[0] ?? "");
  return { shard: name, number, isRemoved, backups: names.length, firstMs, newest: newest && backupView(newest) };
}

/** One line for each shard, because there may be hundreds. */
function showShards(out: Output, shards: readonly ShardView[]): void {
  out.line("");
  out.table(
    ["shard", "backups", "first (UTC)", "newest (UTC)", "node", "records", "other holders"],
    shards.map(({ shard, isRemoved, backups, firstMs, newest }) => [
      isRemoved ? `${shard} (removed)` : shard,
      formatCount(backups),
      timeText(firstMs),
      newest ? timeText(newest.atMs) : "damaged",
      newest?.node ?? null,
      newest?.records == null ? null : formatCount(newest.records),
      newest?.lacks.join(", ") ?? "",
    ]),
  );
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

/** The time of day, with the date if that differs from the date of `nowMs`. */
function sinceText(ms: number, nowMs: number): string {
  const [then, now] = [timeText(ms), timeText(nowMs)];
  return then.slice(0, 10) === now.slice(0, 10) ? then.slice(11, 16) : then.slice(0, 16);
}

function showVerification(
  out: Output,
  { backups, files, sizeBytes, fromMs, toMs, lost, findings, lackingObjects, unheard, shards = [] }: VerifiedCluster,
  checked: string,
): void {
  for (const { kind, detail } of findings) out.row([out.color.red(kind), detail]);
  if (findings.length > 0 || fromMs === null || toMs === null) return;
  out.line(
    `${formatCount(backups)} backups: all ${formatCount(files)} files (${formatBytes(sizeBytes)}) are ${checked}`,
  );
  const data = shards.length === 0 ? "data" : "data outside homes";
  out.line(`${data} can be restored as of any time from ${timeText(fromMs)} to ${timeText(toMs)} UTC`);
  for (const gap of lost) out.line(`but not ${lostText(gap)}`);
  if (unheard) out.line(`but the backups may be missing writes of ${nodesSinceText(unheard)}`);
  const activeShards = shards.filter(({ isRemoved }) => !isRemoved);
  showMissingObjects(out, (lackingObjects ?? 0) - lackingIn(activeShards));
  const homeOf = ({ shard }: VerifiedShard): string => shard.replace(/[._].*/, "");
  for (const home of new Set(activeShards.map(homeOf)))
    showHome(
      out,
      home,
      shards.filter((shard) => homeOf(shard) === home),
    );
  const missingInRemoved = lackingIn(shards) - lackingIn(activeShards);
  if (missingInRemoved > 0)
    out.note(
      `the last backups of removed shards are missing the bytes of ${formatCount(missingInRemoved)} objects. This affects only restores to a time before their removal`,
    );
  if (shards.length > 0)
    out.note("you can't restore to a time between two backups if a bucket moved to another home between them");
}

function showHome(out: Output, home: string, shards: readonly VerifiedShard[]): void {
  for (const { fromMs, toMs } of spansOf(shards))
    out.line(
      fromMs < toMs
        ? `home ${home} can be restored as of any time from ${timeText(fromMs)} to ${timeText(toMs)} UTC`
        : `home ${home} can be restored without --at; its oldest part is of ${timeText(toMs)} UTC`,
    );
  for (const { shard, lost } of shards) for (const gap of lost) out.line(`but ${shard} not ${lostText(gap)}`);
  showMissingObjects(out, lackingIn(shards.filter(({ isRemoved }) => !isRemoved)));
}

/** Printed after the line about the data from which these objects are missing. */
function showMissingObjects(out: Output, objects: number): void {
  if (objects === 0) return;
  out.line(
    `but restores of earlier times may miss the bytes of ${formatCount(objects)} objects that were deleted since`,
  );
}

function lostText({ fromMs, toMs }: VerifiedShard["lost"][number]): string {
  return `between ${timeText(fromMs)} and ${timeText(toMs)}, nor while a node was cut off just before: the log was truncated before a backup had read it`;
}
