import type { TargetFile } from "../../../runtime/env/backup-target.ts";
import type { Archive } from "./archive.ts";
import { gapsIn } from "./chain.ts";
import { CHUNK_STAYS_MS, filesOf, heldBy } from "./chunk-files.ts";
import { isFullBackup, type Manifest, type StoredManifest } from "./manifest.ts";

// The retention policy of backups, and garbage collection of the files that no backup refers to.

const DAY_MS = 86_400_000;
export const WEEK_MS: number = 7 * DAY_MS;

export interface Removed {
  readonly backups: number;
  readonly files: number;
  readonly sizeBytes: number;
}

/** True if the next backup should be a full backup, with the rows of all partitions: once a week. Otherwise old backups could never go.
 *  @param newest the newest manifest; null if there is none */
export function isFullDue(newest: Pick<Manifest, "atMs"> | null, nowMs: number): boolean {
  return newest === null || Math.floor(newest.atMs / WEEK_MS) !== Math.floor(nowMs / WEEK_MS);
}

/** Removes backups that no time within the last `keepMs` needs, and files that no backup refers to. A file younger than a day stays,
 *  because its backup may still be running. Call this after a full backup: an incremental backup makes nothing removable.
 *  Rejects, having removed nothing, if a manifest, or a table of runs or a list of chunks that would stay, can't be read. */
export async function removeOld(archive: Archive, keepMs: number, nowMs: number): Promise<Removed> {
  const manifests = await archive.bareManifests();
  const old = manifests.slice(0, await firstNeeded(archive, manifests, nowMs - keepMs));
  const files = manifests.slice(old.length).flatMap(filesOf);
  const referenced = await heldBy(archive, files);
  for (const file of files) referenced.add(archive.pathOf(file));
  // Remove the oldest first, so that the remaining backups are still complete if this is interrupted.
  for (const { name } of old) await archive.removeManifest(name);
  const removed = { backups: old.length, files: 0, sizeBytes: 0 };
  const remove = async (listing: AsyncIterable<TargetFile>, graceMs: number): Promise<void> => {
    for await (const { name, sizeBytes, changedMs } of listing) {
      if (referenced.has(name) || changedMs > nowMs - graceMs) continue;
      await archive.target.remove(name);
      removed.files += 1;
      removed.sizeBytes += sizeBytes;
    }
  };
  await remove(archive.files(), DAY_MS);
  if (manifests.length === 0) return removed;
  await remove(archive.chunks(), CHUNK_STAYS_MS);
  await remove(sparesPutBack(archive, referenced), CHUNK_STAYS_MS);
  return removed;
}

/** Yields the spare copies of chunks, which aren't needed once their backup has ended. If a chunk was removed just as a backup stored it
 *  again, this first restores the chunk from its spare copy. @param referenced the paths of the files that backups need */
async function* sparesPutBack(archive: Archive, referenced: ReadonlySet<string>): AsyncGenerator<TargetFile> {
  const { target } = archive;
  for await (const spare of archive.spares()) {
    const path = spare.chunk === null ? "" : archive.pathOfChunk(spare.chunk);
    const bytes = referenced.has(path) && (await target.get(path)) === null ? await target.get(spare.name) : null;
    if (bytes) await target.put(path, bytes);
    yield spare;
  }
}

/** Returns the index of the last full backup up to this time after which no changes are missing; 0 if there is none. */
async function firstNeeded(archive: Archive, manifests: readonly StoredManifest[], atMs: number): Promise<number> {
  for (const [at, manifest] of [...manifests.entries()].slice(1).reverse()) {
    if (manifest.atMs > atMs || !isFullBackup(manifest)) continue;
    // Another node may have made a backup at the same time, and later backups may continue from that other backup.
    if (gapsIn(await archive.withTables(manifests.slice(at))).length === 0) return at;
  }
  return 0;
}
