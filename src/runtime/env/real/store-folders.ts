import { readdir, rename, rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";

// Lists and removes the directories of stores, safely across a crash.

/** Ends the name of a directory that is being removed. */
const REMOVED = ".removed";

/** The data directory of the node that has this shard. A shard that lies elsewhere, as during a restore, stands alone. */
export function nodeDirOf(shardDir: string): string {
  const above = dirname(shardDir);
  return basename(above) === "shards" ? dirname(above) : shardDir;
}

/** Also ends the removals that a crash has interrupted. */
export async function listStores(folder: string): Promise<readonly string[]> {
  const found = await readdir(folder, { withFileTypes: true }).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return [];
    throw error;
  });
  const names = found.filter((entry) => !entry.isFile()).map(({ name }) => name);
  for (const name of names) if (name.endsWith(REMOVED)) await rm(join(folder, name), { recursive: true, force: true });
  return names.filter((name) => !name.endsWith(REMOVED)).sort();
}

/** A store without its WAL would look sound and lack commits. So the directory loses its name first. */
export async function removeStore(dataDir: string): Promise<void> {
  const removed = dataDir + REMOVED;
  await rm(removed, { recursive: true, force: true });
  await rename(dataDir, removed);
  await rm(removed, { recursive: true, force: true });
}
