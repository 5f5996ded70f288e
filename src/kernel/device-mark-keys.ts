import { MAX_CHARACTER } from "./max-character.ts";

// The reserved keys under which offline devices' batches are deduplicated. A device's mark records which of its batches were applied
// (db/records/device-marks.ts). The mark is a record in the bucket that the device edits, so it is moved, encrypted and backed up with that
// bucket. Clients can't access its key, and lists, counts and listeners omit it.

export const MARK_KEYS: string = `${MAX_CHARACTER}mark/`;
/** Sorts after all marks, and before every other key that follows the marks. */
export const PAST_MARKS: string = MARK_KEYS + MAX_CHARACTER;

export function isMarkKey(key: string): boolean {
  return key.startsWith(MARK_KEYS);
}

/** The key prefix of one device's marks. */
export function marksOfDevice(deviceHash: string): string {
  return `${MARK_KEYS}${deviceHash}/`;
}

/** A transaction is limited to one shard, so a device has a mark in each shard to which it has written. */
export function markKey(devicePrefix: string, shardIndex: number): string {
  return `${devicePrefix}${shardIndex}`;
}

/** Unfinished file uploads are hidden in the same way (db/files/staging.ts). A device's hash is longer than "upload", so can't collide. */
export const UPLOAD_KEYS: string = `${MARK_KEYS}upload/`;
/** The records of deletion jobs (db/shard/deletions/job-record.ts). */
export const DELETION_KEYS: string = `${MARK_KEYS}deletion/`;
/** A record with this prefix says that its bucket has had files. */
export const FILES_FLAG_KEYS: string = `${MARK_KEYS}files/`;

export function filesFlagKey(shardIndex: number): string {
  return markKey(FILES_FLAG_KEYS, shardIndex);
}

export function shardIndexOfMark(key: string): number {
  return Number(/\/(\d{1,5})$/.exec(key)?.[1] ?? 0);
}
