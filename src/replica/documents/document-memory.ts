import type { MemoryAccount, MemoryClaim } from "../../runtime/env/memory-account.ts";
import { MemoryGate } from "../../runtime/env/memory-gate.ts";
import { Semaphore } from "../../storage/mutex.ts";
import { Unavailable } from "../api.ts";

// The memory of a node's documents, in all its replicas and threads. An open document is a cache of the disk: it counts in
// the part `documents`, and is unloaded when something else needs its room. The copies that a load, a read or an edit makes
// end by themselves, so they count in the part `requests`.

/** The copies of a document's bytes while it is loaded or read: from the disk, in the thread, decoded, and as a result. */
const READ_COPIES = 5;
/** The copies of an edit until it is on disk: in the thread, decoded twice, as what was new, and as a log entry. */
const EDIT_COPIES = 6;
/** One document counts for at most this share of the part, and one piece of work for at most this share of the account.
 *  So whatever is within the limits fits at a node that does nothing else. */
const DOCUMENT_SHARE = 3 / 4;
const WORK_SHARE = 1 / 3;
/** Other parts can't unload documents. So idle documents leave this share of the part free, if they take most of it. */
const SPARED_SHARE = 1 / 4;
/** The size of a document is known only after it was read. One is read at a time for each so many bytes of the part. */
const BYTES_PER_READER = 32 * 2 ** 20;

/** A document in memory. */
export interface Resident {
  /** True if nothing is using the document now. */
  readonly isIdle: boolean;
  unload(): Promise<void>;
}

type Updates = Iterable<{ readonly update: Uint8Array }>;

/** Reads the parts of a document, and calls `work` with them once there is room for their copies. */
export type WithParts = <R, T>(
  read: () => Promise<R>,
  partsIn: (result: R) => Updates,
  work: (result: R) => Promise<T>,
) => Promise<T>;

const memories = new WeakMap<MemoryAccount, DocumentMemory>();

/** All replicas of a node share one instance. */
export function documentMemoryOf(account: MemoryAccount): DocumentMemory {
  return memories.getOrInsertComputed(account, () => new DocumentMemory(account));
}

export class DocumentMemory {
  readonly account: MemoryAccount;
  /** For rooms. `work` must not call this again. */
  readonly loading: WithParts;
  /** For all other work on a stored document. `work` may use a room, but must not call this again. */
  readonly reading: WithParts;
  /** Least recently used first. */
  readonly #residents = new Map<Resident, MemoryClaim>();
  #residentBytes = 0;

  constructor(account: MemoryAccount) {
    this.account = account;
    this.loading = this.#queue();
    this.reading = this.#queue();
  }

  #queue(): WithParts {
    const gate = new MemoryGate(this.account, "requests");
    const readers = new Semaphore(Math.max(2, Math.floor(this.account.bytesMaxOf("documents") / BYTES_PER_READER)));
    return async (read, partsIn, work) => {
      // A reader keeps its slot until its parts are counted.
      const { working } = await readers.run(async () => {
        const result = await read();
        const bytes = this.#makeRoomForWork(READ_COPIES * sizeOf(partsIn(result)));
        const { promise: isCounted, resolve } = Promise.withResolvers<void>();
        const running = gate.run(bytes, () => {
          resolve();
          return work(result);
        });
        running.catch(() => {}); // it is awaited below
        await isCounted;
        return { working: running };
      });
      return working;
    };
  }

  /** Claims the copies of an edit. Throws NoPlaceError. */
  forEdit(editBytes: number): MemoryClaim {
    const claim = this.account.claim("requests");
    if (!claim.tryResize(this.#makeRoomForWork(EDIT_COPIES * editBytes))) throw noMemory();
    return claim;
  }

  /** Returns what work of this size counts for. */
  #makeRoomForWork(bytes: number): number {
    const counted = Math.min(bytes, Math.floor(WORK_SHARE * this.account.bytesMax));
    this.#unloadWhile(() => this.account.freeBytes("requests") < counted);
    return counted;
  }

  /** Unloads idle documents until the part `documents` has room for so many more bytes. False if that isn't enough. */
  makeRoom(bytes: number): boolean {
    const isShort = (): boolean => this.account.freeBytes("documents") < bytes;
    this.#unloadWhile(isShort);
    return !isShort();
  }

  /** To be called before a document is opened from these parts. A node always has room for one. Throws NoPlaceError. */
  admit(resident: Resident, parts: Updates): void {
    const claim = this.account.claim("documents");
    const bytes = this.#counted(2 * sizeOf(parts));
    const fits = this.makeRoom(bytes) || this.#residents.size === 0 || claim.tryResize(bytes);
    claim.release();
    if (!fits) throw noMemory();
    this.weigh(resident, bytes);
  }

  /** Counts what a document takes now, and marks it as used. */
  weigh(resident: Resident, heapBytes: number): void {
    const claim = this.#residents.get(resident) ?? this.account.claim("documents");
    const growth = this.#counted(heapBytes) - claim.bytes;
    this.#residents.delete(resident);
    claim.resize(claim.bytes + growth);
    this.#residentBytes += growth;
    const partBytes = this.account.bytesMaxOf("documents");
    const sparedBytes = (): number => (2 * this.#residentBytes > partBytes ? SPARED_SHARE * partBytes : 0);
    if (growth > 0) this.#unloadWhile(() => this.account.freeBytes("documents") < sparedBytes());
    this.#residents.set(resident, claim);
  }

  /** To be called when a document leaves memory. */
  release(resident: Resident): void {
    const claim = this.#residents.get(resident);
    this.#residents.delete(resident);
    this.#residentBytes -= claim?.bytes ?? 0;
    claim?.release();
  }

  #counted(heapBytes: number): number {
    return Math.min(heapBytes, Math.floor(DOCUMENT_SHARE * this.account.bytesMaxOf("documents")));
  }

  #unloadWhile(isShort: () => boolean): void {
    for (const resident of this.#residents.keys()) {
      if (!isShort()) return;
      if (!resident.isIdle) continue;
      this.release(resident);
      void resident.unload();
    }
  }
}

/** Thrown if a node can't have another document or edit in memory now. */
export class NoPlaceError extends Unavailable {
  override name = "NoPlaceError";
  constructor(reason: string) {
    super("overloaded", `${reason}; try again shortly`);
  }
}

function noMemory(): NoPlaceError {
  return new NoPlaceError("other work in progress takes the memory that this document needs");
}

function sizeOf(parts: Updates): number {
  let bytes = 0;
  for (const { update } of parts) bytes += update.length;
  return bytes;
}
