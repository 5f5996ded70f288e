import { MAX_CHARACTER } from "./max-character.ts";

// The reserved keys under which offline devices' batches are deduplicated. A device's mark says which of its batches counted
// (db/records/device-marks.ts). It is a record of the bucket that the device edits, so it is moved, encrypted and backed up with that
// bucket. No client can name its key, and lists, counts and listeners leave it out.

export const MARK_KEYS: string = `${MAX_CHARACTER}mark/`;
/** Sorts after each mark, and before each other key that follows them. */
export const PAST_MARKS: string = MARK_KEYS + MAX_CHARACTER;

export function isMarkKey(key: string): boolean {
  return key.startsWith(MARK_KEYS);
}

/** The first part of the keys of one device's marks. */
export function marksOfDevice(deviceHash: string): string {
  return `${MARK_KEYS}${deviceHash}/`;
}

/** A transaction lies in one shard, so a device has a mark in each shard to which it has written. */
export function markKey(ofDevice: string, shardIndex: number): string {
  return `${ofDevice}${shardIndex}`;
}

/** Unfinished uploads of files are hidden in the same way (db/files/staging.ts). The hash of a device is longer than this name. */
export const UPLOAD_KEYS: string = `${MARK_KEYS}upload/`;
/** A record with this prefix says that its bucket has had files. */
export const FILES_MARKS: string = `${MARK_KEYS}files/`;

export function filesMarkKey(shardIndex: number): string {
  return markKey(FILES_MARKS, shardIndex);
}

export function shardIndexOfMark(key: string): number {
  return Number(/\/(\d{1,5})$/.exec(key)?.[1] ?? 0);
}
