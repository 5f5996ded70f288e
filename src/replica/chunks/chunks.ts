import type { Config } from "../../runtime/config/types.ts";
import type { BufferedResponse, Env, Timer } from "../../runtime/env/env.ts";
import { BLOB_NAME, type BlobStore } from "../../storage/blobs/blob-store.ts";
import { bodiesIn, mayHaveBodies } from "../../storage/blobs/manifest.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { RowKey } from "../../storage/store.ts";
import { isTransient, type ReadRequest, type ReplicaApi, type ReplicaEvent } from "../api.ts";
import { ChunkGc, type ChunkGcResult } from "./chunk-gc.ts";
import { ChunkStore, failed } from "./chunk-store.ts";
import { Chunker } from "./chunker.ts";
import { ChunkDurability } from "./durability.ts";
import { ChunkFetcher } from "./fetch.ts";
import { ChunkHandoff } from "./handoff.ts";
import { type AskNode, ChunkPeers, PREFIX } from "./peers.ts";
import { ChunkRestore } from "./restore.ts";
import { ChunkResync } from "./resync.ts";

// The composition root of the chunk layer: its store, fetching, resync and garbage collection.

/** The gossip tag of a node that takes objects or has chunks. */
export const CHUNKS_TAG = "chunks";
/** How often a node looks whether a sweep is due. */
const LOOK_EVERY_MS = 60_000;

export interface ChunksParts {
  readonly config: Pick<Config, "settings">;
  readonly env: Pick<Env, "timers" | "clock" | "log" | "sha256" | "aead">;
  readonly replica: ReplicaApi;
  readonly blobs: BlobStore;
  readonly askNode: AskNode;
}

export interface ChunkFigures {
  /** Records whose chunks may be missing on this node; null while the node looks for them. */
  readonly incomplete: number | null;
  readonly firstIncomplete: RowKey | null;
  /** Why this node can't fetch them. */
  readonly trouble: string | null;
  /** A record whose list of chunks can't be had. Until it can, or the record is gone, this node deletes no chunk. */
  readonly stopsSweeps: RowKey | null;
  /** The result of the last sweep since the start. */
  readonly swept: ChunkGcResult | null;
}

/** The bytes of objects, which lie in files beside the store. In a cluster without objects, this does nothing. */
export class Chunks {
  readonly chunkStore: ChunkStore;
  readonly neighbours: ChunkPeers;
  readonly fetcher: ChunkFetcher;
  readonly bodies: Chunker;
  readonly durability: ChunkDurability;
  readonly restore: ChunkRestore;
  readonly #parts: ChunksParts;
  readonly #resync: ChunkResync;
  readonly #gc: ChunkGc;
  readonly #handoff: ChunkHandoff;
  readonly #sweeps = new Mutex();
  /** Null until the cluster is known to have objects. */
  #unfollow: (() => void) | null = null;
  #timer: Timer | null = null;
  #sweptMs: number | null = null;
  #swept: ChunkGcResult | null = null;
  #isStopped = false;

