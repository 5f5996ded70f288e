import type { Layout } from "../../../crdt/index.ts";
import { addDigest, readSum, VersionVector } from "../../../crdt/index.ts";
import { childSums, type LeafSums } from "../../../gossip/antientropy/merkle.ts";
import type { SyncHost, SyncMessage } from "../../../gossip/antientropy/session.ts";
import { answerSync, HASH_BYTES } from "../../../gossip/antientropy/session.ts";
import { InputError, present } from "../../core/kernel/assert.ts";
import { concatBytes } from "../../core/kernel/bytes.ts";
import type { ActorId, NodeId } from "../../core/kernel/ids.ts";
import { nodeOfActor } from "../../core/kernel/ids.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Address, Env, Stream } from "../../runtime/env/env.ts";
import { READS_PACKED } from "../../runtime/transport/compression.ts";
import type { Hello } from "../../runtime/transport/frames.ts";
import { makeHello } from "../../runtime/transport/handshake.ts";
import type { ClockExchange } from "../../runtime/transport/link.ts";
import { PeerListener } from "../../runtime/transport/listener.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { LogRecord, Store } from "../../storage/store.ts";
import type { MerkleRepair } from "../repair/merkle-repair.ts";
import type { LogTail } from "../rows/log-tail.ts";
import type { Partition } from "../rows/partitions.ts";
import type { CatchUp } from "../snapshot/catch-up.ts";
import type { SnapshotServer } from "../snapshot/server.ts";
import { checkGroup, decodeInParts } from "../sync/entries.ts";
import type { BulkSource, PeerHost } from "../sync/host.ts";
import type { PeerHandlers } from "../sync/inbound-peers.ts";
import { InboundPeers } from "../sync/inbound-peers.ts";
import { OutboundPeer } from "../sync/outbound-peer.ts";
import type { WanCompression } from "../sync/wan-compression.ts";
import { expanded, isPlaceholder } from "../types/abbreviated-actors.ts";
import type { PartitionSeen, PeerHint } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { PeerSync } from "../types/status.ts";
import type { Traces } from "../types/traces.ts";
import { WatermarkSender } from "../watermarks/sender.ts";
import { Watermarks } from "../watermarks/watermarks.ts";
import type { Received } from "../write/jobs.ts";
import type { Pipeline } from "../write/pipeline.ts";
import { FormerHolders } from "./former-holders.ts";
import { QuorumFence } from "./quorum-fence.ts";

// The connection manager of replication: one outbound peer for each other owner, and the server for their requests.

export interface PeersOptions {
  readonly config: Config;
  readonly owners: ReplicaSet;
  readonly env: Env;
  readonly store: Store;
  readonly partitions: readonly Partition[];
  readonly layout: Layout;
  readonly heartbeatMs: number;
  /** The number of the shard that this replica is; undefined for the data that every node holds. */
  readonly shard: number | undefined;
  readonly wanCompression: WanCompression;
  readonly pipeline: Pipeline;
  readonly repair: MerkleRepair;
  readonly catchUp: CatchUp;
  readonly copies: SnapshotServer;
  readonly addressOf: (node: NodeId) => Address | null;
  /** The share of gossip's probes that the node did not answer directly; null if unknown. */
  readonly directLossOf: (node: NodeId) => number | null;
  readonly attribute: (stream: Stream, region: string) => void;
  readonly onLink: (node: NodeId, state: PeerSync["link"], reason: string | undefined) => void;
  readonly onClock: (node: NodeId, exchange: ClockExchange) => void;
  readonly startRepair: () => void;
  readonly onHint: (hint: PeerHint) => void;
  /** Called when a peer has more of a partition than was known. */
  readonly onAcknowledged: (partition: number) => void;
}

/** All peers of this node: those that it dials, and those that dial it. Gives both what they need from the replica. */
export class Peers implements PeerHost {
  readonly #o: PeersOptions;
  readonly env: Env;
  readonly node: NodeId;
  readonly store: Store;
  readonly tail: LogTail;
  readonly traces: Traces | null;
  readonly partitions: readonly Partition[];
  readonly syncIntervalMs: number;
  readonly heartbeatMs: number;
  readonly wanCompression: WanCompression;
  /** Accepts all links that peers open to this node. */
  readonly peerListener: PeerListener;
  readonly formerHolders: FormerHolders;
  readonly watermarks: Watermarks;
  readonly #mine: Omit<Hello, "traffic">;
  #outgoing: readonly OutboundPeer[] = [];
  readonly #quorumFence: QuorumFence;
  #isStarted = false;
  readonly #pulls = new Map<number, Mutex>();
  readonly #vectorHashes = new Map<number, { readonly vector: VersionVector; readonly hash: Uint8Array }>();

