import { present } from "../../../kernel/assert.ts";
import { fromUtf8 } from "../../../kernel/bytes.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import { type Archive, timeOfManifest } from "./archive.ts";
import { type Chain, chainTo, firstComplete, gapsIn, lostTimesIn } from "./chain.ts";
import { filesOf, heldBy } from "./chunk-files.ts";
import { decodeControl, decodeLog, decodeRows, decodeRuns } from "./contents.ts";
import { type Shortfall, shortfallOf } from "./coverage.ts";
import { type BackupFile, isFullBackup, missingObjectsOf, type StoredManifest } from "./manifest.ts";
import { type Finding, findingOf, readAll } from "./read-manifests.ts";
import { vectorIn, type WithTable } from "./runs.ts";

// Verifies one archive, so that damage is found before a restore needs the files.

export interface Verified {
  readonly backups: number;
  readonly files: number;
  readonly sizeBytes: number;
  /** The period in which all data can be restored, if there are no findings. Null if there is no backup. */
  readonly fromMs: number | null;
  readonly toMs: number | null;
  /** Parts of that period that can't be restored, because a node's log was truncated before a backup had read it. */
  readonly lost: readonly { readonly fromMs: number; readonly toMs: number }[];
  /** Nodes that the newest backup couldn't reach. Absent if there are none. */
  readonly unheard?: Shortfall["without"];
  readonly findings: readonly Finding[];
  /** Objects whose chunks no node supplied to the newest backup, including deleted objects. Absent if there are none. */
  readonly lackingObjects?: number;
  /** The live objects among `lackingObjects`. Absent if there are none. */
  readonly missingObjects?: number;
  /** Encrypted chunks whose hashes could not be checked without the key. Absent if there are none. */
  readonly uncheckedChunks?: number;
}

/** Rebuilds the data that a chain describes, and returns the digest of each partition, in hex. */
export type DigestsOf = (archive: Archive, chain: Chain) => Promise<readonly string[]>;

/** How thoroughly files are checked: by their sizes in a listing, by their hashes, or also by decoding them, rebuilding the
 *  data of the newest backup with this function, and comparing its digests. */
export type Depth = "sizes" | "hashes" | DigestsOf;

/** Checks all files of all backups, and that no changes are missing between backups. */
export async function verifyArchive(archive: Archive, depth: Depth): Promise<Verified> {
  const names = await archive.names();
  const verified = await verifyOnce(archive, depth);
  if (verified.findings.length === 0) return verified;
  // A node may have removed old backups meanwhile, which would explain missing files. In that case, verify again.
  const left = new Set(await archive.names());
  return names.every((name) => left.has(name)) ? verified : verifyOnce(archive, depth);
}

