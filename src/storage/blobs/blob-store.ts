// The interface of content-addressed blob storage, for bytes that are too large for rows.

/** Files that are named by the SHA-256 of their bytes, in hex. The store doesn't check names against bytes: src/replica/chunks does. Methods
 *  reject with a BlobError if the disk doesn't do what it is asked. */
export interface BlobStore {
  /** Writes a blob whole or not at all, also over one of that name. Resolves when the blob will outlive a crash. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Null if there is no such blob. */
  get(name: string): Promise<Uint8Array | null>;
  has(name: string): Promise<boolean>;
  /** Does nothing if there is no such blob. */
  remove(name: string): Promise<void>;
  /** Returns all names, some hundred at a time. A blob that is written or removed meanwhile may be among them or not. */
  list(): AsyncIterable<readonly string[]>;
  /** True if no blob was ever written here. */
  isUnused(): Promise<boolean>;
  /** One text that is kept beside the blobs; "" at first. */
  readNote(): Promise<string>;
  writeNote(text: string): Promise<void>;
  /** About how large all blobs are. The first call begins to count them, so the first answers may be too small. */
  sizeBytes(): number;
  /** The room on the disk of the blobs. */
  room(): Promise<{ readonly freeBytes: number; readonly totalBytes: number }>;
}

export const BLOB_NAME: RegExp = /^[0-9a-f]{64}$/;

export class BlobError extends Error {
  override name = "BlobError";
}
