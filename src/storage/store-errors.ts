import { InputError, InternalError } from "../kernel/assert.ts";

// The errors of stores. They distinguish damaged data, which can be repaired, from failures that must stop the node (I13).

/** Stored data differs from what was written: a checksum does not match. This is neither bad input nor a bug in Starling. The caller
 *  decides what may still be served (docs/internals/storage.md, Damaged leaves). The message contains "damaged" and says where. */
export class DamagedError extends Error {
  override name = "DamagedError";
}

/** A file of the data directory is missing, or older than the others. The message names it, and says what to do. */
export class LostFileError extends Error {
  override name = "LostFileError";
}

/** For a range of log records that are stored together, and therefore lost together. */
export function damagedLog(lowPos: number, highPos: number): DamagedError {
  return new DamagedError(
    `the log from position ${lowPos} to ${highPos} is damaged on disk: its checksum does not match`,
  );
}

export function damagedSnapshot(bucket: string, key: string): DamagedError {
  return new DamagedError(`row ${bucket}/${key} is damaged on disk: no copy can be made of its slots`);
}

export function storeClosed(): InputError {
  return new InputError("store-closed", "the store is closed: this node is shutting down");
}

export function noRoomToStart(dataDir: string): InputError {
  return new InputError(
    "disk-full",
    `there is no space left on the disk of ${dataDir}, it has no free inodes (see \`df -i\`), or this user's quota is used up: free some space, then start the node again`,
  );
}

/** The store has stopped, and the message says why. The process must stop, too (I13). */
export class StoreFailedError extends InternalError {
  override name = "StoreFailedError";
}

/** For a read that failed because the file's structure is corrupt. The extent of the damage is unknown, and a write could spread
 *  it. */
export function damagedFile(cause: unknown): StoreFailedError {
  return new StoreFailedError(`a read failed: ${reasonOf(cause)}`, { cause });
}

/** For a commit that failed for any reason: the kernel may treat pages as written that never reached the disk. */
export function unknownState(cause: unknown): StoreFailedError {
  return unknownAfter("commit", cause);
}

/** For a read where the disk did not return the requested bytes. */
export function unreadable(cause: unknown): StoreFailedError {
  return unknownAfter("read", cause);
}

function unknownAfter(what: string, cause: unknown): StoreFailedError {
  const reason = reasonOf(cause);
  const meaning = /^(?:SQLITE_IOERR|EIO\b)/.test(reason) ? ": a read, write or fsync of its files failed" : "";
  return new StoreFailedError(
    `the store is in an unknown state after a failed ${what} (${reason}${meaning}), so this node stops. Check its disk, then start it again`,
    { cause },
  );
}

function reasonOf(cause: unknown): string {
  return cause instanceof Error ? cause.message : String(cause);
}
