import { toHex } from "../../kernel/bytes.ts";
import type { Env } from "../../runtime/env/env.ts";
import { BlobError, type BlobStore } from "../../storage/blobs/blob-store.ts";
import { isShortOfInodes, roomLevelOf, Unavailable } from "../api.ts";
import type { ChunkTraffic } from "./traffic.ts";

// A content-addressed store of chunks, with pins that keep the garbage collector from deleting a chunk that is in use.

/** Chunks that an operation needs. The garbage collector spares them until the operation releases them. */
export class Pins {
  readonly #names = new Set<string>();
  readonly #count: (name: string, by: 1 | -1) => void;
  #isReleased = false;

  constructor(count: (name: string, by: 1 | -1) => void) {
    this.#count = count;
  }

  add(name: string): void {
    // A prefetch may continue after its reader has left.
    if (this.#isReleased || this.#names.has(name)) return;
    this.#names.add(name);
    this.#count(name, 1);
  }

  release(): void {
    this.#isReleased = true;
    for (const name of this.#names) this.#count(name, -1);
    this.#names.clear();
  }
}

/** The chunks on this node's disk. Callers pin a chunk before they look for its file, and the garbage collector checks
 *  pins last. So a chunk that was found stays until its pin is released. Methods reject with Unavailable if the disk
 *  fails or has too little space. */
export class ChunkStore {
  readonly blobs: BlobStore;
  readonly #env: Pick<Env, "cryptography" | "log">;
  readonly #pinned = new Map<string, number>();
  /** By name: the last pending change of the file. */
  readonly #changing = new Map<string, Promise<unknown>>();
  /** Files whose bytes don't match their hash. They stay until an intact file replaces them. */
  readonly #damaged = new Set<string>();
  /** All chunks that were pinned since a sweep began: the sweep may already have passed the record that now references
   *  them. */
  #spared: Set<string> | null = null;
  #isClosed = false;
  readonly #node: string;
  readonly #traffic: ChunkTraffic;
  onDamage: () => void = () => {};

  constructor(blobs: BlobStore, env: Pick<Env, "cryptography" | "log">, node: string, traffic: ChunkTraffic) {
    this.#traffic = traffic;
    this.#node = node;
    this.blobs = blobs;
    this.#env = env;
  }

  pins(): Pins {
    return new Pins((name, by) => {
      const count = (this.#pinned.get(name) ?? 0) + by;
      if (count === 0) this.#pinned.delete(name);
      else this.#pinned.set(name, count);
      this.#spared?.add(name);
    });
  }

  /** Runs `work` with pins that are released when it ends. */
  async pinning<T>(work: (pins: Pins) => Promise<T>): Promise<T> {
    const pins = this.pins();
    try {
      return await work(pins);
    } finally {
      pins.release();
    }
  }

  async nameOf(bytes: Uint8Array): Promise<string> {
    return toHex(await this.#env.cryptography.sha256(bytes));
  }

  /** Like `put`, for bytes whose name isn't known yet. Returns the name. */
  async add(pins: Pins, bytes: Uint8Array): Promise<string> {
    const name = await this.nameOf(bytes);
    await this.put(pins, name, bytes);
    return name;
  }

  /** Refuses chunks early, because records need a disk's last free space more than chunks do. */
  async checkFreeSpace(): Promise<void> {
    const room = await this.blobs.room().catch(failed);
    if (roomLevelOf(room) === "ample") return;
    const lack = isShortOfInodes(room) ? "too few free inodes" : "too little free space";
    throw new Unavailable("disk-full", `the disk of ${this.#node} has ${lack} for objects`);
  }

  /** Writes the file even if one of that name exists, because the existing file may be damaged. */
  async put(pins: Pins, name: string, bytes: Uint8Array): Promise<void> {
    pins.add(name);
    await this.#change(name, async () => {
      await this.checkFreeSpace();
      await this.#traffic.write(() => this.blobs.put(name, bytes));
    });
    this.#damaged.delete(name);
  }

  async has(pins: Pins, name: string): Promise<boolean> {
    pins.add(name);
    await this.#changing.get(name);
    return !this.#damaged.has(name) && this.blobs.has(name).catch(failed);
  }

  /** Null if the chunk is missing or damaged. */
  async get(name: string): Promise<Uint8Array | null> {
    await this.#changing.get(name);
    return this.#traffic.read(() => this.#read(name));
  }

  async #read(name: string): Promise<Uint8Array | null> {
    const bytes = await this.blobs.get(name).catch((error: unknown) => {
      if (error instanceof BlobError) return error;
      throw error;
    });
    if (bytes === null || (!(bytes instanceof BlobError) && (await this.nameOf(bytes)) === name)) return bytes;
    if (this.#damaged.has(name)) return null;
    this.#damaged.add(name);
    this.#env.log.warn("chunks.damaged", { chunk: name });
    this.onDamage();
    return null;
  }

  /** Runs a sweep, which removes chunks by calling `remove`. That function resolves to false for a chunk in use. */
  async sweeping<T>(sweep: (remove: (name: string) => Promise<boolean>) => Promise<T>): Promise<T> {
    const spared = new Set(this.#pinned.keys());
    this.#spared = spared;
    try {
      return await sweep(async (name) => {
        if (spared.has(name)) return false;
        await this.#change(name, () => this.blobs.remove(name));
        this.#damaged.delete(name);
        return true;
      });
    } finally {
      this.#spared = null;
    }
  }

  writeNote(text: string): Promise<void> {
    return this.#change("note", () => this.blobs.writeNote(text));
  }

  /** Resolves when no file will change any more. A later write would bring back the folder of a shard that was
   *  erased. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#changing.values());
  }

  /** Serializes the changes of one file. */
  async #change(name: string, change: () => Promise<void>): Promise<void> {
    if (this.#isClosed) throw new Unavailable("stopping", "this replica is closing");
    const done = (this.#changing.get(name) ?? Promise.resolve()).then(change);
    const ended = done.catch(() => {});
    this.#changing.set(name, ended);
    await ended;
    if (this.#changing.get(name) === ended) this.#changing.delete(name);
    return done.catch(failed);
  }
}

export function failed(error: unknown): never {
  if (!(error instanceof BlobError)) throw error;
  throw new Unavailable("chunks-failed", `this node can't use its chunk files: ${error.message}`);
}
