import { assert, InputError } from "../../src/kernel/assert.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import type { Disk } from "../../src/runtime/env/env.ts";
import { BlobImage, memoryBlobs } from "../../src/storage/blobs/memory.ts";
import { MemoryRaftStore, type RaftImage } from "../../src/storage/memory/raft-store.ts";
import { type MemoryStore, openMemoryStore, type StoreImage } from "../../src/storage/memory/store.ts";
import type { RaftStore } from "../../src/storage/raft-store.ts";
import {
  type Commit,
  DiskFullError,
  type SlotRange,
  type Staging,
  type Store,
  type StoreSnapshot,
} from "../../src/storage/store.ts";
import { unknownState } from "../../src/storage/store-errors.ts";
import { COMMIT_MS, type DiskPace, NOTICE_MS, OPEN_MS, READ_MS } from "./disk-pace.ts";
import type { Life } from "./life.ts";
import { SimRaftStore } from "./raft-disk.ts";
import { PHASE_IO } from "./scheduler.ts";
import { hashBytes } from "./trace.ts";

export const DATA_DIR = "/data";
const DISK_BYTES = 2 ** 36;

/** What a machine keeps while its processes come and go: a store per data directory. */
export class SimDisk implements DiskPace {
  readonly #rng: Rng;
  readonly #stores = new Map<string, MemoryStore>();
  readonly #images = new Map<string, StoreImage>();
  readonly #rafts = new Map<string, MemoryRaftStore>();
  readonly #inUse = new Set<string>();
  #failNextCommit: "any" | "data" | null = null;
  #hasFailed = false;
  /** How many times longer everything takes. */
  slowness = 1;
  /** No room: commits are refused, and nothing of them is written. */
  isFull = false;
  /** By data directory. */
  readonly blobFolders = new Map<string, BlobImage>();

  constructor(rng: Rng) {
    this.#rng = rng;
  }

  /** Those of the data without a home. */
  get blobs(): BlobImage {
    return this.blobsIn(DATA_DIR);
  }

  blobsIn(dataDir: string): BlobImage {
    const image =
      this.blobFolders.get(dataDir) ??
      Object.assign(new BlobImage(), { isFull: this.blobFolders.get(DATA_DIR)?.isFull ?? false });
    this.blobFolders.set(dataDir, image);
    return image;
  }

  /** The disk has room for records, and none for chunks. */
  fillBlobs(isFull: boolean): void {
    for (const image of [this.blobs, ...this.blobFolders.values()]) image.isFull = isFull;
  }

  /** What is on disk now; undefined when nothing ever was. */
  snapshot(dataDir: string): StoreImage | undefined {
    return this.#stores.get(dataDir)?.image() ?? this.#images.get(dataDir);
  }

  /** Puts an older (or damaged) image in place: a backup restored, a virtual machine rolled back. Not while it is open. */
  restore(dataDir: string, image: StoreImage): void {
    assert(!this.#inUse.has(dataDir), "an image is put back while nobody has the store open");
    this.#stores.delete(dataDir);
    this.#images.set(dataDir, image);
  }

  /** As if nothing had ever been there. Not while it is open. */
  empty(dataDir: string): void {
    assert(
      !this.#inUse.has(dataDir) && !this.#inUse.has(raftOf(dataDir)),
      "a directory is emptied while nobody has it open",
    );
    this.#stores.delete(dataDir);
    this.#images.delete(dataDir);
    this.#rafts.delete(dataDir);
    this.blobFolders.delete(dataDir);
    for (const name of this.storesIn(dataDir)) this.empty(`${dataDir}/${name}`);
  }

  /** The paths of the stores below a folder, from that folder on. */
  storesIn(folder: string): string[] {
    const below = [...this.#stores.keys(), ...this.#images.keys()].filter((path) => path.startsWith(`${folder}/`));
    return [...new Set(below)].map((path) => path.slice(folder.length + 1)).sort();
  }

  /** What a member's Raft state is on disk now; undefined when nobody opened one. */
  raftImage(dataDir: string): RaftImage | undefined {
    return this.#rafts.get(dataDir)?.image;
  }

  /** Puts another one in place. Not while it is open. */
  restoreRaft(dataDir: string, image: RaftImage): void {
    assert(!this.#inUse.has(raftOf(dataDir)), "an image is put back while nobody has the store open");
    this.#rafts.set(dataDir, new MemoryRaftStore(image));
  }

  /** The next commit fails after it was written, durable or not: whoever called must not go on (I13).
   *  @param of whichever comes first, or the data's alone */
  failNextCommit(of: "any" | "data" = "any"): void {
    this.#failNextCommit = of;
  }

  /** If none has failed yet since it was told to, none will. */
  spareNextCommit(): void {
    this.#failNextCommit = null;
  }

  /** Has a commit of the process that was started last failed as told? That process may not have heard of it yet. */
  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  /** The disk as one life sees it: the last one, from now on. */
  of(life: Life): Disk {
    this.#hasFailed = false;
    return {
      openStore: (dataDir) => this.#open(life, dataDir),
      listStores: async (folder) => this.storesIn(folder),
      removeStore: async (dataDir) => {
        if (life.alive) this.empty(dataDir);
      },
      openRaftStore: (dataDir) => this.#openRaft(life, dataDir),
      openBlobs: (dataDir) => memoryBlobs(this.blobsIn(dataDir), (operation) => this.#inTime(life, operation)),
      readText: (path) => Promise.reject(new Error(`cannot read ${path}: there are no files in the simulation`)),
    };
  }

  #inTime<T>(life: Life, operation: () => T): Promise<T> {
    return life.promise((resolve, reject) => {
      const run = (): void => {
        try {
          resolve(operation());
        } catch (error) {
          reject(error);
        }
      };
      life.later(this.between(COMMIT_MS), PHASE_IO, "read", run, "blob");
    });
  }

  #open(life: Life, dataDir: string): Promise<Store> {
    return this.#opened(life, dataDir, (release) => {
      const image = this.snapshot(dataDir);
      const inner = openMemoryStore(image === undefined ? {} : { image });
      this.#stores.set(dataDir, inner);
      return new SimStore(life, inner, this, release);
    });
  }

