import type { Engine, OpenDocument, Rewriting } from "./engine.ts";

// Offloads large document work to a worker thread, so that it can't block the event loop.

/** Larger documents are opened, merged and read in another thread, because one call of a library takes longer with
 *  size. */
export const LARGE_BYTES = 128 * 2 ** 10;
/** The most updates that are merged in this thread. */
const LOCAL_UPDATES_MAX = 256;

/** The heap that the documents in this thread take together. It only decides where a document runs, and limits nothing. */
export interface LocalHeap {
  readonly bytesMax: number;
  bytes: number;
}

/** An engine that does small work in this thread, where an edit costs least, and large work in a worker thread, which
 *  can be killed. While `heap` is full, documents that are opened or edited go to the worker thread, too. */
export function withOffload(local: Engine, worker: Engine, heap: LocalHeap): Engine {
  const isLarge = (updates: readonly Uint8Array[]): boolean =>
    updates.length > LOCAL_UPDATES_MAX || sizeOf(updates) > LARGE_BYTES;
  return {
    name: local.name,
    open: async (updates, key) =>
      isLarge(updates) || heap.bytes > heap.bytesMax
        ? worker.open(updates, key)
        : new MovableDocument(await local.open(updates), sizeOf(updates), heap, (state) => worker.open(state, key)),
    merge: (updates) => (isLarge(updates) ? worker : local).merge(updates),
    compact: (updates) => worker.compact(updates),
    undo: (edits, sha256) => worker.undo(edits, sha256),
  };
}

function sizeOf(updates: readonly Uint8Array[]): number {
  return updates.reduce((sum, { length }) => sum + length, 0);
}

/** A document that moves to the other thread when an edit makes it large. */
class MovableDocument implements OpenDocument {
  #doc: OpenDocument;
  #bytes: number;
  readonly #heap: LocalHeap;
  #heapBytes = 0;
  #move: ((state: readonly Uint8Array[]) => Promise<OpenDocument>) | null;
  #onLost: ((reason: string) => void) | null = null;

  constructor(
    doc: OpenDocument,
    bytes: number,
    heap: LocalHeap,
    move: (state: readonly Uint8Array[]) => Promise<OpenDocument>,
  ) {
    this.#doc = doc;
    this.#bytes = bytes;
    this.#heap = heap;
    this.#move = move;
    this.#weigh();
  }

  #weigh(): void {
    const bytes = this.#move ? this.#doc.heapBytes() : 0;
    this.#heap.bytes += bytes - this.#heapBytes;
    this.#heapBytes = bytes;
  }

  async apply(update: Uint8Array): Promise<Uint8Array | null> {
    this.#bytes += update.length;
    if (this.#move && this.#bytes > LARGE_BYTES) {
      const state = await this.#doc.encode();
      // The document may be smaller than the sum of its updates.
      this.#bytes = (state?.length ?? 0) + update.length;
      if (this.#bytes > LARGE_BYTES / 2) await this.#moveToWorker(state);
    }
    if (this.#move && this.#heap.bytes > this.#heap.bytesMax) await this.#moveToWorker(await this.#doc.encode());
    // In this thread the call does all its work at once, so the next document's edit already sees the new weight.
    const applied = this.#doc.apply(update);
    this.#weigh();
    return applied;
  }

  async #moveToWorker(state: Uint8Array | null): Promise<void> {
    const moved = await this.#move?.(state ? [state] : []);
    if (!moved) return;
    this.#move = null;
    this.#doc.close();
    this.#doc = moved;
    this.#weigh();
    if (this.#onLost) moved.onLost?.(this.#onLost);
  }

  onLost(call: (reason: string) => void): void {
    this.#onLost = call;
  }

  /** A large input costs much even if the document is small. */
  async #moveFor({ length }: Uint8Array | string): Promise<void> {
    if (this.#move && length > LARGE_BYTES) await this.#moveToWorker(await this.#doc.encode());
  }

  async has(update: Uint8Array): Promise<boolean> {
    await this.#moveFor(update);
    return this.#doc.has(update);
  }

  encode(summary?: Uint8Array): Promise<Uint8Array | null> {
    return this.#doc.encode(summary);
  }

  summary(): Promise<Uint8Array> {
    return this.#doc.summary();
  }

  json(): Promise<unknown> {
    return this.#doc.json();
  }

  text(field?: string): Promise<string> {
    return this.#doc.text(field);
  }

  async rewrite(text: string, options: Rewriting): Promise<Uint8Array | null> {
    await this.#moveFor(text);
    return this.#doc.rewrite(text, options);
  }

  heapBytes(): number {
    return this.#doc.heapBytes();
  }

  close(): void {
    this.#move = null;
    this.#weigh();
    this.#doc.close();
  }
}
