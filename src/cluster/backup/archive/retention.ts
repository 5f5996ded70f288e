import type { TargetFile } from "../../../runtime/env/backup-target.ts";
import type { Archive } from "./archive.ts";
import { gapsIn } from "./chain.ts";
import { CHUNK_STAYS_MS, filesOf, heldBy } from "./chunk-files.ts";
import type { Manifest } from "./manifest.ts";

// The retention policy of backups, and garbage collection of the files that none of them names.

const DAY_MS = 86_400_000;
const WEEK_MS = 7 * DAY_MS;

export interface Removed {
  readonly backups: number;
  readonly files: number;
  readonly sizeBytes: number;
}

/** True if the next backup should have the rows of all partitions: once a week. Otherwise old backups would be needed for ever.
 *  @param newest the newest manifest; null if there is none */
export function isFullDue(newest: Pick<Manifest, "atMs"> | null, nowMs: number): boolean {
  return newest === null || Math.floor(newest.atMs / WEEK_MS) !== Math.floor(nowMs / WEEK_MS);
}

/** Removes backups that no time within the last `keepMs` needs, and files that no backup names. A file that is younger than a day stays:
 *  the backup that it belongs to may still be under way. Call this after a backup with all rows: others change nothing here.
 *  Rejects, having removed nothing, if a manifest or a list of chunks can't be read. */
export async function removeOld(archive: Archive, keepMs: number, nowMs: number): Promise<Removed> {
  const manifests = await archive.manifests();
  const old = manifests.slice(0, firstNeeded(manifests, nowMs - keepMs));
  const files = manifests.slice(old.length).flatMap(filesOf);
  const named = await heldBy(archive, files);
  for (const file of files) named.add(archive.pathOf(file));
  // The oldest first: what remains if this ends early still has all that it needs.
  for (const { name } of old) await archive.removeManifest(name);
  const removed = { backups: old.length, files: 0, sizeBytes: 0 };
  const remove = async (found: AsyncIterable<TargetFile>, staysMs: number): Promise<void> => {
    for await (const { name, sizeBytes, changedMs } of found) {
      if (named.has(name) || changedMs > nowMs - staysMs) continue;
      await archive.target.remove(name);
      removed.files += 1;
      removed.sizeBytes += sizeBytes;
    }
  };
  await remove(archive.files(), DAY_MS);
  if (manifests.length === 0) return removed;
  await remove(archive.chunks(), CHUNK_STAYS_MS);
  await remove(sparesPutBack(archive, named), CHUNK_STAYS_MS);
  return removed;
}

/** Returns the spare copies of chunks, none of which is needed any more if its backup has ended. If a chunk was removed just as a backup
 *  stored it again, this puts it back first. @param named the paths of the files that backups need */
async function* sparesPutBack(archive: Archive, named: ReadonlySet<string>): AsyncGenerator<TargetFile> {
  const { target } = archive;
  for await (const spare of archive.spares()) {
    const path = spare.chunk === null ? "" : archive.pathOfChunk(spare.chunk);
    const bytes = named.has(path) && (await target.get(path)) === null ? await target.get(spare.name) : null;
    if (bytes) await target.put(path, bytes);
    yield spare;
  }
}

/** Returns the place of the last backup with all rows that was made up to this time, and from which on no changes are missing. 0 if there is
 *  none. */
function firstNeeded(manifests: readonly Manifest[], atMs: number): number {
  const isFull = ({ partitions }: Manifest): boolean => partitions.every(({ rowsAt }) => rowsAt !== null);
  return Math.max(
    0,
    // Another node may have made a backup at the same time, and later ones may go on from that one.
    manifests.findLastIndex((one, at) => one.atMs <= atMs && isFull(one) && gapsIn(manifests.slice(at)).length === 0),
  );
}
