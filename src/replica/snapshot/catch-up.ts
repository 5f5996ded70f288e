import { type VersionVector, wantsCopy } from "../../../crdt/index.ts";
import type { NodeId } from "../../core/kernel/ids.ts";
import { Backoff } from "../../runtime/async/backoff.ts";
import type { Timer } from "../../runtime/env/env.ts";
import { AnsweredError, LinkError } from "../../runtime/transport/link.ts";
import { DiskFullError, StoreFailedError } from "../../storage/store.ts";
import type { MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import type { BulkSource } from "../sync/host.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { CatchUpStatus } from "../types/status.ts";
import { ignoreTransient, isTransient } from "../types/transient-errors.ts";
import { SnapshotFetcher } from "./fetch.ts";
import { SnapshotInstaller } from "./install.ts";

// Schedules snapshot transfers for partitions in which this node is behind its peers' truncated logs.

/** How many partitions are copied at a time. More: a slow peer holds up less; fewer: less memory and room on the disk. */
const AT_ONCE = 4;
const PAUSE_MS = { firstMs: 500, maxMs: 30_000 };
/** For this long, what an earlier run fetched is kept though nobody has asked for it again. */
const FORGET_MS = 10 * 60_000;

export interface CatchUpOptions extends MerkleRepairOptions {
  readonly owners: MerkleRepairOptions["owners"] & Pick<ReplicaSet, "keys">;
  /** The peers, in the order in which to ask them. */
  readonly nearestFirst: () => readonly BulkSource[];
  /** Is this node near? Nodes further away are asked only for what no near node can give. */
  readonly isNear: (node: NodeId) => boolean;
}

/** A partition of which some peers' logs begin above what is here. */
interface Wanted {
  readonly partition: number;
  readonly floors: Map<NodeId, VersionVector>;
  isRunning: boolean;
  leavesDone: number;
}

/** Catch-up by copies (docs/internals/design.md, Rows). Each partition comes once, and different ones come from different peers. No partition
 *  waits for another one that can't be had. */
export class CatchUp {
  readonly #o: CatchUpOptions;
  readonly #repair: MerkleRepair;
  readonly #installer: SnapshotInstaller;
  readonly #wanted = new Map<number, Wanted>();
  readonly #busy = new Set<NodeId>();
  /** What pauses: a peer that can't be reached, one partition of a peer that can't give it, or a partition that this node can't take. */
  readonly #backoff: Backoff<string>;
  readonly #leaves: number;
  #timer: Timer | null = null;
  #tidying: Timer | null = null;
  #stopped = false;
  /** Figures of all partitions that were wanted since there last were none. */
  #figures = { sinceMs: 0, partitions: 0, leavesCame: 0, bytes: 0 };
  /** When something last came (monotonic ms). */
  copiedAtMs: number | null = null;

  constructor(options: CatchUpOptions, repair: MerkleRepair) {
    this.#o = options;
    this.#repair = repair;
    this.#installer = new SnapshotInstaller(options, repair);
    this.#backoff = new Backoff(options.env, PAUSE_MS);
    this.#leaves = 2 ** options.layout.leafBits;
  }

  /** Goes on with what an earlier run was adopting. */
  start(): void {
    for (const { id, state } of this.#o.partitions) if (state.ahead) this.#want(id);
    this.#tidying = this.#o.env.timers.after(FORGET_MS, () => {
      if (this.#wanted.size === 0) void this.#o.store.staging.clear().catch(ignoreTransient);
    });
    this.#pump();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#tidying?.cancel();
  }

  /** To be called when a peer's log begins above what is here of a partition. The peer tells that again in each round. */
  offer(node: NodeId, partition: number, floor: VersionVector): void {
    this.#want(partition).floors.set(node, floor);
    this.#backoff.succeeded(node); // it can be reached
    this.#pump();
  }

  /** To be called when the node is no owner any more. */
  forget(node: NodeId): void {
    for (const { floors } of this.#wanted.values()) floors.delete(node);
    this.#backoff.forget((what) => what === node || what.startsWith(`${node},`));
  }

  #want(partition: number): Wanted {
    let wanted = this.#wanted.get(partition);
    if (wanted) return wanted;
    if (this.#wanted.size === 0)
      this.#figures = { sinceMs: this.#o.env.clock.wallMs(), partitions: 0, leavesCame: 0, bytes: 0 };
    this.#figures.partitions += 1;
    wanted = { partition, floors: new Map(), isRunning: false, leavesDone: 0 };
    this.#wanted.set(partition, wanted);
    return wanted;
  }

  /** Begins work soon, and once for all who ask in a turn of the event loop. */
  #pump(afterMs = 0): void {
    if (this.#stopped || (this.#timer && afterMs > 0)) return;
    this.#timer?.cancel();
    this.#timer = this.#o.env.timers.after(afterMs, () => {
      this.#timer = null;
      this.#beginAll();
      // What pauses is looked at now and then.
      if (this.#wanted.size > 0) this.#pump(PAUSE_MS.firstMs);
    });
  }

  /** Begins what can begin now. */
  #beginAll(): void {
    const nearestFirst = this.#o.nearestFirst();
    let running = [...this.#wanted.values()].filter(({ isRunning }) => isRunning).length;
    for (const wanted of [...this.#wanted.values()].sort((a, b) => a.partition - b.partition)) {
      if (running >= AT_ONCE) return;
      const work = wanted.isRunning ? null : this.#workFor(wanted, nearestFirst);
      if (!work) continue;
      running += 1;
      void this.#run(wanted, work);
    }
  }

  /** What is to be done for a partition now; null if it waits. */
  #workFor(wanted: Wanted, nearestFirst: readonly BulkSource[]): (() => Promise<void>) | null {
    const { partition, floors } = wanted;
    if (this.#o.owners.keys.areLacking) return null;
    const { state } = this.#o.pipeline.partition(partition);
    if (this.#backoff.leftMs(named(partition)) > 0) return null;
    if (state.ahead) return () => this.#installer.resume(partition);
    for (const [node, floor] of floors) if (!wantsCopy(state, floor)) floors.delete(node);
    if (floors.size === 0) return () => this.#end(wanted);
    const peer = this.#peerFor(wanted, nearestFirst);
    return peer && (() => this.#fetch(wanted, peer));
  }

  #peerFor({ partition, floors }: Wanted, nearestFirst: readonly BulkSource[]): BulkSource | null {
    const able = nearestFirst.filter(
      ({ node }) =>
        floors.has(node) && this.#backoff.leftMs(node) === 0 && this.#backoff.leftMs(ofPeer(node, partition)) === 0,
    );
    const near = able.filter(({ node }) => this.#o.isNear(node));
    return (near.length > 0 ? near : able).find(({ node }) => !this.#busy.has(node)) ?? null;
  }

  async #run(wanted: Wanted, work: () => Promise<void>): Promise<void> {
    wanted.isRunning = true;
    try {
      await work();
      this.#backoff.succeeded(named(wanted.partition));
    } catch (error) {
      this.#waits(named(wanted.partition), error);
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
      leaves: (done: number) => {
        this.#figures.leavesCame += Math.max(0, done - wanted.leavesDone);
        wanted.leavesDone = done;
      },
      received: (bytes: number) => {
        this.#figures.bytes += bytes;
        this.copiedAtMs = this.#o.env.clock.monotonicMs();
      },
    };
    const fetched = await new SnapshotFetcher(this.#o, this.#repair, peer, partition, progress)
      .run()
      .catch((error: unknown) => {
        // What is wrong here is no fault of the peer's.
        if (error instanceof DiskFullError || error instanceof StoreFailedError) throw error;
        const isAway = error instanceof LinkError && !(error instanceof AnsweredError);
        this.#waits(isAway ? node : ofPeer(node, partition), error);
        return undefined;
      })
      .finally(() => this.#busy.delete(node));
    this.#pump(); // the peer can send the next
    if (fetched === undefined) return;
    // If that was not enough (its disk went back, say), the next round tells so.
    wanted.floors.delete(node);
    if (fetched === null) return;
    this.#backoff.succeeded(node);
    this.#backoff.succeeded(ofPeer(node, partition));
    if (await this.#installer.begin(partition, fetched))
      this.#o.env.log.info("catch-up.adopted", { partition, from: node, unsentLeaves: fetched.unsent.length });
  }

  async #end({ partition, floors }: Wanted): Promise<void> {
    await this.#o.store.staging.drop(partition);
    if (floors.size > 0) return; // asked for again meanwhile
    this.#wanted.delete(partition);
    this.#backoff.forget((what) => what.endsWith(named(partition)));
  }

  /** Logs why something failed, and tries again later. An error that nobody foresaw stops the node (I13). */
  #waits(what: string, error: unknown): void {
    if (!isTransient(error)) throw error;
    const isNew = this.#backoff.waiting(what)?.reason !== error.message;
    const { reason, sinceMs } = this.#backoff.failed(what, error.message);
    this.#o.env.log[isNew ? "warn" : "debug"]("catch-up.waits", { for: what, reason, sinceMs });
  }

  /** Null if nothing is wanted. */
  status(): CatchUpStatus | null {
    if (this.#wanted.size === 0) return null;
    const { sinceMs, partitions, leavesCame, bytes } = this.#figures;
    const wanted = [...this.#wanted.values()];
    const leavesLeft = wanted.reduce((sum, { leavesDone }) => sum + this.#leaves - leavesDone, 0);
    const tookMs = this.#o.env.clock.wallMs() - sinceMs;
    return {
      partitions,
      partitionsLeft: wanted.length,
      leaves: partitions * this.#leaves,
      leavesLeft,
      receivedBytes: bytes,
      sinceMs,
      leftMs: leavesCame > 0 ? Math.round((tookMs / leavesCame) * leavesLeft) : null,
      waiting: this.#backoff
        .all()
        .map(([what, pause]) => ({ for: what, reason: pause.reason, sinceMs: pause.sinceMs })),
    };
  }
}

const named = (partition: number): string => `partition ${partition}`;
const ofPeer = (node: NodeId, partition: number): string => `${node}, ${named(partition)}`;
