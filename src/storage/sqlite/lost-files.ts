import { open, stat } from "node:fs/promises";
import { basename } from "node:path";
import { pathToFileURL } from "node:url";
import { removePath } from "../../platform.ts";
import { verifiedBodyOrThrow } from "../checksum.ts";
import { generationOf } from "../raft-records.ts";
import { DamagedError, LostFileError } from "../store-errors.ts";
import { Connection } from "./connection.ts";
import { type DataFiles, dataFilesIn, lockDataDir, raftFilesIn, sizeOf } from "./files.ts";
import { readCounter, StoreWriteCounter } from "./write-counter.ts";
import { WRITES_COUNTER } from "./writer-state.ts";

// Finds database files that are missing or older than their write counters (write-counter.ts). The check changes no data, so that the
// operator can still restore the right file. A writable connection would change data: it deletes the WAL of a missing file, and copies a
// stale WAL into an intact file.

const WAL_HEADER_BYTES = 32;
const FRAME_HEADER_BYTES = 24;
const PAGE_BYTES_MAX = 65_536;
const FRAMES_PER_READ = 256;

interface Database {
  readonly path: string;
  /** The minimum number of transactions that the file must have. */
  readonly writes: number;
  /** True if the file was closed cleanly, and so needs no WAL. */
  readonly isClosed: boolean;
  /** Reads the number of transactions that the file has. Rejects if that number is damaged. */
  readonly readWrites: (connection: Connection) => Promise<number>;
}

/** Checks all files that a node will open, before it changes any. Rejects with LostFileError, and with an InputError if the directory is in
 *  use. @param shardDirs lists the folders of the node's shards */
export async function checkNodeFiles(dataDir: string, shardDirs: () => Promise<readonly string[]>): Promise<void> {
  const files = dataFilesIn(dataDir);
  // The store creates the directory, or says why it can't be used.
  if (!(await stat(dataDir).catch(() => null))?.isDirectory()) return;
  const lock = (await sizeOf(files.lock)) === null ? null : await lockDataDir(files);
  try {
    for (const folder of [dataDir, ...(await shardDirs())]) await checkStoreFiles(dataFilesIn(folder));
    await checkRaftFiles(files);
  } finally {
    await lock?.close();
  }
}

/** Resolves with the number of transactions that the store must have. Rejects with LostFileError. The caller has the lock. */
export async function checkStoreFiles(files: DataFiles): Promise<number> {
  const expected = await StoreWriteCounter.read(files.counter);
  const fault = await findFault({ path: files.data, ...expected, readWrites: readStoreWrites });
  if (fault !== null) throw lostWrites(files, fault);
  return expected.writes;
}

export function lostWrites({ counter }: DataFiles, fault: string): LostFileError {
  return new LostFileError(
    `${fault}, so acknowledged writes are missing. Put the right file back if you can. If other nodes have the data, you can instead ` +
      "empty the data directory except for cluster.json and security, which loses only writes that no other node has. To start with " +
      `what is left, delete ${counter}`,
  );
}

async function checkRaftFiles({ dataDir, counter }: DataFiles): Promise<void> {
  const { log, draft, counter: raftCounter } = raftFilesIn(dataDir);
  // The replacement of a damaged log raises the counter first, and a crash may have interrupted it.
  if ((await sizeOf(draft)) !== null) return;
  const { isClosed } = await StoreWriteCounter.read(counter);
  const writes = (await readCounter(raftCounter)) ?? 0;
  const fault = await findFault({ path: log, writes, isClosed, readWrites: readRaftWrites });
  // Only the check uses this file. The Raft store keeps its WAL's index in memory.
  await removePath(`${log}-shm`);
  if (fault === null) return;
  throw new LostFileError(
    `${fault}, so the Raft log is incomplete. Put the right file back. Otherwise delete all files consensus.* in ${dataDir}: the node then gets a new log from the other voters. If it was the only voter, also run \`starling recover\`. The records are not affected`,
  );
}

/** Describes which file is missing or stale; null if the files are consistent. */
async function findFault({ path, writes, isClosed, readWrites }: Database): Promise<string | null> {
  if (writes === 0) return null;
  if (!(await sizeOf(path))) return `${path} is missing or empty`;
  const wal = `${path}-wal`;
  const walCommits = await countCommits(wal);
  const withWal = await tryReading(path, readWrites);
  if (withWal === null) return null;
  if (withWal < writes) {
    if (walCommits > 0) return `${wal} is older than the other files, or has lost its end`;
    return isClosed ? `${path} is older than the other files` : `${wal} is missing or empty`;
  }
  if (walCommits === 0) return null;
  // The WAL holds the newest count, even on top of a stale file. An interrupted checkpoint may leave the file's own count unreadable.
  const withoutWal = await tryReading(`${pathToFileURL(path).href}?immutable=1`, readWrites);
  return withoutWal && withoutWal + walCommits < withWal ? `${path} is older than ${basename(wal)}` : null;
}

/** Null if the file can't be read, as when it is damaged or the disk is full. The store reports that when it opens. */
async function tryReading(source: string, readWrites: Database["readWrites"]): Promise<number | null> {
  try {
    const connection = await Connection.open(source, "read");
    return await readWrites(connection).finally(() => connection.close());
  } catch {
    return null;
  }
}

async function readStoreWrites(connection: Connection): Promise<number> {
  if ((await connection.all("SELECT 1 FROM sqlite_schema LIMIT 1")).length === 0) return 0;
  const rows = await connection.all<{ name: string; value: number; sealed: Buffer }>("SELECT * FROM counters");
  if (rows.length === 0) throw new DamagedError("the counters are damaged: there are none");
  for (const { name, value, sealed } of rows) verifiedBodyOrThrow(`counter ${name}`, sealed, [name, value]);
  return rows.find(({ name }) => name === WRITES_COUNTER)?.value ?? 0;
}

async function readRaftWrites(connection: Connection): Promise<number> {
  return generationOf((await connection.one<{ sealed: Buffer }>("SELECT sealed FROM state")).sealed);
}

/** The number of transactions in a WAL, by the headers of its frames (sqlite.org/fileformat.html#walformat). Checksums aren't verified, so
 *  a torn transaction may count, too. */
async function countCommits(wal: string): Promise<number> {
  const sizeBytes = (await sizeOf(wal)) ?? 0;
  if (sizeBytes <= WAL_HEADER_BYTES) return 0;
  const file = await open(wal, "r");
  try {
    const read = async (at: number, bytes: number): Promise<Buffer> =>
      (await file.read(Buffer.alloc(bytes), 0, bytes, at)).buffer;
    const header = await read(0, WAL_HEADER_BYTES);
    const pageBytes = header.readUInt32BE(8);
    if (pageBytes > PAGE_BYTES_MAX) return 0;
    const frameBytes = FRAME_HEADER_BYTES + pageBytes;
    let commits = 0;
    for (let start = WAL_HEADER_BYTES; start < sizeBytes; start += FRAMES_PER_READ * frameBytes) {
      const frames = await read(start, FRAMES_PER_READ * frameBytes);
      for (let at = 0; at < frames.length; at += frameBytes) {
        // Frames with other salts are left over from before the WAL restarted.
        if (!frames.subarray(at + 8, at + 16).equals(header.subarray(16, 24))) return commits;
        if (frames.readUInt32BE(at + 4) > 0) commits += 1;
      }
    }
    return commits;
  } finally {
    await file.close();
  }
}