  constructor(parts: ChunksParts) {
    const { env, replica, config } = parts;
    this.#parts = parts;
    this.chunkStore = new ChunkStore(parts.blobs, env);
    this.neighbours = new ChunkPeers(replica, parts.askNode);
    this.fetcher = new ChunkFetcher(this.chunkStore, this.neighbours);
    const { chunkStore, neighbours, fetcher } = this;
    const shared = { env, replica, chunkStore, neighbours, fetcher, isStopped: () => this.#isStopped };
    this.bodies = new Chunker(env, chunkStore, fetcher, neighbours);
    this.#resync = new ChunkResync(shared);
    this.durability = new ChunkDurability({ ...shared, resync: this.#resync });
    this.restore = new ChunkRestore({ ...shared, resync: this.#resync });
    this.#gc = new ChunkGc({ ...shared, keepMs: () => config.settings["s3.keep"] });
    this.#handoff = new ChunkHandoff(shared);
    chunkStore.onDamage = () => this.#resync.wantAll();
  }

  /** Begins if this node takes objects or has chunks. Returns the tags that tell other members so. */
  async open(): Promise<[string, string][]> {
    const { config, blobs } = this.#parts;
    if (!config.settings["s3.bind"] && (await blobs.isUnused())) return [];
    this.begin();
    return [[CHUNKS_TAG, "1"]];
  }

  /** From now on this node fetches and sweeps chunks. */
  begin(): void {
    if (this.#unfollow || this.#isStopped) return;
    this.#unfollow = this.#parts.replica.subscribe((event) => this.#hear(event));
    // A start must not cost a look at all ordinary records.
    this.#resync.wantAll("of-objects");
    this.#lookLater();
  }

  stop(): void {
    this.#isStopped = true;
    this.#unfollow?.();
    this.#timer?.cancel();
    this.#resync.stop();
    this.restore.stop();
  }

  /** Null in a cluster without objects. */
  figures(): ChunkFigures | null {
    const { incomplete, trouble, waiting } = this.#resync;
    const [firstIncomplete = null] = waiting.values();
    const stopsSweeps = this.#gc.stoppedBy;
    return this.#unfollow && { incomplete, firstIncomplete, trouble, stopsSweeps, swept: this.#swept };
  }

  /** True once other nodes have this node's chunks. Keep calling with the same mark. */
  isHandedOver(mark: unknown): boolean {
    return this.#unfollow === null || this.#handoff.isDone(mark);
  }

  /** Rejects with Unavailable if this node can't know now which chunks are needed. */
  sweep(): Promise<ChunkGcResult> {
    return this.#sweeps.run(async () => {
      this.#swept = await this.#gc.sweep();
      this.#parts.env.log.info("chunks.swept", { ...this.#swept });
      // Somebody may have deleted files.
      this.#resync.wantAll();
      return this.#swept;
    });
  }

  #hear(event: ReplicaEvent): void {
    if (event.kind === "committed") {
      if (mayHaveBodies(event.row) && bodiesIn(event.row).length > 0) this.#resync.want(event.key);
    } else if (event.kind === "link") this.#resync.hurry();
  }

  #lookLater(): void {
    const { env, config } = this.#parts;
    const delayMs = Math.min(LOOK_EVERY_MS, config.settings["s3.sweep_every"]);
    if (!this.#isStopped) this.#timer = env.timers.after(delayMs, () => void this.#look());
  }

  async #look(): Promise<void> {
    const { env, config, blobs, replica } = this.#parts;
    try {
      this.#sweptMs ??= await this.#gc.sweptMs();
      const nowMs = replica.ends.nowMs();
      const isDue = Math.abs(nowMs - this.#sweptMs) >= config.settings["s3.sweep_every"];
      if (this.#gc.stoppedBy !== null || (isDue && !(await blobs.isUnused().catch(failed)))) {
        await this.sweep();
        this.#sweptMs = nowMs;
      }
    } catch (error) {
      if (!isTransient(error)) throw error;
      env.log.warn("chunks.not-swept", { reason: error.message });
    }
    this.#lookLater();
  }

  /** Null if the request of another node is not about chunks. */
  answer({ target, body: sent }: ReadRequest): Promise<BufferedResponse> | null {
    if (!target.startsWith(PREFIX)) return null;
    this.begin();
    const slash = target.indexOf("/", PREFIX.length);
    const reply = (body: Uint8Array | null): BufferedResponse => ({ status: body ? 200 : 404, headers: {}, body });
    return this.#answer(target.slice(PREFIX.length, slash), target.slice(slash + 1), sent).then(
      reply,
      (error: unknown) => {
        if (!isTransient(error)) throw error;
        return reply(null);
      },
    );
  }

  async #answer(verb: string, about: string, sent: Uint8Array | undefined): Promise<Uint8Array | null> {
    const { chunkStore } = this;
    const names = about.split(",");
    if (verb === "hold") await this.durability.hold(about);
    else if (verb === "put" && sent)
      await chunkStore.pinning((pins) => chunkStore.put(pins, chunkStore.nameOf(sent), sent));
    else if (!names.every((name) => BLOB_NAME.test(name))) return null;
    else if (verb === "get") return chunkStore.get(names[0] as string);
    else if (verb !== "has") return null;
    else
      return chunkStore.pinning(async (pins) =>
        Uint8Array.from(await Promise.all(names.map((name) => chunkStore.has(pins, name))), Number),
      );
    return new Uint8Array();
  }
}
