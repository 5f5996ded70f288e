import { InputError } from "../../core/kernel/assert.ts";

// The interface of backup storage, so that backups work alike on a directory, on S3 and in a simulation.

/** What backups need of the machine: places for their files, and compression. */
export interface Archives {
  /** Opens the place that a text names: a directory (`/backups`, `file:///backups`) or a bucket of S3 (`s3://bucket/prefix`). Throws
   *  InputError `bad-backup-place`. Whether the place can be reached shows only when it is used.
   *  @param dataDir given if a request names the place. Then a directory must be absolute, and must not overlap this one */
  open(place: string, dataDir?: string): Target;
  /** gzip. */
  compress(bytes: Uint8Array): Promise<Uint8Array>;
  /** Rejects if the bytes aren't gzip, or have more than `bytesMax` once they are expanded. */
  expand(bytes: Uint8Array, bytesMax: number): Promise<Uint8Array>;
}

/** A place for the files of backups. Their names are paths, such as `birds/rows/HASH`. All methods reject with a TargetError if the place
 *  doesn't do what it is asked. */
export interface Target {
  /** Writes a file whole or not at all. Resolves when the file will outlive a crash. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Null if there is no such file. */
  get(name: string): Promise<Uint8Array | null>;
  /** Returns the files in a folder and in those below it, in no order. @param folder such as `birds/rows`; empty: all files */
  list(folder: string): AsyncIterable<TargetFile>;
  /** Does nothing if there is no such file. */
  remove(name: string): Promise<void>;
}

export interface TargetFile {
  readonly name: string;
  readonly sizeBytes: number;
  /** When the file was written, by the clock of the place. */
  readonly changedMs: number;
}

/** A place for backups can't be reached, is full, or refuses. Nothing is wrong with what is stored there. */
export class TargetError extends Error {
  override name = "TargetError";
}

/** The error for a text that names no usable place, whatever the kind of target. */
export function badPlace(place: string, advice: string): InputError {
  return new InputError("bad-backup-place", `${JSON.stringify(place)} is no place for backups: ${advice}`);
}
