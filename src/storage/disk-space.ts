import { open, rm, statfs } from "node:fs/promises";
import { constants } from "node:os";
import { join } from "node:path";
import type { DiskRoom } from "./store.ts";

// Probes the free space of a disk, to distinguish a full disk from a broken one.

/** More bytes than SQLite writes at a time. */
export const PROBE_BYTES: number = 2 ** 20;

const CHUNK_BYTES = 2 ** 20;
const CHUNK = new Uint8Array(CHUNK_BYTES);

/** Whether `bytes` more bytes can be written in this directory. The only way to know is to try, because the file system's statistics
 *  don't reflect quotas. */
export async function hasSpaceFor(directory: string, bytes: number): Promise<boolean> {
  const path = join(directory, "room.tried");
  try {
    const file = await open(path, "w", 0o600);
    try {
      for (let left = bytes; left > 0; left -= CHUNK_BYTES)
        await file.writeFile(left < CHUNK_BYTES ? CHUNK.subarray(0, left) : CHUNK);
    } finally {
      await file.close();
    }
    return true;
  } catch (error) {
    // Other errors don't mean that the disk is full.
    return !isDiskFull(error);
  } finally {
    await rm(path, { force: true });
  }
}

/** Whether the error means that the disk is full or the user's quota is exceeded. */
export function isDiskFull(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const { code, errno } = error as NodeJS.ErrnoException;
  // The numbers of errors differ between systems, but Node has no name for EDQUOT.
  return code === "ENOSPC" || errno === -constants.errno.EDQUOT;
}

/** Returns file system statistics, like Node's `statfs`. */
export type StatFileSystem = (directory: string) => Promise<{
  /** The size of a block. `bsize` is the preferred transfer size, which is larger on FUSE. */
  readonly frsize: number;
  readonly blocks: number;
  readonly bfree: number;
  readonly bavail: number;
  /** All inodes, and the free ones. */
  readonly files?: number;
  readonly ffree?: number;
}>;

/** After a refused write, this much must be free before the disk counts as writable. Otherwise a quota would admit every second write. */
const RESUME_BYTES_MAX = 16 * 2 ** 20;
const RESUME_SHARE = 0.03;

/** The free space on the disk of a directory. */
export class DiskSpace {
  readonly #directory: string;
  readonly #statFileSystem: StatFileSystem;
  #isRefused: boolean;

  /** @param isRefused whether a write has already failed because the disk was full */
  constructor(directory: string, isRefused: boolean, statFileSystem: StatFileSystem = statfs) {
    this.#directory = directory;
    this.#isRefused = isRefused;
    this.#statFileSystem = statFileSystem;
  }

  /** Records that a write failed because the disk was full, whatever the file system's statistics say. */
  noteRefusal(): void {
    this.#isRefused = true;
  }

  async measure(): Promise<DiskRoom> {
    const stats = await this.#statFileSystem(this.#directory);
    // As in `df`, blocks that are reserved for root are not part of the disk. Else they would count as used.
    const totalBytes = (stats.blocks - stats.bfree + stats.bavail) * stats.frsize;
    const freeBytes = stats.bavail * stats.frsize;
    const neededBytes = Math.min(RESUME_BYTES_MAX, Math.floor(RESUME_SHARE * totalBytes));
    const room = { freeBytes, totalBytes, ...(await this.#inodesIn(stats)) };
    if (!this.#isRefused || freeBytes < neededBytes) return room;
    this.#isRefused = !(await hasSpaceFor(this.#directory, neededBytes));
    return this.#isRefused ? { ...room, freeBytes: 0 } : room;
  }

  /** A file system without a limit on inodes may report none at all, or none that are free. So a count of zero is
   *  believed only if a file really can't be created. */
  async #inodesIn({ files = 0, ffree = 0 }: { files?: number; ffree?: number }): Promise<Pick<DiskRoom, "inodes">> {
    if (files === 0 || (ffree === 0 && (await hasSpaceFor(this.#directory, 0)))) return {};
    return { inodes: { free: ffree, total: files } };
  }
}
