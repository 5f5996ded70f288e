import { BlobError, type BlobStore } from "./blob-store.ts";

// An in-memory blob store, for simulations.

const DISK_BYTES = 2 ** 36;

/** What a machine keeps of its blobs while its processes come and go. */
export class BlobImage {
  readonly blobs: Map<string, Uint8Array> = new Map();
  note = "";
  isUsed = false;
  isFull = false;
}

/** @param inTime runs an operation when a disk would */
export function memoryBlobs(
  image: BlobImage,
  inTime: <T>(operation: () => T) => Promise<T> = async (operation) => operation(),
): BlobStore {
  const { blobs } = image;
  return {
    put: (name, bytes) =>
      inTime(() => {
        if (image.isFull) throw new BlobError("the disk is full");
        image.isUsed = true;
        blobs.set(name, Uint8Array.from(bytes));
      }),
    get: (name) => inTime(() => blobs.get(name)?.slice() ?? null),
    has: (name) => inTime(() => blobs.has(name)),
    remove: (name) => inTime(() => void blobs.delete(name)),
    async *list() {
      yield await inTime(() => [...blobs.keys()].sort());
    },
    isUnused: async () => !image.isUsed,
    readNote: () => inTime(() => image.note),
    writeNote: (text) =>
      inTime(() => {
        image.note = text;
      }),
    sizeBytes: () => [...blobs.values()].reduce((sum, { length }) => sum + length, 0),
    room: async () => ({ freeBytes: image.isFull ? 0 : DISK_BYTES, totalBytes: DISK_BYTES }),
  };
}