async function verifyOnce(archive: Archive, depth: Depth): Promise<Verified> {
  const digestsOf = typeof depth === "function" ? depth : null;
  const { manifests: all, damaged } = await readAll(archive);
  const findings = [...damaged, ...missingBackups(archive, all, damaged)];
  const files = new Map(all.flatMap((manifest) => filesOf(manifest).map((file) => [archive.pathOf(file), file])));
  findings.push(...(await wrongSizes(archive, files)));
  const toRead = new Map([...files].filter(([, { kind }]) => depth !== "sizes" || kind === "runs"));
  findings.push(...(await damagedFiles(archive, toRead, new Set(findings.map(({ file }) => file)), depth)));
  const unsound = new Set(findings.map(({ file }) => file));
  const manifests = await archive.withTables(
    all.filter(({ runs }) => !runs?.files.some((file) => unsound.has(archive.pathOf(file)))),
  );
  const firstCompleteAt = firstComplete(manifests);
  // Missing manifests would be reported a second time as gaps.
  if (findings.length === 0) findings.push(...gapsFrom(manifests, firstCompleteAt));
  const isSuperseded = await supersededIn(archive, all);
  if (findings.every(({ file }) => isSuperseded(file)) && digestsOf && manifests.length > 0) {
    const other = await compareDigests(archive, manifests, digestsOf).catch((error: unknown) => {
      // The rebuild may need an earlier log after all. Without known damage, the error is not about the archive.
      if (findings.length === 0) throw error;
      return [findingOf(error, null)];
    });
    findings.push(...other);
  }
  const sound = [...files].flatMap(([path, backupFile]) =>
    findings.some(({ file }) => file === path) ? [] : [backupFile],
  );
  // The name of an encrypted chunk depends on the key, unlike that of a file.
  const isKeyMissing = depth !== "sizes" && !archive.hasKey && all.some(({ isSealed }) => isSealed);
  const chunks = await verifyChunks(archive, sound, depth !== "sizes" && !isKeyMissing);
  const newest = manifests.at(-1);
  const [lackingObjects, missingObjects] = [newest?.chunks?.lacking ?? 0, newest ? missingObjectsOf(newest) : 0];
  const unheard = shortfallOf(manifests, Number.POSITIVE_INFINITY)?.without ?? [];
  return {
    ...(unheard.length > 0 && { unheard }),
    backups: all.length,
    files: files.size + chunks.files,
    sizeBytes: [...files.values()].reduce((sum, { sizeBytes }) => sum + sizeBytes, chunks.sizeBytes),
    fromMs: manifests[firstCompleteAt]?.atMs ?? null,
    toMs: manifests.at(-1)?.atMs ?? null,
    lost: lostTimesIn(manifests).filter(({ fromMs }) => fromMs >= (manifests[firstCompleteAt]?.atMs ?? 0)),
    findings: [...findings, ...chunks.findings].map((finding) =>
      isSuperseded(finding.file) ? { ...finding, isSuperseded: true } : finding,
    ),
    ...(lackingObjects > 0 && { lackingObjects }),
    ...(missingObjects > 0 && { missingObjects }),
    ...(isKeyMissing && chunks.files > 0 && { uncheckedChunks: chunks.files }),
  };
}

/** Returns a test for the paths of files that the last full backup and the later backups don't need. */
async function supersededIn(
  archive: Archive,
  manifests: readonly StoredManifest[],
): Promise<(path: string | null) => boolean> {
  const lastFull = manifests.findLast(isFullBackup);
  if (!lastFull) return () => false;
  const files = manifests.slice(manifests.indexOf(lastFull)).flatMap(filesOf);
  const needed = await heldBy(archive, files).catch((error: unknown) => void findingOf(error, null));
  for (const file of files) needed?.add(archive.pathOf(file));
  return (path) => {
    if (path === null || needed === undefined) return false;
    const [manifest] = archive.namesAmong([path]);
    return manifest === undefined ? !needed.has(path) : manifest < lastFull.name;
  };
}

/** Checks the chunks that are named by the lists among these files. */
async function verifyChunks(
  archive: Archive,
  files: readonly BackupFile[],
  checksHashes: boolean,
): Promise<Pick<Verified, "files" | "sizeBytes" | "findings">> {
  const findings: Finding[] = [];
  const missing = await heldBy(archive, files).catch((error: unknown) => {
    findings.push(findingOf(error, null));
    return new Set<string>();
  });
  const [count, existing] = [missing.size, [] as string[]];
  let sizeBytes = 0;
  for await (const file of count > 0 ? archive.chunks() : [])
    if (missing.delete(file.name)) {
      existing.push(file.name);
      sizeBytes += file.sizeBytes;
    }
  for await (const spare of missing.size > 0 ? archive.spares() : []) {
    const path = archive.pathOfChunk(spare.chunk ?? "");
    if (!missing.delete(path)) continue;
    existing.push(path);
    sizeBytes += spare.sizeBytes;
  }
  for (const file of missing) findings.push({ kind: "missing", file, detail: `${file} is missing` });
  await mapConcurrently(checksHashes ? existing : [], async (path) => {
    await archive
      .getChunk(path.slice(path.lastIndexOf("/") + 1))
      .catch((error) => findings.push(findingOf(error, path)));
  });
  return { files: count, sizeBytes, findings };
}