  #openRaft(life: Life, dataDir: string): Promise<RaftStore> {
    return this.#opened(life, raftOf(dataDir), (release) => {
      const inner = new MemoryRaftStore(this.raftImage(dataDir));
      this.#rafts.set(dataDir, inner);
      return new SimRaftStore(life, inner, this, release);
    });
  }

  /** A file has one user at a time. */
  #opened<T>(life: Life, file: string, make: (release: () => void) => T): Promise<T> {
    return life.promise((resolve, reject) => {
      const open = (): void => {
        if (this.#inUse.has(file)) {
          reject(new InputError("data-dir-in-use", `${file} is in use by another process; stop it first`));
          return;
        }
        this.#inUse.add(file);
        resolve(make(() => void this.#inUse.delete(file)));
      };
      life.later(this.between(OPEN_MS), PHASE_IO, "read", open, `open ${file}`);
    });
  }

  // ---- for SimStore

  between([least, most]: readonly [number, number]): number {
    return this.slowness * (least + this.#rng.unit() * (most - least));
  }

  heads(): boolean {
    return this.#rng.below(2) === 0;
  }

  takeFailure(of: "data" | "raft"): boolean {
    const fails = this.#failNextCommit === "any" || this.#failNextCommit === of;
    if (!fails) return false;
    this.#failNextCommit = null;
    this.#hasFailed = true;
    return true;
  }
}

const raftOf = (dataDir: string): string => `${dataDir}/consensus`;

/** A store whose operations take time, and whose commits can be lost or kept when the process dies in the middle. */
class SimStore implements Store {
  readonly #life: Life;
  readonly #inner: MemoryStore;
  readonly #disk: SimDisk;
  readonly #release: () => void;
  #pending: { readonly commit: Commit; written: boolean } | undefined;
  #onIdle: (() => void) | undefined;
  #broken = false;
  /** Never: this disk garbles rows and records, not what holds them together. */
  readonly failed = new Promise<Error>(() => {});

  constructor(life: Life, inner: MemoryStore, disk: SimDisk, release: () => void) {
    this.#life = life;
    this.#inner = inner;
    this.#disk = disk;
    this.#release = release;
    life.onDeath.add(this.#die);
  }

  /** Its process is gone: a commit under way is on disk whole, or not at all. */
  readonly #die = (): void => {
    const { core, index } = this.#life;
    if (this.#pending?.written === false && this.#disk.heads()) {
      core.trace.record(core.scheduler.nowMs, index, "durable", 0, "kept at the crash");
      void this.#inner.commit(this.#pending.commit);
    }
    this.#pending = undefined;
    this.#release();
  };

  commit(commit: Commit): Promise<void> {
    return this.#life.promise((resolve, reject) => {
      if (!this.#life.alive) return;
      assert(this.#pending === undefined, "one commit at a time");
      if (this.#broken) {
        reject(unknownState("an earlier commit failed"));
        return;
      }
      const pending = { commit, written: false };
      this.#pending = pending;
      const { core, index } = this.#life;
      core.trace.record(core.scheduler.nowMs, index, "commit", hashCommit(commit));
      // The disk works on while the process is stalled: this is no event of its.
      const { scheduler } = core;
      scheduler.at(scheduler.nowMs + this.#disk.between(COMMIT_MS), PHASE_IO, () => {
        if (this.#pending !== pending) return false;
        void this.#write(pending).then(resolve, reject);
        return true;
      });
    });
  }

  async #write(pending: { readonly commit: Commit; written: boolean }): Promise<void> {
    if (this.#disk.isFull) {
      await this.#settled();
      throw new DiskFullError();
    }
    const fails = this.#disk.takeFailure("data");
    if (!fails || this.#disk.heads()) await this.#inner.commit(pending.commit);
    pending.written = true;
    this.#broken = fails;
    await this.#settled();
    if (fails) throw unknownState(new Error("disk I/O error: fsync failed"));
  }

  /** Its caller hears of it. */
  async #settled(): Promise<void> {
    await this.#life.promise<void>((resolve) =>
      this.#life.later(this.#disk.between(NOTICE_MS), PHASE_IO, "durable", () => resolve()),
    );
    this.#pending = undefined;
    this.#onIdle?.();
  }

  /** A read takes its time, then sees the last commit of that moment. */
  #later<T>(what: string, read: () => Promise<T>): Promise<T> {
    return this.#life.promise((resolve, reject) => {
      const answer = (): void => void read().then(resolve, reject);
      this.#life.later(this.#disk.between(READ_MS), PHASE_IO, "read", answer, what);
    });
  }

  load: Store["load"] = () => this.#later("load", () => this.#inner.load());
  readRows: Store["readRows"] = (keys, maxBytes) => this.#later("rows", () => this.#inner.readRows(keys, maxBytes));
  scanKeys: Store["scanKeys"] = (range) => this.#later("keys", () => this.#inner.scanKeys(range));
  pageSlots: Store["pageSlots"] = (...range) => this.#later("slots", () => this.#inner.pageSlots(...range));
  placeRows: Store["placeRows"] = () => this.#later("rows", () => this.#inner.placeRows());
  /** As of this call, like `openSnapshot`. */
  buckets: Store["buckets"] = (listing) => {
    const counting = this.#inner.buckets(listing);
    counting.catch(() => {});
    return this.#later("buckets", () => counting);
  };
  scanConflicts: Store["scanConflicts"] = (range) => this.#later("conflicts", () => this.#inner.scanConflicts(range));
  countConflicts: Store["countConflicts"] = () => this.#later("conflicts", () => this.#inner.countConflicts());
  scanOpenings: Store["scanOpenings"] = (range) => this.#later("openings", () => this.#inner.scanOpenings(range));
  countOpenings: Store["countOpenings"] = () => this.#later("openings", () => this.#inner.countOpenings());
  readLog: Store["readLog"] = (...range) => this.#later("log", () => this.#inner.readLog(...range));
  readLogOf: Store["readLogOf"] = (...range) => this.#later("log of", () => this.#inner.readLogOf(...range));
  logActors: Store["logActors"] = () => this.#later("log actors", () => this.#inner.logActors());
  logSize: Store["logSize"] = () => this.#later("log size", () => this.#inner.logSize());
  readDeletion: Store["readDeletion"] = (key) => this.#later("deletion", () => this.#inner.readDeletion(key));
  journalSize: Store["journalSize"] = (seq) => this.#later("journal size", () => this.#inner.journalSize(seq));
  readJournal: Store["readJournal"] = (...page) => this.#later("journal", () => this.#inner.readJournal(...page));
  usage: Store["usage"] = () =>
    this.#later("usage", async () => {
      const usage = await this.#inner.usage();
      return this.#disk.isFull ? { ...usage, freeBytes: 0, totalBytes: DISK_BYTES } : usage;
    });

  /** As of this call: commits may follow before it is there. */
  openSnapshot(slots: readonly SlotRange[], maxBytes?: number): Promise<StoreSnapshot> {
    const opening = this.#inner.openSnapshot(slots, maxBytes);
    opening.catch(() => {}); // told below, if anybody is left to hear it
    return this.#later("copy", async () => {
      const copy = await opening;
      return {
        rows: copy.rows,
        ranges: copy.ranges,
        read: (offset, maxBytes) => this.#later("copy", () => copy.read(offset, maxBytes)),
        close: () => this.#later("copy", () => copy.close()),
      };
    });
  }

  readonly checks: Store["checks"] = {
    log: () => this.#later("log", () => this.#inner.checks.log()),
    indexes: () => this.#inner.checks.indexes(),
    onReindexed: (listener) => this.#inner.checks.onReindexed(listener),
  };

  readonly staging: Staging = {
    put: (partition, leaves) =>
      this.#later("stage", async () => {
        if (!this.#disk.isFull) return this.#inner.staging.put(partition, leaves);
        await this.#inner.staging.drop(partition);
        throw new DiskFullError();
      }),
    sums: (partition) => this.#later("staged", () => this.#inner.staging.sums(partition)),
    read: (...of) => this.#later("staged", () => this.#inner.staging.read(...of)),
    drop: (partition) => this.#later("staged", () => this.#inner.staging.drop(partition)),
    clear: () => this.#later("staged", () => this.#inner.staging.clear()),
  };

  async close(): Promise<void> {
    if (this.#pending !== undefined) {
      await this.#life.promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
    }
    await this.#later("close", () => this.#inner.close());
    this.#life.onDeath.delete(this.#die);
    this.#release();
  }
}

/** What decides about a later run: rows and log. */
function hashCommit(commit: Commit): number {
  let hash = commit.rows.length * 31 + commit.log.length;
  for (const row of commit.rows) hash = Math.imul(hash, 31) ^ (row.body === null ? 7 : hashBytes(row.body));
  for (const record of commit.log) hash = Math.imul(hash, 31) ^ hashBytes(record.body);
  return hash >>> 0;
}
