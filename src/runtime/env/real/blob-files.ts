import { mkdir, readdir, rm, stat, statfs } from "node:fs/promises";
import { dirname, join } from "node:path";
import { assert } from "../../../core/kernel/assert.ts";
import { fromUtf8, utf8 } from "../../../core/kernel/bytes.ts";
import { BLOB_NAME, BlobError, type BlobStore } from "../../../storage/blobs/blob-store.ts";
import { Semaphore } from "../../../storage/mutex.ts";
import { directoryTarget, syncFolder } from "./backup-targets/directory.ts";

// The blob store on a file system, with a file for each blob.

/** 4,096 folders: a terabyte has 250 files in each. A second level would cost each of the first 65,536 blobs a folder of its own. */
const FOLDER_DIGITS = 3;
const NOTE = "note";
/** No write takes so long, so an unfinished file of this age was left by a crash. */
const LEFT_MS = 3_600_000;
/** A write holds a thread of Node's pool while it waits for the disk. The pool has four, and SQLite needs one to commit and one to read. */
const writes = new Semaphore(2);

/** Blobs in a folder, which is made with the first one. */
export function blobFiles(root: string): BlobStore {
  const files = directoryTarget(root);
  const folders = new Map<string, Promise<void>>();
  let isRootSynced = false;
  const pathOf = (name: string): string => {
    assert(BLOB_NAME.test(name), "a blob is named by its hash");
    return `${name.slice(0, FOLDER_DIGITS)}/${name}`;
  };
  const makeFolder = async (folder: string): Promise<void> => {
    await mkdir(join(root, folder), { recursive: true, mode: 0o700 });
    await syncFolder(root);
    // Each sync makes the disk flush, and commits wait for that.
    if (!isRootSynced) await syncFolder(dirname(root));
    isRootSynced = true;
  };
  const put: BlobStore["put"] = async (name, bytes) => {
    const folder = dirname(pathOf(name));
    if (!folders.has(folder)) folders.set(folder, makeFolder(folder));
    try {
      await folders.get(folder);
      await files.put(pathOf(name), bytes);
    } catch (error) {
      folders.delete(folder);
      failed(error);
    }
  };
  const sizeOf = (name: string): Promise<number> =>
    stat(join(root, pathOf(name))).then(({ size }) => size, ifAbsent(0));
  /** Null until somebody asks. */
  let counted: { sizeBytes: number } | null = null;
  const change = async (name: string, afterBytes: number, run: () => Promise<void>): Promise<void> => {
    const beforeBytes = counted ? await sizeOf(name) : 0;
    await run();
    if (counted) counted.sizeBytes += afterBytes - beforeBytes;
  };
  const count = async (total: { sizeBytes: number }): Promise<void> => {
    for await (const names of listIn(root))
      for (const name of names) {
        const sizeBytes = await sizeOf(name);
        total.sizeBytes += sizeBytes;
      }
  };
  return {
    put: (name, bytes) => change(name, bytes.length, () => writes.run(() => put(name, bytes))),
    get: (name) => files.get(pathOf(name)).catch(failed),
    has: (name) => stat(join(root, pathOf(name))).then(() => true, ifAbsent(false)),
    remove: (name) => change(name, 0, () => files.remove(pathOf(name)).catch(failed)),
    list: () => listIn(root),
    isUnused: async () => (await readdir(root).catch(ifAbsent([]))).every((name) => name.length !== FOLDER_DIGITS),
    readNote: async () => fromUtf8((await files.get(NOTE).catch(failed)) ?? new Uint8Array()),
    writeNote: (text) => files.put(NOTE, utf8(text)).catch(failed),
    sizeBytes() {
      if (counted) return Math.max(0, counted.sizeBytes);
      counted = { sizeBytes: 0 };
      count(counted).catch(() => {
        counted = null;
      });
      return 0;
    },
    async room() {
      const { bavail, blocks, bsize } = await statfs(root).catch(() => statfs(dirname(root)).catch(failed));
      return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
    },
  };
}

async function* listIn(root: string): AsyncGenerator<string[]> {
  for (const folder of await readdir(root).catch(ifAbsent([])))
    if (folder.length === FOLDER_DIGITS) yield await namesIn(join(root, folder));
}

/** Also removes what a crash has left unfinished. */
async function namesIn(folder: string): Promise<string[]> {
  const names = await readdir(folder).catch(ifAbsent([]));
  for (const name of names.filter((one) => !BLOB_NAME.test(one))) {
    const found = await stat(join(folder, name)).catch(ifAbsent(null));
    if (found?.isFile() && found.mtimeMs < Date.now() - LEFT_MS) await rm(join(folder, name)).catch(ifAbsent(null));
  }
  return names.filter((name) => BLOB_NAME.test(name));
}

function failed(error: unknown): never {
  throw new BlobError(error instanceof Error ? error.message : String(error));
}

function ifAbsent<T>(value: T): (error: NodeJS.ErrnoException) => T {
  return (error) => (error.code === "ENOENT" ? value : failed(error));
}
