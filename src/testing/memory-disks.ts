// Keeps local stores in memory. Values are stored as text, as on a real disk, so that nothing is shared with the client.

import type { Change, Edit, FileBytes, Stored } from "../client/offline/device.ts";
import { decode, encode } from "../client/offline/storage/index.ts";
import type { Disk, Disks } from "../client/offline/storage/types.ts";

// The key `state` comes after all numbers, as it does in IndexedDB.
const STATE = Number.MAX_SAFE_INTEGER;

interface Row {
  readonly text: string;
  readonly files?: Edit["files"];
}

export class MemoryDisks implements Disks {
  readonly #disks = new Map<string, Disk>();

  async open(name: string): Promise<Disk> {
    const disk = this.#disks.get(name) ?? memoryDisk(() => this.#disks.delete(name));
    this.#disks.set(name, disk);
    return disk;
  }

  async names(): Promise<string[]> {
    return [...this.#disks.keys()];
  }
}

function memoryDisk(onRemove: () => void): Disk {
  const tables = { copy: new Map<number, Row>(), queue: new Map<number, Row>() };
  let last = 0;
  const sorted = (table: Map<number, Row>): [number, Row][] => [...table].sort(([a], [b]) => a - b);
  const queued = async (after: number): Promise<Edit[]> =>
    sorted(tables.queue)
      .filter(([n]) => n > after)
      .map(([n, { text, files }]) => ({ ...(decode(text) as Edit), n, ...(files && { files }) }));
  return {
    read: async () => [sorted(tables.copy).map(([, { text }]) => decode(text) as Stored), await queued(0)],
    queued,
    async write(changes, ifQueued) {
      if (ifQueued && !tables.queue.has(ifQueued)) return null;
      // Whatever can fail comes first, so that all changes are written or none.
      const rows = await Promise.all(changes.map(rowOf));
      const keys = changes.map(([name, given], at) => {
        const [table, row] = [tables[name], rows[at]];
        const key = given ?? (row && ++last);
        const n = key === "state" ? STATE : key;
        if (n === undefined) table.clear();
        else if (!row) table.delete(n);
        else {
          table.set(n, row);
          if (name === "queue") last = Math.max(last, n);
        }
        return key;
      });
      return keys[0];
    },
    remove: async () => onRemove(),
  };
}

async function rowOf([, key, value]: Change): Promise<Row | undefined> {
  if (!value) return undefined;
  if (key === Infinity) throw new Error("an edit can't be stored under the number Infinity");
  const { files, ...rest } = value as Pick<Edit, "files">;
  const text = encode(rest);
  if (!files) return { text };
  const copies = Object.entries(files).map(async ([upload, file]) => [upload, await copyOf(file)] as const);
  return { text, files: Object.fromEntries(await Promise.all(copies)) };
}

async function copyOf(file: FileBytes): Promise<FileBytes> {
  const copy = new Blob([await file.slice(0, file.size).arrayBuffer()]);
  if (copy.size !== file.size) throw new Error(`the file doesn't have the ${file.size} bytes that its size says`);
  return copy;
}
