import { VersionVector } from "../../../crdt/index.ts";
import type { NodeId, Region } from "../../kernel/ids.ts";
import { nodeOfActor } from "../../kernel/ids.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { within } from "../../runtime/async/timeout.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import type { Store } from "../../storage/store.ts";
import type { Partition } from "../rows/partitions.ts";
import { ENTRIES } from "../sync/messages.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { PartitionSeen } from "../types/records.ts";
import type { Owner, ReplicaSet } from "../types/replica-set.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { VectorWaiters, Waiters } from "../types/waiters.ts";
import { isMet, type Level, type Placed } from "../types/write-levels.ts";
import type { Peers } from "./peers.ts";
import { SecondReplica } from "./second-replica.ts";

// Tunable consistency: tracks the owners' acknowledgements, so that a request can wait for its consistency level.

export interface DurabilityOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly store: Pick<Store, "readLogOf">;
  readonly config: Pick<Config, "node">;
  readonly owners: ReplicaSet;
  readonly partitions: readonly Pick<Partition, "state" | "acks" | "stable">[];
  readonly peers: Pick<Peers, "outgoing" | "acknowledge" | "countsIn" | "isRelayed" | "hurry">;
  /** Requests that wait for what this node hasn't got yet. */
  readonly waiting: VectorWaiters;
  /** Requests that wait for what others have not acknowledged yet. */
  readonly waiters: Waiters;
}

/** Entries that are already being pushed to this node arrive within this time. */
const PUSHED_MS = 25;
/** If the nodes of this region can meet a level, other regions are asked only after this time. */
const NEAR_FIRST_MS = 100;
const FORWARD_EVERY_MS = 100;
/** A node that has just started is queried again after this time, because its replica will soon count for read
 *  quorums. */
const RETRY_MS = 100;
const FORWARD_RECORDS = 512;
const FORWARD_BYTES = 512 * 2 ** 10;

/** Tracks which owners have acknowledged a write, and lets requests wait until enough disks have it. */
export class Durability {
  readonly #options: DurabilityOptions;
  readonly #self: NodeId;
  readonly #region: Region;
  /** What a write waits for unless it says otherwise. */
  readonly secondReplica: SecondReplica;
  #isStopped = false;

