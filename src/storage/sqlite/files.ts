import { mkdir, open, readdir, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { InputError } from "../../kernel/assert.ts";
import { removePath, syncDirectory } from "../../platform.ts";
import { Connection, sqliteCode } from "./connection.ts";

// The layout of a data directory, and the lock that keeps a second process out of it.

/** The files of a data directory. */
export interface DataFiles {
  readonly dataDir: string;
  readonly data: string;
  /** The write counter of `data` (write-counter.ts). It is named so that no glob for the other files matches it. */
  readonly counter: string;
  readonly lock: string;
  /** The folder of snapshots that are served to peers. Its name on disk is `copies`. */
  readonly snapshots: string;
  /** The folder of data that came from peers and isn't part of this node's data yet. */
  readonly staged: string;
}

/** Creates the data directory if it doesn't exist, readable only for its owner. Rejects with an InputError if that can't be done. */
export async function prepareDataDir(dataDir: string): Promise<DataFiles> {
  try {
    const created = await mkdir(dataDir, { recursive: true, mode: 0o700 });
    if (created !== undefined) await syncParents(resolve(dataDir), resolve(created));
    if (!(await stat(dataDir)).isDirectory()) throw new Error("it is not a directory");
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new InputError("bad-data-dir", `cannot use ${dataDir} as data directory (${reason}): choose another one`);
  }
  return dataFilesIn(dataDir);
}

export function raftFilesIn(dataDir: string): {
  readonly log: string;
  readonly draft: string;
  readonly counter: string;
} {
  const log = join(dataDir, "consensus.sqlite");
  return { log, draft: `${log}.new`, counter: join(dataDir, "consensus.mark") };
}

export function dataFilesIn(dataDir: string): DataFiles {
  return {
    dataDir,
    data: dataFileIn(dataDir),
    counter: join(dataDir, "writes.mark"),
    lock: join(dataDir, "lock.db"),
    snapshots: join(dataDir, "copies"),
    staged: join(dataDir, "staged"),
  };
}

/** A new directory is durable only once its parent is synced. @param outermost the first of the directories that were created */
async function syncParents(path: string, outermost: string): Promise<void> {
  await syncDirectory(dirname(path));
  if (path.length > outermost.length) await syncParents(dirname(path), outermost);
}

/** The size of a file in bytes; null if there is no such file. */
export async function sizeOf(path: string): Promise<number | null> {
  try {
    return (await stat(path)).size;
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return null;
    throw error;
  }
}

/** Makes the WAL durable. A process that is killed during its fsync leaves a visible transaction that a power loss would undo. */
export async function syncWal({ data }: DataFiles): Promise<void> {
  if ((await sizeOf(`${data}-wal`)) === null) return;
  const wal = await open(`${data}-wal`, "r+");
  try {
    await wal.sync();
  } finally {
    await wal.close();
  }
}

/** Locks the directory for this process until the connection is closed or the process ends for any reason. Two writers would be one
 *  actor with two histories. */
export async function lockDataDir(files: Pick<DataFiles, "dataDir" | "lock">): Promise<Connection> {
  const lock = await Connection.open(files.lock, "create");
  try {
    // To lock an empty file SQLite starts a journal. Keep the journal in memory, because the disk may be full.
    await lock.exec("PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE");
  } catch (error) {
    await lock.close();
    if (sqliteCode(error) !== "SQLITE_BUSY") throw error;
    throw new InputError(
      "data-dir-in-use",
      `${files.dataDir} is in use by another Starling process: stop that one, or give this one a data directory of its own`,
    );
  }
  return lock;
}

/** Creates or empties the folder for snapshots, where a crash may have left files. The folder itself is kept, because a full disk may have
 *  no space to recreate it. */
export async function emptySnapshots(files: DataFiles): Promise<void> {
  await mkdir(files.snapshots, { recursive: true, mode: 0o700 });
  for (const leftover of await readdir(files.snapshots)) await removePath(join(files.snapshots, leftover));
}

/** The bytes that the data uses on its disk. */
export async function dataBytes(files: DataFiles): Promise<number> {
  return (await stat(files.data)).size + (await walBytes(files));
}

async function walBytes(files: DataFiles): Promise<number> {
  try {
    return (await stat(`${files.data}-wal`)).size;
  } catch {
    // SQLite removes the file when the last connection closes and makes it at the first write.
    return 0;
  }
}

export function dataFileIn(dataDir: string): string {
  return join(dataDir, "data.db");
}
