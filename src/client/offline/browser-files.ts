// The files of waiting edits in IndexedDB. A file is stored as a Blob, which the browser keeps out of memory. Safari's
// private windows can't store a Blob, so there a file is stored as a list of ArrayBuffers.

import { PART_BYTES, partOf } from "../files.ts";
import type { Change, Edit, FileBytes } from "./device.ts";
import { commit, type Database, resultOf, type StorableChange } from "./indexed-db.ts";

/** Converts files between the forms that a local store, IndexedDB and other tabs need. */
export class BrowserFiles {
  readonly #database: Database;
  #storesBlobs?: boolean;

  constructor(database: Database) {
    this.#database = database;
  }

  /** Returns an edit from the disk or from another tab, with files that outlive their connection. */
  readonly opened = (edit: Edit): Edit =>
    withFiles(edit, (file, upload) => new StoredFile(this.#database, edit.n, upload, blobIn(file)));

  /** Returns an edit as it can be sent to other tabs. */
  readonly cloneable = (edit: Edit): Edit => withFiles(edit, (file) => (file instanceof StoredFile ? file.blob : file));

  /** Returns the changes as this connection can store them. */
  async storable(connection: IDBDatabase, changes: readonly Change[]): Promise<StorableChange[]> {
    const storable: StorableChange[] = [];
    for (const change of changes) {
      if (change[0] !== "queue" || !change[2]?.files) {
        storable.push(change);
        continue;
      }
      const files: Record<string, FileBytes | ArrayBuffer[]> = {};
      this.#storesBlobs ??= await storesBlobs(connection);
      for (const [upload, file] of Object.entries(change[2].files)) {
        const blob = file instanceof StoredFile ? await file.reload(connection) : file;
        files[upload] = this.#storesBlobs ? blob : await buffersOf(blob);
      }
      storable.push([change[0], change[1], { ...change[2], files }]);
    }
    return storable;
  }
}

/** A file of an edit on the disk. In Chromium, a Blob from IndexedDB becomes unreadable when the browser closes its
 *  connection, and has to be read from the queue again. */
class StoredFile implements FileBytes {
  readonly size: number;
  blob: FileBytes;
  readonly #database: Database;
  readonly #n: number;
  readonly #upload: string;

  constructor(database: Database, n: number, upload: string, blob: FileBytes) {
    this.size = blob.size;
    this.blob = blob;
    this.#database = database;
    this.#n = n;
    this.#upload = upload;
  }

  slice(from: number, to: number): ReturnType<FileBytes["slice"]> {
    const read = (blob: FileBytes): Promise<ArrayBuffer> => blob.slice(from, to).arrayBuffer();
    const readAgain = (): Promise<ArrayBuffer> =>
      this.#database.run(async (connection) => read(await this.reload(connection)));
    return { arrayBuffer: () => read(this.blob).catch(readAgain) };
  }

  /** Keeps the old Blob if the edit has left the queue. */
  async reload(connection: IDBDatabase): Promise<FileBytes> {
    const edit = await resultOf<Edit | undefined>(connection.transaction("queue").objectStore("queue").get(this.#n));
    this.blob = blobIn(edit?.files?.[this.#upload] ?? this.blob);
    return this.blob;
  }
}

function withFiles(edit: Edit, convert: (file: FileBytes, upload: string) => FileBytes): Edit {
  if (!edit.files) return edit;
  const files = Object.entries(edit.files).map(([upload, file]) => [upload, convert(file, upload)]);
  return { ...edit, files: Object.fromEntries(files) };
}

function blobIn(stored: FileBytes | ArrayBuffer[]): FileBytes {
  return Array.isArray(stored) ? new Blob(stored) : stored;
}

async function buffersOf(file: FileBytes): Promise<ArrayBuffer[]> {
  const buffers: ArrayBuffer[] = [];
  for (let at = 0; at < file.size; at += PART_BYTES) buffers.push(await partOf(file, at, file.size));
  return buffers;
}

/** Tries it with one byte. The failure of a real file could have other causes, and mustn't load that file into memory. */
async function storesBlobs(connection: IDBDatabase): Promise<boolean> {
  const probe = (value: object): Promise<unknown> =>
    commit(connection, [
      ["copy", "probe", { value }],
      ["copy", "probe"],
    ]);
  try {
    await probe(new Blob(["1"]));
    return true;
  } catch (error) {
    if ((error as Error).name === "QuotaExceededError") throw error;
    // A broken connection fails here too, and then the question stays open.
    await probe(new ArrayBuffer(1));
    return false;
  }
}
