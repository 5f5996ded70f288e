import { fstatSync } from "node:fs";
import { open, readdir, rm, stat, statfs } from "node:fs/promises";
import { dirname, join } from "node:path";
import { assert } from "../../../kernel/assert.ts";
import { fromUtf8, utf8 } from "../../../kernel/bytes.ts";
import { BLOB_NAME, BlobError, type BlobStore } from "../../../storage/blobs/blob-store.ts";
import { DiskSpace } from "../../../storage/disk-space.ts";
import type { Semaphore } from "../../../storage/mutex.ts";
import { directoryTarget } from "./backup-targets/directory.ts";
import { writeBlob } from "./blob-writers.ts";
import { noteShortLived } from "./buffer-gc.ts";

// The blob store on a file system, with a file for each blob.

/** 4,096 folders: a terabyte has 250 files in each. A second level would cost each of the first 65,536 blobs a folder of its own. */
const FOLDER_DIGITS = 3;
const NOTE = "note";
/** No write takes this long, so an unfinished file of this age was left by a crash. */
const ABANDONED_AFTER_MS = 3_600_000;

/** Stores blobs in a folder, which is created on the first write.
 *  @param writers limits the concurrent writes of all stores that share it */
export function blobFiles(root: string, writers: Semaphore): BlobStore {
  const files = directoryTarget(root);
  const space = new DiskSpace(root, false, () => statfs(root).catch(() => statfs(dirname(root))));
  /** The folders that are known to be durable and need no further sync. Each sync flushes the disk, which delays commits. */
  const durable = new Set<string>();
  const pathOf = (name: string): string => {
    assert(BLOB_NAME.test(name), "a blob is named by its hash");
    return `${name.slice(0, FOLDER_DIGITS)}/${name}`;
  };
  const sizeOf = (name: string): Promise<number> =>
    stat(join(root, pathOf(name))).then(({ size }) => size, ifAbsent(0));
  /** Null until the first call of `sizeBytes`. */
  let counted: { sizeBytes: number } | null = null;
  const count = async (total: { sizeBytes: number }): Promise<void> => {
    for await (const names of listIn(root))
      for (const name of names) {
        const sizeBytes = await sizeOf(name);
        total.sizeBytes += sizeBytes;
      }
  };
  return {
    async put(name, bytes) {
      const path = join(root, pathOf(name));
      const fresh = [dirname(path), root].filter((folder) => !durable.has(folder));
      noteShortLived(bytes.length);
      const replacedBytes = await writeBlob(writers, { path, bytes, unsynced: fresh.map(dirname) }).catch(
        throwBlobError,
      );
      for (const folder of fresh) durable.add(folder);
      if (counted) counted.sizeBytes += bytes.length - replacedBytes;
    },
    get: (name) => readWhole(join(root, pathOf(name))).catch(ifAbsent(null)),
    has: (name) => stat(join(root, pathOf(name))).then(() => true, ifAbsent(false)),
    async remove(name) {
      const sizeBytes = counted ? await sizeOf(name) : 0;
      await files.remove(pathOf(name)).catch(throwBlobError);
      if (counted) counted.sizeBytes -= sizeBytes;
    },
    list: () => listIn(root),
    isUnused: async () => (await readdir(root).catch(ifAbsent([]))).every((name) => name.length !== FOLDER_DIGITS),
    readNote: async () => fromUtf8((await files.get(NOTE).catch(throwBlobError)) ?? new Uint8Array()),
    writeNote: (text) => files.put(NOTE, utf8(text)).catch(throwBlobError),
    sizeBytes() {
      if (counted) return Math.max(0, counted.sizeBytes);
      counted = { sizeBytes: 0 };
      count(counted).catch(() => {
        counted = null;
      });
      return 0;
    },
    room: () => space.measure().catch(throwBlobError),
  };
}

/** `readFile` would read a chunk in two steps. A short read is detected when the caller verifies the hash. */
async function readWhole(path: string): Promise<Uint8Array> {
  const file = await open(path);
  try {
    const { size } = fstatSync(file.fd);
    noteShortLived(size);
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafeSlow(size), 0, size, 0);
    return new Uint8Array(buffer.buffer, 0, bytesRead);
  } finally {
    await file.close();
  }
}

async function* listIn(root: string): AsyncGenerator<string[]> {
  for (const folder of await readdir(root).catch(ifAbsent([])))
    if (folder.length === FOLDER_DIGITS) yield await namesIn(join(root, folder));
}

/** Also removes what a crash has left unfinished. */
async function namesIn(folder: string): Promise<string[]> {
  const names = await readdir(folder).catch(ifAbsent([]));
  for (const name of names.filter((entry) => !BLOB_NAME.test(entry))) {
    const stats = await stat(join(folder, name)).catch(ifAbsent(null));
    if (stats?.isFile() && stats.mtimeMs < Date.now() - ABANDONED_AFTER_MS)
      await rm(join(folder, name)).catch(ifAbsent(null));
  }
  return names.filter((name) => BLOB_NAME.test(name));
}

function throwBlobError(error: unknown): never {
  throw new BlobError(error instanceof Error ? error.message : String(error));
}

function ifAbsent<T>(value: T): (error: NodeJS.ErrnoException) => T {
  return (error) => (error.code === "ENOENT" ? value : throwBlobError(error));
}