  constructor(options: DurabilityOptions) {
    this.#options = options;
    this.#self = options.config.node.id;
    this.#region = options.config.node.region;
    const { env, owners, peers, waiters } = options;
    const holders = (seen: readonly PartitionSeen[]): readonly Owner[] => this.holders(seen);
    this.secondReplica = new SecondReplica({ env, owners, region: this.#region, peers, waiters, holders });
  }

  stop(): void {
    this.#isStopped = true;
    this.#options.waiters.stop();
  }

  /** The reachable owners that have all of `seen`. An unreachable owner may have lost its disk, which is when
   *  durability matters. */
  holders(seen: readonly PartitionSeen[]): readonly Owner[] {
    const up = new Set(this.#options.peers.outgoing.filter(({ isUp }) => isUp).map(({ node }) => node));
    return this.#options.owners.all.filter(({ id }) => (id === this.#self || up.has(id)) && this.#has(id, seen));
  }

  #has(node: NodeId, seen: readonly PartitionSeen[]): boolean {
    return seen.every(
      ({ partition, vector }) =>
        this.#knownOf(node, partition)?.reaches(vector) ||
        this.#options.partitions[partition]?.stable?.vector.reaches(vector),
    );
  }

  /** The entries that a peer is not known to have. */
  unacknowledged(peer: NodeId, { partition, vector }: PartitionSeen): VersionVector {
    return vector.beyond(this.#knownOf(peer, partition) ?? new VersionVector());
  }

  #isMet(level: Level, have: readonly NodeId[], placed: Placed = this.#placed): boolean {
    const having = new Set(have);
    return isMet(level, placed, (id) => having.has(id));
  }

  #knownOf(node: NodeId, partition: number): VersionVector | undefined {
    const held = this.#options.partitions[partition];
    return node === this.#self ? held?.state.vector : held?.acks.get(node);
  }

  get #placed(): Placed {
    return { owners: this.#options.owners.all, region: this.#region };
  }

  /** Could the present owners ever meet this level? Throws Unavailable while too many requests wait. */
  isPossible(level: Level): boolean {
    if (this.#options.waiters.isFull)
      throw new Unavailable("overloaded", "too many writes wait for other nodes here; try again shortly");
    return isMet(level, this.#placed, () => true);
  }

  /** Resolves with true as soon as enough owners have all of `seen`, else with false after `timeoutMs`. */
  reach(seen: readonly PartitionSeen[], level: Level, timeoutMs: number): Promise<boolean> {
    const holders = (): NodeId[] => this.holders(seen).map(({ id }) => id);
    const isReached = (): boolean => this.#isMet(level, holders());
    if (isReached()) return Promise.resolve(true);
    this.#options.peers.hurry();
    const untilMs = this.#options.env.clock.monotonicMs() + timeoutMs;
    const isDone = (): boolean => this.#isStopped || this.#isAfter(untilMs) || isReached();
    if (this.#isPushedFromHere(seen)) void this.#requestRelayedAcks(seen, level, isDone);
    else void this.#forward(seen, isDone);
    const partitions = seen.map(({ partition }) => partition);
    return this.#options.waiters.until(partitions, isReached, timeoutMs);
  }

  /** True if all other owners are reachable, and are all missing entries that this node has cut from its log. Only a
   *  snapshot can give them those writes. */
  mustServeSnapshot(): boolean {
    const { outgoing } = this.#options.peers;
    if (outgoing.length === 0 || !outgoing.every(({ isUp }) => isUp)) return false;
    return this.#options.partitions.some(({ state, acks }) => {
      const combined = new VersionVector();
      for (const { node } of outgoing) combined.join(acks.get(node) ?? new VersionVector());
      return !combined.reaches(state.floor);
    });
  }

  #isAfter(untilMs: number): boolean {
    return this.#options.env.clock.monotonicMs() >= untilMs;
  }

  #isPushedFromHere(seen: readonly PartitionSeen[]): boolean {
    return seen.every(({ vector }) => vector.entries().every(([actor]) => nodeOfActor(actor) === this.#self));
  }

  /** Nodes that take this node's entries from a relay acknowledge them only if they are asked. */
  async #requestRelayedAcks(seen: readonly PartitionSeen[], level: Level, isDone: () => boolean): Promise<void> {
    const { peers } = this.#options;
    const relayed = peers.outgoing.filter(({ node }) => peers.isRelayed(node));
    if (relayed.length === 0) return;
    const near = peers.outgoing.filter(({ node, isUp }) => isUp && !peers.isRelayed(node)).map(({ node }) => node);
    if (this.#isMet(level, [this.#self, ...near])) await sleep(this.#options.env.timers, NEAR_FIRST_MS);
    if (!isDone()) for (const peer of relayed) void this.#pollUntilAcked(peer, seen, isDone);
  }

  async #pollUntilAcked(peer: OutboundPeer, seen: readonly PartitionSeen[], isDone: () => boolean): Promise<void> {
    do {
      const acked = peer.isUp ? await peer.ackRequests.ask(seen).catch(ignoreTransient) : [];
      for (const { partition, vector } of acked ?? []) this.#options.peers.acknowledge(peer.node, partition, vector);
      if (this.#has(peer.node, seen)) return;
      await sleep(this.#options.env.timers, RETRY_MS);
    } while (!isDone());
  }

  /** Only a write's author pushes it. The author doesn't report here who has the write, and may be down. So this node
   *  queries the other owners, and sends them what they are missing. */
  async #forward(seen: readonly PartitionSeen[], isDone: () => boolean): Promise<void> {
    while (!isDone()) {
      const behind = this.#options.peers.outgoing.filter((peer) => peer.isUp && !this.#has(peer.node, seen));
      await Promise.all(behind.map((peer) => this.#forwardTo(peer, seen).catch(ignoreTransient)));
      if (!isDone()) await sleep(this.#options.env.timers, FORWARD_EVERY_MS);
    }
  }

  async #forwardTo(peer: OutboundPeer, seen: readonly PartitionSeen[]): Promise<void> {
    const { vectors } = await this.#query(peer, seen);
    for (const { partition, vector } of seen)
      for (const { actor, from } of vector.missingFrom(vectors.get(partition) ?? new VersionVector())) {
        const { store } = this.#options;
        const records = await store.readLogOf(partition, actor, from + 1, FORWARD_RECORDS, FORWARD_BYTES);
        if (records.length > 0)
          await callRpc(peer, ENTRIES, { entries: records.map(({ body }) => body) }, FORWARD_EVERY_MS * 50);
      }
  }

  async #query(peer: OutboundPeer, seen: readonly Pick<PartitionSeen, "partition">[]): ReturnType<typeof queryVectors> {
    const standing = await queryVectors(peer, seen);
    for (const [partition, vector] of standing.vectors) this.#options.peers.acknowledge(peer.node, partition, vector);
    return standing;
  }

  /** Asks every reachable owner what it has of these partitions now, so that `holders` is up to date. */
  async refresh(seen: readonly PartitionSeen[], timeoutMs: number): Promise<void> {
    const behind = this.#options.peers.outgoing.filter((peer) => peer.isUp && !this.#has(peer.node, seen));
    const probes = behind.map((peer) => this.#query(peer, seen).catch(ignoreTransient));
    await within(this.#options.env, timeoutMs, Promise.all(probes));
  }

  /** Resolves when this node has everything that enough owners for the level had at the time of the call. Returns [] if
   *  the level is met. Otherwise returns the missing owners: they didn't respond in time, don't count yet after their
   *  start (quorum-fence.ts), or their writes didn't arrive. (For writes, each disk that has them counts.) */
  async join(partitions: readonly number[], level: Level, timeoutMs: number): Promise<readonly NodeId[]> {
    const { env, owners, peers, waiting } = this.#options;
    const untilMs = env.clock.monotonicMs() + timeoutMs;
    const requested = partitions.map((partition) => ({ partition }));
    const responses = new Map<OutboundPeer, readonly PartitionSeen[]>();
    const responders = (): NodeId[] => [
      ...(peers.countsIn(partitions) ? [this.#self] : []),
      ...[...responses.keys()].map((peer) => peer.node),
    ];
    // An owner that has responded may afterwards receive a write from an owner that leaves. So the responses must also
    // meet the level among the owners of the read's start.
    const atStart = this.#placed;
    const isEnough = (): boolean => this.#isMet(level, responders()) && this.#isMet(level, responders(), atStart);
    await new Promise<void>((done) => {
      const queries = this.#options.peers.outgoing.map(async (peer) => {
        const vectors = await this.#queryWhenCaughtUp(peer, requested, untilMs).catch(ignoreTransient);
        if (vectors && !isEnough())
          responses.set(
            peer,
            [...vectors].map(([partition, vector]) => ({ partition, vector })),
          );
        if (isEnough()) done();
      });
      const ownCatchUp = this.#whenCaughtUp(partitions, untilMs).then(() => {
        if (isEnough()) done();
      });
      void within(this.#options.env, timeoutMs, Promise.all([...queries, ownCatchUp])).then(done);
      if (isEnough()) done();
    });
    if (!isEnough())
      return [...new Set([...atStart.owners, ...owners.all].map(({ id }) => id))].filter(
        (id) => !responders().includes(id),
      );
    const leftMs = (): number => untilMs - env.clock.monotonicMs();
    const late = await Promise.all(
      [...responses].map(async ([peer, seen]) => {
        const missing = await waiting.wait(seen, Math.min(PUSHED_MS, leftMs()));
        if (missing.length === 0) return [];
        void this.#fetch(peer, missing).catch(ignoreTransient);
        return (await waiting.wait(missing, leftMs())).length === 0 ? [] : [peer.node];
      }),
    );
    return late.flat();
  }

  /** A peer's vectors, once its replica counts for read quorums. Null on timeout. */
  async #queryWhenCaughtUp(
    peer: OutboundPeer,
    requested: readonly Pick<PartitionSeen, "partition">[],
    untilMs: number,
  ): Promise<ReadonlyMap<number, VersionVector> | null> {
    while (!this.#isStopped) {
      const { vectors, isCaughtUp } = await this.#query(peer, requested);
      if (isCaughtUp) return vectors;
      if (this.#isAfter(untilMs - RETRY_MS)) break;
      await sleep(this.#options.env.timers, RETRY_MS);
    }
    return null;
  }

  /** Waits until this node's own replica counts for read quorums, or until `untilMs`. */
  async #whenCaughtUp(partitions: readonly number[], untilMs: number): Promise<void> {
    while (!this.#options.peers.countsIn(partitions) && !this.#isStopped && !this.#isAfter(untilMs))
      await sleep(this.#options.env.timers, RETRY_MS);
  }

  /** Fetches entries that no push delivers: the peer may have them from a node that can't reach this node. */
  async #fetch(peer: OutboundPeer, missing: readonly PartitionSeen[]): Promise<void> {
    for (const { partition, vector } of missing)
      for (const { actor, to } of vector.missingFrom(this.#knownOf(this.#self, partition) ?? new VersionVector()))
        await peer.antiEntropy.pull(partition, actor, to);
  }
}

function queryVectors(peer: OutboundPeer, seen: readonly Pick<PartitionSeen, "partition">[]) {
  return peer.vectorProbe.ask(seen.map(({ partition }) => partition));
}
