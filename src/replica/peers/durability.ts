import { VersionVector } from "../../../crdt/index.ts";
import type { NodeId, Region } from "../../core/kernel/ids.ts";
import { nodeOfActor } from "../../core/kernel/ids.ts";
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
import { SecondCopy } from "./second-copy.ts";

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

/** What is pushed to this node anyway is here after this time. */
const PUSHED_MS = 25;
/** If the nodes of this region can meet a level, other regions are asked only after this time. */
const NEAR_FIRST_MS = 100;
const CARRY_EVERY_MS = 100;
/** A node that has just started is asked again after this time: its copy soon counts. */
const ASK_AGAIN_MS = 100;
const CARRY_RECORDS = 512;
const CARRY_BYTES = 512 * 2 ** 10;

/** Knows on whose disks a write is, as far as each owner told, and lets requests wait until it is on enough of them. */
export class Durability {
  readonly #o: DurabilityOptions;
  readonly #self: NodeId;
  readonly #region: Region;
  /** What a write waits for unless it says otherwise. */
  readonly secondCopy: SecondCopy;
  #isStopped = false;

  constructor(options: DurabilityOptions) {
    this.#o = options;
    this.#self = options.config.node.id;
    this.#region = options.config.node.region;
    const { env, owners, peers, waiters } = options;
    const holders = (seen: readonly PartitionSeen[]): readonly Owner[] => this.holders(seen);
    this.secondCopy = new SecondCopy({ env, owners, region: this.#region, peers, waiters, holders });
  }

  stop(): void {
    this.#isStopped = true;
    this.#o.waiters.stop();
  }

  /** The owners that have all of `seen` and can be reached. An owner that is away may have lost its disk, and that is when it matters. */
  holders(seen: readonly PartitionSeen[]): readonly Owner[] {
    const up = new Set(this.#o.peers.outgoing.filter(({ isUp }) => isUp).map(({ node }) => node));
    return this.#o.owners.all.filter(({ id }) => (id === this.#self || up.has(id)) && this.#has(id, seen));
  }

  #has(node: NodeId, seen: readonly PartitionSeen[]): boolean {
    return seen.every(
      ({ partition, vector }) =>
        this.#knownOf(node, partition)?.reaches(vector) ||
        this.#o.partitions[partition]?.stable?.vector.reaches(vector),
    );
  }

  #isMet(level: Level, have: readonly NodeId[], placed: Placed = this.#placed): boolean {
    const having = new Set(have);
    return isMet(level, placed, (id) => having.has(id));
  }

  #knownOf(node: NodeId, partition: number): VersionVector | undefined {
    const held = this.#o.partitions[partition];
    return node === this.#self ? held?.state.vector : held?.acks.get(node);
  }

  get #placed(): Placed {
    return { owners: this.#o.owners.all, region: this.#region };
  }

  /** Could the present owners ever meet this level? Throws Unavailable while too many requests wait. */
  isPossible(level: Level): boolean {
    if (this.#o.waiters.isFull)
      throw new Unavailable("overloaded", "too many writes wait for other nodes here; try again shortly");
    return isMet(level, this.#placed, () => true);
  }

  /** Resolves with true as soon as enough owners have all of `seen`, else with false after `timeoutMs`. */
  reach(seen: readonly PartitionSeen[], level: Level, timeoutMs: number): Promise<boolean> {
    const holders = (): NodeId[] => this.holders(seen).map(({ id }) => id);
    const isSo = (): boolean => this.#isMet(level, holders());
    if (isSo()) return Promise.resolve(true);
    this.#o.peers.hurry();
    const untilMs = this.#o.env.clock.monotonicMs() + timeoutMs;
    const isOver = (): boolean => this.#isStopped || this.#isAfter(untilMs) || isSo();
    if (this.#isPushedFromHere(seen)) void this.#askRelayed(seen, level, isOver);
    else void this.#carry(seen, isOver);
    const partitions = seen.map(({ partition }) => partition);
    return this.#o.waiters.until(partitions, isSo, timeoutMs);
  }

  /** True if all other owners can be reached, and together lack entries that this node has cut from its log. Only a copy of the rows
   *  can bring them those. */
  needsToBeCopied(): boolean {
    const { outgoing } = this.#o.peers;
    if (outgoing.length === 0 || !outgoing.every(({ isUp }) => isUp)) return false;
    return this.#o.partitions.some(({ state, acks }) => {
      const theirs = new VersionVector();
      for (const { node } of outgoing) theirs.join(acks.get(node) ?? new VersionVector());
      return !theirs.reaches(state.floor);
    });
  }

  #isAfter(untilMs: number): boolean {
    return this.#o.env.clock.monotonicMs() >= untilMs;
  }