/** Finds missing manifests that later backups continue. The oldest don't count: retention removes them, up to a full backup. */
function missingBackups(
  archive: Archive,
  manifests: readonly StoredManifest[],
  damaged: readonly Finding[],
): Finding[] {
  const known = new Set([
    ...manifests.map(({ name }) => archive.pathOfManifest(name)),
    ...damaged.map(({ file }) => file),
  ]);
  const [oldest] = manifests;
  const isOldestComplete = firstComplete(manifests) === 0;
  return manifests.flatMap(({ before, name }) => {
    if (
      before === null ||
      known.has(archive.pathOfManifest(before)) ||
      (isOldestComplete && timeOfManifest(before) <= (oldest?.atMs ?? 0))
    )
      return [];
    const detail = `${archive.pathOfManifest(before)} is missing, but the backup ${name} builds on it`;
    return [{ kind: "missing" as const, file: archive.pathOfManifest(before), detail }];
  });
}

async function wrongSizes(archive: Archive, files: ReadonlyMap<string, BackupFile>): Promise<Finding[]> {
  const sizes = new Map<string, number>();
  for await (const { name, sizeBytes } of archive.files()) sizes.set(name, sizeBytes);
  return [...files].flatMap(([file, { sizeBytes }]): Finding[] => {
    const actualBytes = sizes.get(file);
    if (actualBytes === sizeBytes) return [];
    if (actualBytes === undefined) return [{ kind: "missing", file, detail: `${file} is missing` }];
    return [{ kind: "damaged", file, detail: `${file} has ${actualBytes} bytes instead of ${sizeBytes}` }];
  });
}

const DECODERS = {
  rows: decodeRows,
  log: decodeLog,
  control: decodeControl,
  runs: decodeRuns,
  held: fromUtf8,
  wanted: fromUtf8,
};

async function damagedFiles(
  archive: Archive,
  files: ReadonlyMap<string, BackupFile>,
  known: ReadonlySet<string | null>,
  depth: Depth,
): Promise<Finding[]> {
  const left = [...files].filter(([path]) => !known.has(path));
  const findings = await mapConcurrently(left, async ([path, file]) => {
    try {
      if (depth === "hashes" && file.kind !== "runs") await archive.getStored(file);
      else DECODERS[file.kind](await archive.get(file));
      return [];
    } catch (error) {
      return [findingOf(error, path)];
    }
  });
  return findings.flat();
}

function gapsFrom(manifests: readonly WithTable[], firstCompleteAt: number): Finding[] {
  if (manifests.length > 0 && firstCompleteAt < 0)
    return [{ kind: "gap", file: null, detail: "no backup has all data: the one with the first rows is missing" }];
  return gapsIn(manifests.slice(firstCompleteAt)).map((error) => findingOf(error, null));
}

/** Rebuilds the data of the newest backup, and compares its digests with those in the manifest. */
async function compareDigests(
  archive: Archive,
  manifests: readonly WithTable<StoredManifest>[],
  digestsOf: DigestsOf,
): Promise<Finding[]> {
  const newest = manifests.length - 1;
  const manifest = present(manifests[newest], "there are backups");
  const { name, partitions } = manifest;
  const chain = chainTo(manifests, newest);
  const digests = await digestsOf(archive, chain);
  const other = partitions.flatMap(({ digest }, partition) => {
    const rowsAt = present(chain.rowsAt[partition], "a chain has all partitions");
    // The rows may come from another node that had more data than the node that made this backup. Then the digests aren't comparable.
    if (digest === null || digests[partition] === digest || !vectorIn(manifest, partition, "to").reaches(rowsAt))
      return [];
    return [partition];
  });
  if (other.length === 0) return [];
  const detail = `the data restored from the backup ${name} differs from what the node had, in partitions ${other.join(", ")}`;
  return [{ kind: "other-data", file: archive.pathOfManifest(name), detail }];
}
