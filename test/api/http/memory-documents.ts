import type { DotKey, Part } from "../../../crdt/index.ts";
import { documentValue, dotKey } from "../../../crdt/index.ts";
import type { ReadResult, ReplicaApi } from "../../../src/replica/api.ts";
import type { RowKey } from "../../../src/storage/store.ts";

type Documents = ReplicaApi["documents"];

/** The bytes of documents, beside the rows of a replica in memory. */
export class MemoryDocuments implements Documents {
  readonly #parts = new Map<string, Map<DotKey, Part>>();
  readonly #row: (key: RowKey) => Promise<ReadResult>;

  constructor(row: (key: RowKey) => Promise<ReadResult>) {
    this.#row = row;
  }

  add(key: RowKey, parts: readonly Part[]): void {
    for (const part of parts) this.#of(key).set(dotKey(part.dot), part);
  }

  #of({ bucket, key }: RowKey): Map<DotKey, Part> {
    const name = `${bucket}\0${key}`;
    const parts = this.#parts.get(name) ?? new Map<DotKey, Part>();
    this.#parts.set(name, parts);
    return parts;
  }

  async read(key: RowKey): ReturnType<Documents["read"]> {
    const read = await this.#row(key);
    const dots = [...read.row.cells.values()].map(({ dot }) => dot);
    return { ...read, parts: documentValue(dots, this.#of(key)).parts };
  }

  async all(key: RowKey): ReturnType<Documents["all"]> {
    return this.#of(key);
  }

  settled(): () => boolean {
    return () => false;
  }

  isKnownToAll(): boolean {
    return false;
  }

  async replace(): Promise<boolean> {
    return false;
  }

  async list(): ReturnType<Documents["list"]> {
    return { documents: [], next: null };
  }
}
