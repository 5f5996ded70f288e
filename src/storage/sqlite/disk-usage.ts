import type { Store } from "../store.ts";
import type { DiskSpace } from "./disk-space.ts";
import { type DataFiles, dataBytes } from "./files.ts";

// Cached disk usage, for admission control.

// Admission asks for the disk's room with each write; asking the file system each time would cost more than some writes.
const MAX_AGE_MS = 1000;

type Measured = ReturnType<Store["usage"]>;

/** The bytes that a store uses and the free bytes on its disk, as measured a moment ago. */
export class DiskUsage {
  readonly #files: DataFiles;
  readonly #space: DiskSpace;
  readonly #nowMs: () => number;
  #last: { readonly atMs: number; readonly found: Measured } | undefined;

  constructor(files: DataFiles, space: DiskSpace, nowMs: () => number) {
    this.#files = files;
    this.#space = space;
    this.#nowMs = nowMs;
  }

  get(): Measured {
    const nowMs = this.#nowMs();
    if (!this.#last || Math.abs(nowMs - this.#last.atMs) > MAX_AGE_MS)
      this.#last = { atMs: nowMs, found: this.#measure() };
    return this.#last.found;
  }

  /** To be called when the disk has refused a write: what was known of the room is out of date. */
  noteRefusal(): void {
    this.#space.noteRefusal();
    this.#last = undefined;
  }

  async #measure(): Measured {
    return { dataBytes: await dataBytes(this.#files), ...(await this.#space.measure()) };
  }
}
