import { InputError } from "../../kernel/assert.ts";

// The interface of backup storage, so that backups work alike on a directory, on S3 and in a simulation.

/** What backups need from the machine: storage for their files, and compression. */
export interface Archives {
  /** Opens a backup location: a directory (`/backups`, `file:///backups`) or an S3 bucket (`s3://bucket/prefix`). Throws InputError
   *  `bad-backup-place`. An unreachable location is only noticed on first use.
   *  @param dataDir given if the location comes from a request. A directory must then be absolute, and must not overlap `dataDir` */
  open(place: string, dataDir?: string): Target;
  /** gzip. */
  compress(bytes: Uint8Array): Promise<Uint8Array>;
  /** Rejects if the bytes aren't gzip, or have more than `bytesMax` once they are expanded. */
  expand(bytes: Uint8Array, bytesMax: number): Promise<Uint8Array>;
}

/** Storage for backup files. File names are paths, such as `birds/rows/HASH`. All methods reject with a TargetError if the storage
 *  fails. */
export interface Target {
  /** Writes a file atomically. Resolves when the file is durable. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Null if there is no such file. */
  get(name: string): Promise<Uint8Array | null>;
  /** Lists a folder's files recursively, in no order. @param folder such as `birds/rows`; empty: all files */
  list(folder: string): AsyncIterable<TargetFile>;
  /** Does nothing if there is no such file. */
  remove(name: string): Promise<void>;
}

export interface TargetFile {
  readonly name: string;
  readonly sizeBytes: number;
  /** When the file was written, by the target's clock. */
  readonly changedMs: number;
}

/** A backup target is unreachable, is full, or refuses a request. The stored data is not damaged. */
export class TargetError extends Error {
  override name = "TargetError";
}

/** The error for an invalid backup location, for any kind of target. */
export function badPlace(place: string, advice: string): InputError {
  return new InputError("bad-backup-place", `${JSON.stringify(place)} is no place for backups: ${advice}`);
}
