import type { FileHandle } from "node:fs/promises";
import {
  type ByteRange,
  FILE_HEADER_BYTES,
  type FileHeader,
  fileHeaderOf,
  kindOf,
  pointerOf,
  trunkOf,
  unusedInTree,
} from "./unused-bytes.ts";

// Raw access to the pages of a database file, for the secure deletion that SQL can't do.

const ZEROS = Buffer.alloc(65_536);
/** Pages per read. They are inspected without yielding to other work. */
const READ_PAGES = 256;

/** A SQLite file as a sequence of pages, valid while the file's structure doesn't change. Pages are counted from 1. */
export class PageFile {
  readonly #file: FileHandle;
  readonly header: FileHeader;
  readonly #maps = new Map<number, Promise<Buffer>>();

  private constructor(file: FileHandle, header: FileHeader) {
    this.#file = file;
    this.header = header;
  }

  /** Null if the file's header doesn't allow its pages to be classified (see `fileHeaderOf`). */
  static async of(file: FileHandle): Promise<PageFile | null> {
    const { buffer } = await file.read(Buffer.alloc(FILE_HEADER_BYTES), 0, FILE_HEADER_BYTES, 0);
    const header = fileHeaderOf(buffer);
    return header && new PageFile(file, header);
  }

  /** The pages in this range that seem to contain leftover data. SQLite may write meanwhile, so this is only a guess. */
  async suspects(first: number, count: number): Promise<number[]> {
    const { pageBytes } = this.header;
    const suspects: number[] = [];
    for (let from = first; from < first + count; from += READ_PAGES) {
      const bytes = await this.#read(from, Math.min(READ_PAGES, first + count - from));
      for (let at = 0, page = from; at < bytes.length; at += pageBytes, page++) {
        const content = bytes.subarray(at, at + pageBytes);
        const kind = await this.#kindOf(page);
        const freeRanges = kind === "free" ? [{ from: 0, to: pageBytes }] : [];
        if (hasBytes(content, kind === "tree" ? unusedInTree(content) : freeRanges)) suspects.push(page);
      }
    }
    return suspects;
  }

  /** Overwrites the unused bytes of these pages with zeros. The WAL must be empty, and the caller must hold the write lock. All other bytes
   *  are unchanged, so the wipe is invisible to readers and safe in a crash. */
  async wipe(pages: readonly number[]): Promise<void> {
    const kinds = await Promise.all(pages.map((page) => this.#kindOf(page)));
    // A page counts as free only if the pointer map and the freelist agree.
    const free = kinds.includes("free") ? await this.#freelist(new Set(pages)) : new Map<number, ByteRange[]>();
    const wipeOne = async (page: number, i: number): Promise<void> => {
      if (kinds[i] === "other") return;
      const content = await this.#read(page, 1);
      const unused = kinds[i] === "tree" ? unusedInTree(content) : (free.get(page) ?? []);
      if (!hasBytes(content, unused)) return;
      for (const { from, to } of unused) content.fill(0, from, to);
      await this.#file.write(content, 0, content.length, (page - 1) * content.length);
    };
    // All writes must finish before the caller releases its lock, even if one fails.
    for (const result of await Promise.allSettled(pages.map(wipeOne)))
      if (result.status === "rejected") throw result.reason;
  }

  /** The unused bytes of each page in `wanted` that is on the freelist. */
  async #freelist(wanted: ReadonlySet<number>): Promise<Map<number, ByteRange[]>> {
    const { firstTrunk, freePages, pageBytes } = this.header;
    const free = new Map<number, ByteRange[]>();
    for (let page = firstTrunk, left = freePages; page !== 0 && left > 0;) {
      const trunk = trunkOf(await this.#read(page, 1));
      if (!trunk) break;
      if (wanted.has(page)) free.set(page, [trunk.unused]);
      for (const leaf of trunk.leaves) if (wanted.has(leaf)) free.set(leaf, [{ from: 0, to: pageBytes }]);
      left -= 1 + trunk.leaves.length;
      page = trunk.next;
    }
    return free;
  }

  async #kindOf(page: number): Promise<ReturnType<typeof kindOf>> {
    const pointer = page <= this.header.pages ? pointerOf(page, this.header.pageBytes) : null;
    if (!pointer) return "other";
    const map = this.#maps.get(pointer.map) ?? this.#read(pointer.map, 1);
    this.#maps.set(pointer.map, map);
    return kindOf((await map)[pointer.at]);
  }

  /** Pages after the end of the file are zeros. */
  async #read(first: number, count: number): Promise<Buffer> {
    const { pageBytes } = this.header;
    const bytes = Buffer.alloc(count * pageBytes);
    for (let at = 0, got = -1; at < bytes.length && got !== 0; at += got)
      got = (await this.#file.read(bytes, at, bytes.length - at, (first - 1) * pageBytes + at)).bytesRead;
    return bytes;
  }
}

function hasBytes(page: Buffer, ranges: readonly ByteRange[]): boolean {
  return ranges.some(({ from, to }) => page.compare(ZEROS, 0, to - from, from, to) !== 0);
}
