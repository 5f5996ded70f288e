import { FILES_FLAG_KEYS } from "../../kernel/device-mark-keys.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { BufferedResponse, Env } from "../../runtime/env/env.ts";
import { BLOB_NAME, type BlobStore } from "../../storage/blobs/blob-store.ts";
import { bodiesIn, mayHaveBodies } from "../../storage/blobs/manifest.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { RowKey } from "../../storage/store.ts";
import { isTransient, type ReadRequest, type ReplicaEvent } from "../api.ts";
import type { Replica } from "../replica.ts";
import { ChunkGc, type ChunkGcResult } from "./chunk-gc.ts";
import { ChunkStore, failed } from "./chunk-store.ts";
import { ChunkDurability } from "./durability.ts";
import { ChunkFetcher } from "./fetch.ts";
import { ChunkHandoff } from "./handoff.ts";
import { ChunkLeases } from "./leases.ts";
import { type AskNode, ChunkPeers, PREFIX } from "./peers.ts";
import { ChunkRestore } from "./restore.ts";
import { ChunkResync } from "./resync.ts";
import { ChunkTraffic } from "./traffic.ts";

// The composition root of the chunk layer: its store, fetching, resync and garbage collection.

/** How often a node checks whether a sweep is due. */
const CHECK_INTERVAL_MS = 60_000;

export interface ChunksParts {
  readonly config: Pick<Config, "settings">;
  readonly env: Pick<Env, "account" | "timers" | "clock" | "cryptography" | "log">;
  readonly replica: Replica;
  readonly blobs: BlobStore;
  readonly askNode: AskNode;
  /** For a shard: the chunks of the data without a home, whose traffic and sweep lock the shard shares. */
  readonly everywhere?: Chunks;
}

export interface ChunkFigures {
  /** Records whose chunks may be missing on this node; null while the node scans for them. */
  readonly incomplete: number | null;
  readonly firstIncomplete: RowKey | null;
  /** Why this node can't fetch them. */
  readonly trouble: string | null;
  /** A record whose list of chunks is unavailable. Until the list is available or the record is gone, this node deletes
   *  no chunk. */
  readonly stopsSweeps: RowKey | null;
  /** The result of the last sweep since the start. */
  readonly swept: ChunkGcResult | null;
}

/** The bytes of one replica's objects, which are kept in files beside its store. In a cluster without objects, this
 *  does nothing. */
export class Chunks {
  readonly chunkStore: ChunkStore;
  readonly neighbours: ChunkPeers;
  readonly fetcher: ChunkFetcher;
  readonly leases: ChunkLeases;
  readonly durability: ChunkDurability;
  readonly restore: ChunkRestore;
  readonly traffic: ChunkTraffic;
  readonly #parts: ChunksParts;
  readonly #resync: ChunkResync;
  readonly #gc: ChunkGc;
  readonly #handoff: ChunkHandoff;
  readonly #sweeps: Mutex;
  /** The records that `isCaughtUp` still waits for. */
  #goal: readonly string[] | null = null;
  /** Null until the cluster is known to have objects. */
  #unsubscribe: (() => void) | null = null;
  readonly #task: PeriodicTask;
  #sweptMs: number | null = null;
  #swept: ChunkGcResult | null = null;
  onBegin: () => void = () => {};

