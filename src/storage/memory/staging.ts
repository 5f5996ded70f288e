import { copyBytes } from "../../kernel/bytes.ts";
import type { StagedLeaf, Staging } from "../store.ts";

// The in-memory store's staging area for snapshots that are being downloaded.

/** Staged leaves by partition, then by leaf. */
export type StagedImage = ReadonlyMap<number, ReadonlyMap<number, StagedLeaf>>;

export class MemoryStaging implements Staging {
  readonly #partitions: Map<number, ReadonlyMap<number, StagedLeaf>>;

  constructor(image: StagedImage) {
    this.#partitions = new Map(image);
  }

  image(): StagedImage {
    return new Map(this.#partitions);
  }

  async put(partition: number, leaves: readonly StagedLeaf[]): Promise<void> {
    const staged = new Map(this.#partitions.get(partition));
    for (const { leaf, sum, body } of leaves) staged.set(leaf, { leaf, sum: copyBytes(sum), body: copyBytes(body) });
    this.#partitions.set(partition, staged);
  }

  async sums(partition: number): Promise<ReadonlyMap<number, Uint8Array>> {
    return new Map([...(this.#partitions.get(partition)?.values() ?? [])].map(({ leaf, sum }) => [leaf, sum]));
  }

  async read(partition: number, leaf: number): Promise<Uint8Array | undefined> {
    return this.#partitions.get(partition)?.get(leaf)?.body;
  }

  async drop(partition: number): Promise<void> {
    this.#partitions.delete(partition);
  }

  async clear(): Promise<void> {
    this.#partitions.clear();
  }
}