  #isPushedFromHere(seen: readonly PartitionSeen[]): boolean {
    return seen.every(({ vector }) => vector.entries().every(([actor]) => nodeOfActor(actor) === this.#self));
  }

  /** Nodes that take this node's entries from a relay acknowledge them only if they are asked. */
  async #askRelayed(seen: readonly PartitionSeen[], level: Level, isOver: () => boolean): Promise<void> {
    const { peers } = this.#o;
    const relayed = peers.outgoing.filter(({ node }) => peers.isRelayed(node));
    if (relayed.length === 0) return;
    const near = peers.outgoing.filter(({ node, isUp }) => isUp && !peers.isRelayed(node)).map(({ node }) => node);
    if (this.#isMet(level, [this.#self, ...near])) await sleep(this.#o.env.timers, NEAR_FIRST_MS);
    if (!isOver()) for (const peer of relayed) void this.#askUntilThere(peer, seen, isOver);
  }

  async #askUntilThere(peer: OutboundPeer, seen: readonly PartitionSeen[], isOver: () => boolean): Promise<void> {
    do {
      const there = peer.isUp ? await peer.ackRequests.ask(seen).catch(ignoreTransient) : [];
      for (const { partition, vector } of there ?? []) this.#o.peers.acknowledge(peer.node, partition, vector);
      if (this.#has(peer.node, seen)) return;
      await sleep(this.#o.env.timers, ASK_AGAIN_MS);
    } while (!isOver());
  }

  /** What another node wrote is pushed by that node alone. It tells nobody here who has the write, and may be gone. So this node asks
   *  the others, and gives them what they lack. */
  async #carry(seen: readonly PartitionSeen[], isOver: () => boolean): Promise<void> {
    while (!isOver()) {
      const lacking = this.#o.peers.outgoing.filter((peer) => peer.isUp && !this.#has(peer.node, seen));
      await Promise.all(lacking.map((peer) => this.#carryTo(peer, seen).catch(ignoreTransient)));
      if (!isOver()) await sleep(this.#o.env.timers, CARRY_EVERY_MS);
    }
  }

  async #carryTo(peer: OutboundPeer, seen: readonly PartitionSeen[]): Promise<void> {
    const { vectors } = await this.#ask(peer, seen);
    for (const { partition, vector } of seen)
      for (const { actor, from } of vector.missingFrom(vectors.get(partition) ?? new VersionVector())) {
        const { store } = this.#o;
        const records = await store.readLogOf(partition, actor, from + 1, CARRY_RECORDS, CARRY_BYTES);
        if (records.length > 0)
          await callRpc(peer, ENTRIES, { entries: records.map(({ body }) => body) }, CARRY_EVERY_MS * 50);
      }
  }

  async #ask(peer: OutboundPeer, seen: readonly Pick<PartitionSeen, "partition">[]): ReturnType<typeof askStanding> {
    const standing = await askStanding(peer, seen);
    for (const [partition, vector] of standing.vectors) this.#o.peers.acknowledge(peer.node, partition, vector);
    return standing;
  }

  /** Asks every owner that can be reached what it has of these partitions now. After that `holders` knows. */
  async refresh(seen: readonly PartitionSeen[], timeoutMs: number): Promise<void> {
    const lacking = this.#o.peers.outgoing.filter((peer) => peer.isUp && !this.#has(peer.node, seen));
    const probes = lacking.map((peer) => this.#ask(peer, seen).catch(ignoreTransient));
    await within(this.#o.env, timeoutMs, Promise.all(probes));
  }

  /** Resolves when this node has all that enough owners for the level had when this was called. Returns the owners that the level lacks:
   *  they didn't answer in time, don't count yet after their start (quorum-fence.ts), or their writes didn't come. Returns [] if the level
   *  is met. (For writes, each disk that has them counts.) */
  async join(partitions: readonly number[], level: Level, timeoutMs: number): Promise<readonly NodeId[]> {
    const { env, owners, peers, waiting } = this.#o;
    const untilMs = env.clock.monotonicMs() + timeoutMs;
    const asked = partitions.map((partition) => ({ partition }));
    const answers = new Map<OutboundPeer, readonly PartitionSeen[]>();
    const answered = (): NodeId[] => [
      ...(peers.countsIn(partitions) ? [this.#self] : []),
      ...[...answers.keys()].map((peer) => peer.node),
    ];
    // An owner that has responded may afterwards receive a write from an owner that leaves. So the responses must also meet the level
    // among the owners of the read's start.
    const atStart = this.#placed;
    const isEnough = (): boolean => this.#isMet(level, answered()) && this.#isMet(level, answered(), atStart);
    await new Promise<void>((done) => {
      const asking = this.#o.peers.outgoing.map(async (peer) => {
        const vectors = await this.#askLevelled(peer, asked, untilMs).catch(ignoreTransient);
        if (vectors && !isEnough())
          answers.set(
            peer,
            [...vectors].map(([partition, vector]) => ({ partition, vector })),
          );
        if (isEnough()) done();
      });
      const levelling = this.#whenLevelled(partitions, untilMs).then(() => {
        if (isEnough()) done();
      });
      void within(this.#o.env, timeoutMs, Promise.all([...asking, levelling])).then(done);
      if (isEnough()) done();
    });
    if (!isEnough())
      return [...new Set([...atStart.owners, ...owners.all].map(({ id }) => id))].filter(
        (id) => !answered().includes(id),
      );
    const leftMs = (): number => untilMs - env.clock.monotonicMs();
    const late = await Promise.all(
      [...answers].map(async ([peer, seen]) => {
        const missing = await waiting.wait(seen, Math.min(PUSHED_MS, leftMs()));
        if (missing.length === 0) return [];
        void this.#fetch(peer, missing).catch(ignoreTransient);
        return (await waiting.wait(missing, leftMs())).length === 0 ? [] : [peer.node];
      }),
    );
    return late.flat();
  }

  /** What a peer has, once its copy counts. Null if it doesn't in time. */
  async #askLevelled(
    peer: OutboundPeer,
    asked: readonly Pick<PartitionSeen, "partition">[],
    untilMs: number,
  ): Promise<ReadonlyMap<number, VersionVector> | null> {
    while (!this.#isStopped) {
      const { vectors, isCaughtUp } = await this.#ask(peer, asked);
      if (isCaughtUp) return vectors;
      if (this.#isAfter(untilMs - ASK_AGAIN_MS)) break;
      await sleep(this.#o.env.timers, ASK_AGAIN_MS);
    }
    return null;
  }

  /** Waits until this node's own copy counts, or until `untilMs`. */
  async #whenLevelled(partitions: readonly number[], untilMs: number): Promise<void> {
    while (!this.#o.peers.countsIn(partitions) && !this.#isStopped && !this.#isAfter(untilMs))
      await sleep(this.#o.env.timers, ASK_AGAIN_MS);
  }

  /** Fetches what no push is bringing: the peer may have it from a node that can't reach this one. */
  async #fetch(peer: OutboundPeer, missing: readonly PartitionSeen[]): Promise<void> {
    for (const { partition, vector } of missing)
      for (const { actor, to } of vector.missingFrom(this.#knownOf(this.#self, partition) ?? new VersionVector()))
        await peer.antiEntropy.pull(partition, actor, to);
  }
}

function askStanding(peer: OutboundPeer, seen: readonly Pick<PartitionSeen, "partition">[]) {
  return peer.standing.ask(seen.map(({ partition }) => partition));
}