  constructor(parts: ChunksParts) {
    const { env, replica, config, everywhere } = parts;
    this.#sweeps = everywhere ? everywhere.#sweeps : new Mutex();
    this.traffic = everywhere?.traffic ?? new ChunkTraffic(env.account);
    this.#parts = parts;
    this.chunkStore = new ChunkStore(parts.blobs, env, replica.node, this.traffic);
    this.#task = new PeriodicTask(env, () => this.#sweepIfDue().then(() => this.#everyMs));
    this.neighbours = new ChunkPeers(replica, parts.askNode);
    this.fetcher = new ChunkFetcher(this.chunkStore, this.neighbours, this.traffic);
    const { chunkStore, neighbours, fetcher } = this;
    const shared = { env, replica, chunkStore, neighbours, fetcher, isStopped: () => this.#task.isStopped };
    this.leases = new ChunkLeases(shared);
    this.#resync = new ChunkResync({ ...shared, isStopped: () => this.#task.isStopped || replica.owners.isLeft });
    this.durability = new ChunkDurability({ ...shared, resync: this.#resync });
    this.restore = new ChunkRestore({ ...shared, resync: this.#resync });
    this.#gc = new ChunkGc({ ...shared, keepMs: () => config.settings["s3.keep"] });
    this.#handoff = new ChunkHandoff({ ...shared, traffic: this.traffic, handOverTo: everywhere ? "all" : "most" });
    chunkStore.onDamage = () => this.#resync.wantAll();
  }

  /** Begins if there are chunks on the disk. */
  async open(): Promise<void> {
    if (await this.#parts.blobs.isUnused()) return;
    this.begin();
    // A move or a resharding brings files to shards that have no marker record of their bucket, because the marker goes
    // to only one shard.
    if (this.#parts.everywhere) this.#resync.wantAll();
  }

  /** False only if this replica has no chunks. */
  get isBegun(): boolean {
    return this.#unsubscribe !== null;
  }

  /** From now on this node fetches and sweeps chunks. */
  begin(): void {
    if (this.#unsubscribe || this.#task.isStopped) return;
    this.#unsubscribe = this.#parts.replica.subscribe((event) => this.#onReplicaEvent(event), true);
    // Startup must not scan all ordinary records.
    this.#resync.wantAll("of-objects");
    this.#task.within(this.#everyMs);
    this.onBegin();
  }

  stop(): Promise<void> {
    this.#task.stop();
    this.#unsubscribe?.();
    this.#resync.stop();
    this.restore.stop();
    return this.chunkStore.close();
  }

  /** Null in a cluster without objects. */
  figures(): ChunkFigures | null {
    const { incomplete, lastError, waiting } = this.#resync;
    const [firstIncomplete = null] = waiting.values();
    const stopsSweeps = this.#gc.stoppedBy;
    return this.#unsubscribe && { incomplete, firstIncomplete, trouble: lastError, stopsSweeps, swept: this.#swept };
  }

  /** Scans for records whose chunks are missing here, without waiting for the next sweep. */
  checkAll(): void {
    this.begin();
    this.#resync.checkAll();
  }

  /** For a new holder that has received its records: true once it has each of their chunks that most holders have. Poll
   *  it. */
  isCaughtUp(): boolean {
    if (!this.isBegun || this.#parts.replica.owners.others.length === 0) return true;
    const waiting = this.#resync.allWaiting();
    if (!waiting) return false;
    // Under steady uploads some record is always waiting, so the goal is fixed at the first call.
    this.#goal = (this.#goal ?? [...waiting.keys()]).filter((id) => {
      const key = waiting.get(id);
      return key !== undefined && !this.#resync.isMissingOnMost(key);
    });
    return this.#goal.length === 0;
  }

  /** How many records of a bucket are missing chunks here; null while that isn't known. Poll it. */
  incompleteIn(bucket: string): number | null {
    this.begin();
    const waiting = this.#resync.allWaiting();
    return waiting && [...waiting.values()].filter((key) => key.bucket === bucket).length;
  }

  /** True once other nodes have this node's chunks. Poll it with the same `attempt`. */
  isHandedOver(attempt: unknown): boolean {
    return this.#unsubscribe === null || this.#handoff.isDone(attempt);
  }

  /** Rejects with Unavailable if this node can't know now which chunks are needed. */
  sweep(): Promise<ChunkGcResult> {
    return this.#sweeps.run(async () => {
      this.leases.expire();
      this.#swept = await this.#gc.sweep();
      this.#parts.env.log.info("chunks.swept", { ...this.#swept });
      this.#resync.checkAll();
      return this.#swept;
    });
  }

  #onReplicaEvent(event: ReplicaEvent): void {
    if (event.kind === "committed") {
      // Records with files may have arrived before `begin` was called, and before the marker record of their bucket.
      if (event.key.key.startsWith(FILES_FLAG_KEYS)) this.#resync.wantAll("of-objects");
      else if (mayHaveBodies(event.row) && bodiesIn(event.row).length > 0) this.#resync.want(event.key);
    } else if (event.kind === "link") this.#resync.runNow();
  }

  get #everyMs(): number {
    return Math.min(CHECK_INTERVAL_MS, this.#parts.config.settings["s3.sweep_every"]);
  }

  async #sweepIfDue(): Promise<void> {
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
  }

  static asksForBytes({ target }: ReadRequest): boolean {
    return target.startsWith(`${PREFIX}get/`);
  }

  /** Null if the request of another node is not about chunks. */
  answer({ target, body: sent }: ReadRequest): Promise<BufferedResponse> | null {
    if (!target.startsWith(PREFIX)) return null;
    this.begin();
    const slash = target.indexOf("/", PREFIX.length);
    const verb = target.slice(PREFIX.length, slash);
    const reply = (body: Uint8Array | null): BufferedResponse => {
      // A former holder hands over its chunks only once, so no node may rely on it to store chunks afterwards.
      const isDone = body !== null && (verb === "get" || !this.#parts.replica.owners.refusesEntries);
      return { status: isDone ? 200 : 404, headers: {}, body: isDone ? body : null };
    };
    return this.#handle(verb, target.slice(slash + 1), sent).then(reply, (error: unknown) => {
      if (!isTransient(error)) throw error;
      return reply(null);
    });
  }

  async #handle(verb: string, argument: string, sent: Uint8Array | undefined): Promise<Uint8Array | null> {
    const { chunkStore } = this;
    const names = argument.split(",");
    if (verb === "hold") await this.durability.hold(argument);
    else if (verb === "put" && sent)
      await this.traffic.receive(sent, () => chunkStore.pinning((pins) => chunkStore.add(pins, sent)));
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