  constructor(options: PeersOptions) {
    this.#o = options;
    this.env = options.env;
    this.node = options.config.node.id;
    this.store = options.store;
    this.tail = options.pipeline.tail;
    this.traces = options.pipeline.traces;
    this.partitions = options.partitions;
    this.syncIntervalMs = options.config.replication.syncIntervalMs;
    this.heartbeatMs = options.heartbeatMs;
    this.#quorumFence = new QuorumFence(options.partitions, () => this.#outgoing);
    const { env, layout, heartbeatMs, attribute } = options;
    const { cluster, node } = options.config;
    const features = env.packing ? [READS_PACKED] : [];
    this.#mine = { ...makeHello({ cluster, node, layout }, env.sha256), features };
    this.wanCompression = options.wanCompression;
    const ask = (id: NodeId): void => this.#outgoing.find((peer) => peer.node === id)?.askWatermark();
    this.watermarks = new Watermarks({ env, owners: options.owners, partitions: options.partitions, ask });
    this.peerListener = new PeerListener({ env, mine: this.#mine, heartbeatMs, attribute });
    this.peerListener.serve(["delta", "bulk"], new InboundPeers(this, this.#answers()));
    this.formerHolders = new FormerHolders(this, options.catchUp);
    this.#follow();
    options.owners.onChange(() => this.#follow());
  }

  /** What this node does towards each other owner. */
  get outgoing(): readonly OutboundPeer[] {
    return this.#outgoing;
  }

  /** A node that stays an owner keeps its link. A node that is no owner any more is pushed and asked nothing. */
  #follow(): void {
    const { others } = this.#o.owners;
    const stays = new Map(this.#outgoing.map((peer) => [peer.node, peer]));
    this.#outgoing = others.map(({ id, region }) => stays.get(id) ?? new OutboundPeer(this, id, region));
    for (const peer of stays.values()) if (!this.#outgoing.includes(peer)) this.#drop(peer);
    if (this.#isStarted) for (const peer of this.#outgoing) if (!stays.has(peer.node)) peer.start();
  }

  #drop(peer: OutboundPeer): void {
    peer.stop();
    this.#o.catchUp.forget(peer.node);
    this.#o.owners.keys.forget(peer.node);
    this.#o.owners.homes.told(peer.node);
    this.forgetAcknowledged(peer.node);
    this.#o.onLink(peer.node, "down", "it is no owner any more");
  }

  /** The order in which to ask peers: gray ones last, and among equals the nearest first. */
  nearestFirst(): OutboundPeer[] {
    const order = this.outgoing.map((peer) => ({
      peer,
      isGray: peer.grayReasons().length > 0,
      rttMs: peer.rttMs ?? Number.MAX_VALUE,
    }));
    return order.sort((a, b) => Number(a.isGray) - Number(b.isGray) || a.rttMs - b.rttMs).map(({ peer }) => peer);
  }

  start(): void {
    this.#isStarted = true;
    for (const peer of this.outgoing) peer.start();
  }

  stop(): void {
    this.#isStarted = false;
    for (const peer of this.outgoing) peer.stop();
    this.formerHolders.stop();
    this.watermarks.stop();
    this.peerListener.stop();
  }

  /** To be called when gossip hears of a node: there is no need to wait for the next attempt to dial it. */
  seen(node: NodeId): void {
    this.outgoing.find((peer) => peer.node === node)?.dialNow();
  }

  /** To be called after a commit: sends this node's new entries. */
  pump(): void {
    for (const peer of this.outgoing) peer.deltaPush.pump();
    this.tail.forget(Math.min(...this.outgoing.map((peer) => peer.deltaPush.pushedPos)));
  }

  /** Do all peers that can be reached have everything up to these vectors, and are they at least half of the others? Then this node may
   *  leave. What other nodes wrote counts as well: its author may be gone, and this copy the only one. */
  isHandedOver(upTo: readonly VersionVector[]): boolean {
    const up = this.outgoing.filter(({ isUp }) => isUp);
    return up.length * 2 >= this.outgoing.length && up.every(({ node }) => this.#hasAll(node, upTo));
  }

  #hasAll(node: NodeId, vectors: readonly VersionVector[]): boolean {
    return this.partitions.every(({ id, acks }) => acks.get(node)?.reaches(vectors[id] as VersionVector) ?? false);
  }

  notEverywhere(seen: readonly PartitionSeen[]): PartitionSeen[] {
    const ids = this.#o.owners.others.map(({ id }) => id);
    const left: PartitionSeen[] = [];
    for (const { partition, vector } of seen) {
      const held = this.partitions[partition];
      // Nothing is known here about the partitions of other replicas.
      const acks = held ? [held.state.vector, ...ids.map((id) => held.acks.get(id))] : [undefined];
      const isLacked = ([actor, seq]: [ActorId, number]): boolean =>
        acks.some((known) => (known?.seq(actor) ?? 0) < seq);
      let entries = vector.entries().filter(isLacked);
      if (held && entries.some(([actor]) => isPlaceholder(actor)))
        entries = expanded(vector, held.state.vector).entries().filter(isLacked);
      if (entries.length > 0) left.push({ partition, vector: new VersionVector(entries) });
    }
    return left;
  }

  /** What was written up to now, here or elsewhere, as one vector for each partition. */
  written(): VersionVector[] {
    return this.partitions.map(({ state }) => {
      const all = state.vector.copy();
      for (const vector of state.ahead?.values() ?? []) all.join(vector);
      return all;
    });
  }

  #answers(): PeerHandlers {
    const { repair, copies, startRepair, onHint, owners } = this.#o;
    const sender = new WatermarkSender(this.partitions, owners);
    return {
      sync: (message) => this.#answerSync(message),
      rows: repair.answerRows,
      copyOpen: (asked) => copies.open(asked),
      copyRead: (asked) => copies.read(asked),
      copyClose: (id) => copies.close(id),
      repair: startRepair,
      hint: onHint,
      watermarks: () => sender.open(),
    };
  }

  // ---- PeerHost

  get isCaughtUp(): boolean {
    return this.#quorumFence.isCaughtUp;
  }

  partition(id: number): Partition {
    return present(this.partitions[id], "a partition of the layout");
  }

  maySendTo(node: string): boolean {
    return this.#o.owners.maySendTo(node);
  }

  hello(traffic: "delta" | "bulk"): Hello {
    const { shard } = this.#o;
    const hello = { ...this.#mine, traffic, ...this.peerListener.agreed() };
    return shard === undefined ? hello : { ...hello, traffic: `shard-${traffic}`, shard };
  }

  addressOf(node: NodeId): Address | null {
    return this.#o.addressOf(node);
  }

  directLossOf(node: NodeId): number | null {
    return this.#o.directLossOf(node);
  }

  linkChanged(node: NodeId, state: PeerSync["link"], reason: string | undefined): void {
    this.#o.onLink(node, state, reason);
  }

  keysTold({ node, keys, hasHomes }: Parameters<PeerHost["keysTold"]>[0]): void {
    this.#o.owners.keys.told(node, keys);
    this.#o.owners.homes.told(node, hasHomes);
  }

  clockHeard(node: NodeId, exchange: ClockExchange): void {
    this.#o.onClock(node, exchange);
  }

  forgetAcknowledged(node: NodeId): void {
    for (const { acks, levelled } of this.partitions) {
      acks.delete(node);
      levelled.delete(node);
    }
  }

  showed(node: NodeId, partition: number, vector: VersionVector, askedMs: number): void {
    this.acknowledge(node, partition, vector);
    const { shown, levelled, state } = this.partition(partition);
    shown.set(node, { vector, askedMs });
    // Also while one of them goes on writing: they are never even then.
    if (state.vector.reaches(vector)) levelled.set(node, vector);
  }

  acknowledge(node: NodeId, partition: number, vector: VersionVector): void {
    const p = this.partition(partition);
    const known = p.acks.get(node) ?? new VersionVector();
    known.join(vector);
    p.acks.set(node, known);
    this.#o.onAcknowledged(partition);
    // A peer that knows more of my actor than I do saw what my memory or disk lost (docs/internals/design.md, Actors, dots and vectors).
    const actor = this.#o.pipeline.currentActor;
    if (actor && vector.seq(actor) > p.state.vector.seq(actor)) {
      this.env.log.error("actor.known-better-elsewhere", { peer: node, partition, actor });
      this.#o.pipeline.renewActor();
    }
  }

  unacknowledged(node: NodeId): number {
    let entries = 0;
    for (const { state, acks } of this.partitions)
      for (const { actor, from, to } of state.vector.missingFrom(acks.get(node) ?? new VersionVector()))
        if (nodeOfActor(actor) === this.node) entries += to - from;
    return entries;
  }

  async takeEntries(bodies: readonly Uint8Array[]): Promise<Received> {
    const gaps: Received["gaps"][number][] = [];
    const { pipeline, owners } = this.#o;
    owners.keys.mustBeHere();
    for (const entries of decodeInParts(bodies)) {
      for (const entry of entries) checkGroup(entry, pipeline.place(entry).partition, this.partitions.length);
      gaps.push(...(await pipeline.receive(entries)).gaps);
    }
    return { gaps };
  }

  isOwner(): boolean {
    const { owners } = this.#o;
    return owners.find(owners.self) !== undefined;
  }

  inTurn(partition: number, pull: () => Promise<void>): Promise<void> {
    if (this.#o.shard === undefined || this.isOwner()) return pull();
    const turns = this.#pulls.get(partition) ?? new Mutex();
    this.#pulls.set(partition, turns);
    return turns.run(pull);
  }

  get isLeft(): boolean {
    return this.#o.owners.isLeft;
  }

  isOwn(record: LogRecord): boolean {
    return nodeOfActor(record.actor) === this.node;
  }

  needsCopy(node: NodeId, partition: number, floor: VersionVector): void {
    this.#o.catchUp.offer(node, partition, floor);
  }

  async compareLeaves(peer: BulkSource, partition: number, leaves: readonly number[]): Promise<void> {
    await this.#o.repair.compareLeaves(peer, partition, leaves);
  }

  // ---- anti-entropy

  syncHost(): SyncHost {
    return {
      partitions: this.partitions.length,
      summary: () => this.#summary(),
      hashes: () => this.#hashes(),
      compare: (partition, vector, floor) => {
        const mine = this.partition(partition).state.vector;
        const theirs = VersionVector.decode(vector);
        if (mine.reaches(theirs)) return "even";
        return mine.reaches(VersionVector.decode(floor)) ? "behind" : "below-floor";
      },
      tree: (partition) => this.#tree(partition),
    };
  }

  #tree(partition: number): LeafSums {
    const { sums } = this.partition(partition);
    return { leaves: sums.recordCounts.length, sumOf: (leaf) => sums.digestOf(leaf) };
  }

  #hashes(): Uint8Array {
    return concatBytes(
      this.partitions.flatMap((p) => [
        this.#vectorHash(p).subarray(0, HASH_BYTES),
        p.sums.total().subarray(0, HASH_BYTES),
      ]),
    );
  }

  /** Each round asks for all of these hashes, and most vectors are the same as in the round before. */
  #vectorHash({ id, state: { vector } }: Partition): Uint8Array {
    const held = this.#vectorHashes.get(id);
    if (held?.vector.equals(vector)) return held.hash;
    const hash = this.env.sha256(vector.encode());
    this.#vectorHashes.set(id, { vector: vector.copy(), hash });
    return hash;
  }

  #summary(): { vectors: Uint8Array; sums: Uint8Array } {
    const vectors = concatBytes(this.partitions.map((p) => this.#vectorHash(p)));
    return { vectors: this.env.sha256(vectors).slice(0, 16), sums: digestOfAll(this.partitions) };
  }

  #answerSync(message: SyncMessage): SyncMessage {
    const host = {
      ...this.syncHost(),
      vectorOf: (partition: number) => {
        const { vector, floor } = this.partition(partition).state;
        return { vector: vector.encode(), floor: floor.encode() };
      },
    };
    const answer = answerSync(host, message, (partition, level, index) =>
      childSums(this.#tree(partition), level, index),
    );
    if (!answer) throw new InputError("bad-sync", "this message asks nothing");
    return answer;
  }
}

/** The sum over all partitions: equal on all owners when they have converged. */
export function digestOfAll(partitions: readonly Partition[]): Uint8Array {
  const sum = new Uint32Array(4);
  for (const { sums } of partitions) addDigest(sum, 0, sums.total());
  return readSum(sum, 0);
}
