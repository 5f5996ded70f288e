import { type VersionVector, wantsSnapshot } from "../../../crdt/index.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { Backoff } from "../../runtime/async/backoff.ts";
import type { Timer } from "../../runtime/env/env.ts";
import { LinkError, RemoteError } from "../../runtime/transport/link.ts";
import { DiskFullError, StoreFailedError } from "../../storage/store.ts";
import type { MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import type { BulkSource } from "../sync/host.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { CatchUpStatus } from "../types/status.ts";
import { ignoreTransient, isTransient } from "../types/transient-errors.ts";
import { SnapshotFetcher, type StagedLeaves } from "./fetch.ts";
import { SnapshotInstaller, type SnapshotInstallerOptions } from "./install.ts";

// Schedules snapshot transfers for partitions in which this node is behind its peers' truncated logs.

/** How many partitions are transferred concurrently. Higher: a slow peer delays less; lower: less memory and disk
 *  space. */
const CONCURRENCY = 4;
const PAUSE_MS = { firstMs: 500, maxMs: 30_000 };
/** How long the leaves that an earlier run staged are kept if no transfer needs them. */
const FORGET_MS = 10 * 60_000;

export interface CatchUpOptions extends SnapshotInstallerOptions {
  readonly owners: MerkleRepairOptions["owners"] & Pick<ReplicaSet, "keys">;
  /** The peers, in the order in which to try them. */
  readonly nearestFirst: () => readonly BulkSource[];
  /** Is this node near? Distant nodes are used only for what no near node can provide. */
  readonly isNear: (node: NodeId) => boolean;
}

/** A partition in which some peers' logs begin above this node's vector. */
interface Wanted {
  readonly partition: number;
  readonly floors: Map<NodeId, VersionVector>;
  isRunning: boolean;
  leavesDone: number;
  staged: StagedLeaves | null;
}

/** Catch-up by snapshots (docs/internals/data.md, Rows). Each partition is fetched once, and different partitions come
 *  from different peers. An unavailable partition never blocks another. */
export class CatchUp {
  readonly #options: CatchUpOptions;
  readonly #repair: MerkleRepair;
  readonly #installer: SnapshotInstaller;
  readonly #wanted = new Map<number, Wanted>();
  readonly #busy = new Set<NodeId>();
  /** Keyed by what failed: an unreachable peer, a partition that one peer can't serve, or a partition that this node
   *  can't install. */
  readonly #backoff: Backoff<string>;
  readonly #leaves: number;
  #timer: Timer | null = null;
  #cleanupTimer: Timer | null = null;
  #stopped = false;
  /** Totals for all partitions that were queued since the queue was last empty. */
  #totals = { sinceMs: 0, partitions: 0, leavesCame: 0, bytes: 0 };
  /** When data last arrived (monotonic ms). */
  snapshotAtMs: number | null = null;

  constructor(options: CatchUpOptions, repair: MerkleRepair) {
    this.#options = options;
    this.#repair = repair;
    this.#installer = new SnapshotInstaller(options, repair);
    this.#backoff = new Backoff(options.env, PAUSE_MS);
    this.#leaves = 2 ** options.layout.leafBits;
  }

  /** Resumes the installations that an earlier run began. */
  start(): void {
    for (const { id, state } of this.#options.partitions) if (state.ahead) this.#want(id);
    this.#cleanupTimer = this.#options.env.timers.after(FORGET_MS, () => {
      if (this.#wanted.size === 0) void this.#options.store.staging.clear().catch(ignoreTransient);
    });
    this.#pump();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#cleanupTimer?.cancel();
  }

  /** To be called when a peer's log of a partition begins above this node's vector. The peer reports that again in each
   *  round. */
  offer(node: NodeId, partition: number, floor: VersionVector): void {
    this.#want(partition).floors.set(node, floor);
    this.#backoff.succeeded(node); // the peer is reachable
    this.#pump();
  }

  /** To be called when the node is no owner any more. */
  forget(node: NodeId): void {
    for (const { floors } of this.#wanted.values()) floors.delete(node);
    this.#backoff.forget((key) => key === node || key.startsWith(`${node},`));
  }

  #want(partition: number): Wanted {
    let wanted = this.#wanted.get(partition);
    if (wanted) return wanted;
    if (this.#wanted.size === 0)
      this.#totals = { sinceMs: this.#options.env.clock.wallMs(), partitions: 0, leavesCame: 0, bytes: 0 };
    this.#totals.partitions += 1;
    wanted = { partition, floors: new Map(), isRunning: false, leavesDone: 0, staged: null };
    this.#wanted.set(partition, wanted);
    return wanted;
  }

  /** Schedules the work. Calls in the same turn of the event loop are coalesced. */
  #pump(afterMs = 0): void {
    if (this.#stopped || (this.#timer && afterMs > 0)) return;
    this.#timer?.cancel();
    this.#timer = this.#options.env.timers.after(afterMs, () => {
      this.#timer = null;
      this.#beginAll();
      // Poll for backoffs that have elapsed.
      if (this.#wanted.size > 0) this.#pump(PAUSE_MS.firstMs);
    });
  }

  /** Starts the work of each partition that needn't wait. */
  #beginAll(): void {
    const nearestFirst = this.#options.nearestFirst();
    let running = [...this.#wanted.values()].filter(({ isRunning }) => isRunning).length;
    for (const wanted of [...this.#wanted.values()].sort((a, b) => a.partition - b.partition)) {
      if (running >= CONCURRENCY) return;
      const work = wanted.isRunning ? null : this.#workFor(wanted, nearestFirst);
      if (!work) continue;
      running += 1;
      void this.#run(wanted, work);
    }
  }

  /** What is to be done for a partition now; null if it waits. */
  #workFor(wanted: Wanted, nearestFirst: readonly BulkSource[]): (() => Promise<void>) | null {
    const { partition, floors } = wanted;
    if (this.#options.owners.keys.areMissing) return null;
    const { state } = this.#options.pipeline.partition(partition);
    if (this.#backoff.leftMs(partitionKey(partition)) > 0) return null;
    if (state.ahead) return () => this.#installer.resume(partition);
    for (const [node, floor] of floors) if (!wantsSnapshot(state, floor)) floors.delete(node);
    if (floors.size === 0) return () => this.#end(wanted);
    const peer = this.#peerFor(wanted, nearestFirst);
    return peer && (() => this.#fetch(wanted, peer));
  }

  #peerFor({ partition, floors }: Wanted, nearestFirst: readonly BulkSource[]): BulkSource | null {
    const candidates = nearestFirst.filter(
      ({ node }) =>
        floors.has(node) &&
        this.#backoff.leftMs(node) === 0 &&
        this.#backoff.leftMs(peerPartitionKey(node, partition)) === 0,
    );
    const near = candidates.filter(({ node }) => this.#options.isNear(node));
    return (near.length > 0 ? near : candidates).find(({ node }) => !this.#busy.has(node)) ?? null;
  }

  async #run(wanted: Wanted, work: () => Promise<void>): Promise<void> {
    wanted.isRunning = true;
    try {
      await work();
      this.#backoff.succeeded(partitionKey(wanted.partition));
    } catch (error) {
      this.#backOff(partitionKey(wanted.partition), error);
    } finally {
      wanted.isRunning = false;
    }
    this.#pump();
  }

  async #fetch(wanted: Wanted, peer: BulkSource): Promise<void> {
    const { partition } = wanted;
    const { node } = peer;
    this.#busy.add(node);
    const progress = {
      kept: wanted,
      leaves: (done: number) => {
        this.#totals.leavesCame += Math.max(0, done - wanted.leavesDone);
        wanted.leavesDone = done;
      },
      received: (bytes: number) => {
        this.#totals.bytes += bytes;
        this.snapshotAtMs = this.#options.env.clock.monotonicMs();
      },
    };
    const fetched = await new SnapshotFetcher(this.#options, this.#repair, peer, partition, progress)
      .run()
      .catch((error: unknown) => {
        // A local failure is not the peer's fault.
        if (error instanceof DiskFullError || error instanceof StoreFailedError) throw error;
        const isUnreachable = error instanceof LinkError && !(error instanceof RemoteError);
        this.#backOff(isUnreachable ? node : peerPartitionKey(node, partition), error);
        return undefined;
      })
      .finally(() => this.#busy.delete(node));
    this.#pump(); // the peer is free to send the next partition
    if (fetched === undefined) return;
    // If this snapshot isn't enough (the peer's disk was rolled back, say), the next round detects that.
    wanted.floors.delete(node);
    if (fetched === null) return;
    this.#backoff.succeeded(node);
    this.#backoff.succeeded(peerPartitionKey(node, partition));
    if (await this.#installer.begin(partition, fetched))
      this.#options.env.log.info("catch-up.adopted", { partition, from: node, unsentLeaves: fetched.unsent.length });
  }

  async #end({ partition, floors }: Wanted): Promise<void> {
    await this.#options.store.staging.drop(partition);
    if (floors.size > 0) return; // offered again in the meantime
    this.#wanted.delete(partition);
    this.#backoff.forget((key) => key.endsWith(partitionKey(partition)));
  }

  /** Logs a transient failure, and backs off. An unexpected error stops the node (I13). */
  #backOff(key: string, error: unknown): void {
    if (!isTransient(error)) throw error;
    const isNew = this.#backoff.waiting(key)?.reason !== error.message;
    const { reason, sinceMs } = this.#backoff.failed(key, error.message);
    this.#options.env.log[isNew ? "warn" : "debug"]("catch-up.waits", { for: key, reason, sinceMs });
  }

  /** Null if no partition needs a snapshot. */
  status(): CatchUpStatus | null {
    if (this.#wanted.size === 0) return null;
    const { sinceMs, partitions, leavesCame, bytes } = this.#totals;
    const wanted = [...this.#wanted.values()];
    const leavesLeft = wanted.reduce((sum, { leavesDone }) => sum + this.#leaves - leavesDone, 0);
    const tookMs = this.#options.env.clock.wallMs() - sinceMs;
    return {
      partitions,
      partitionsLeft: wanted.length,
      leaves: partitions * this.#leaves,
      leavesLeft,
      receivedBytes: bytes,
      sinceMs,
      leftMs: leavesCame > 0 ? Math.round((tookMs / leavesCame) * leavesLeft) : null,
      waiting: this.#backoff.all().map(([key, pause]) => ({ for: key, reason: pause.reason, sinceMs: pause.sinceMs })),
    };
  }
}

const partitionKey = (partition: number): string => `partition ${partition}`;
const peerPartitionKey = (node: NodeId, partition: number): string => `${node}, ${partitionKey(partition)}`;
