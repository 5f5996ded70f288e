import { join } from "node:path";
import type { Closer } from "../close-all.ts";
import type { StoreCopy } from "../store.ts";

// Tracks a store's open snapshots (snapshot.ts), so that they are closed with it.

/** The copies of a store that are being made or read, each in a file of its own. */
export class OpenSnapshots {
  readonly #folder: string;
  readonly #open = new Set<Promise<StoreCopy>>();
  #made = 0;

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** @param make makes the copy in this file */
  async add(make: (file: string) => Promise<StoreCopy>): Promise<StoreCopy> {
    this.#made += 1;
    const opening = make(join(this.#folder, `${this.#made}.db`));
    this.#open.add(opening);
    try {
      const copy = await opening;
      return {
        ...copy,
        close: async () => {
          await copy.close();
          this.#open.delete(opening);
        },
      };
    } catch (error) {
      this.#open.delete(opening);
      throw error;
    }
  }

  /** Waits for the copies that are being made. Returns the functions that close all copies. */
  async closers(): Promise<Closer[]> {
    const copies = await Promise.allSettled(this.#open);
    return copies.flatMap((opened) => (opened.status === "fulfilled" ? [() => opened.value.close()] : []));
  }
}
