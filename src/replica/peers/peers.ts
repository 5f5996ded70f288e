import { type Layout, VersionVector } from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Address, Env, Stream, Timer } from "../../runtime/env/env.ts";
import { READS_PACKED } from "../../runtime/transport/compression.ts";
import type { Dialer } from "../../runtime/transport/dialer.ts";
import type { Hello } from "../../runtime/transport/frames.ts";
import { makeHello } from "../../runtime/transport/handshake.ts";
import type { ClockExchange } from "../../runtime/transport/link.ts";
import { PeerListener } from "../../runtime/transport/listener.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { Store } from "../../storage/store.ts";
import { AWAIT_MS } from "../relay/ack-requests.ts";
import { Relay } from "../relay/relay.ts";
import { Sources } from "../relay/sources.ts";
import { isFullMesh, isRelayed } from "../relay/topology.ts";
import type { MerkleRepair } from "../repair/merkle-repair.ts";
import type { LogTail } from "../rows/log-tail.ts";
import type { Partition } from "../rows/partitions.ts";
import type { RunTable } from "../rows/run-table.ts";
import type { CatchUp } from "../snapshot/catch-up.ts";
import type { SnapshotServer } from "../snapshot/server.ts";
import { Comparison } from "../sync/comparison.ts";
import type { DeltaPush } from "../sync/delta-push.ts";
import { checkGroup, decodeInParts } from "../sync/entries.ts";
import { Gaps } from "../sync/gaps.ts";
import type { BulkSource, PeerHost } from "../sync/host.ts";
import { InboundPeers } from "../sync/inbound-peers.ts";
import { REPAIR, ROWS, SNAPSHOT_CLOSE, SNAPSHOT_OPEN, SNAPSHOT_READ } from "../sync/messages.ts";
import { OutboundPeer } from "../sync/outbound-peer.ts";
import { RoundSchedule } from "../sync/round-schedule.ts";
import { READS_SHORT_VECTORS, type VectorExchange } from "../sync/vector-exchange.ts";
import type { WanCompression } from "../sync/wan-compression.ts";
import type { PartitionSeen, PeerHint } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { PeerSync } from "../types/status.ts";
import type { Traces } from "../types/traces.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import { WatermarkCodec } from "../watermarks/codec.ts";
import { StableVectors } from "../watermarks/stable-vectors.ts";
import { Watermarks } from "../watermarks/watermarks.ts";
import type { Received } from "../write/jobs.ts";
import type { Pipeline, Published } from "../write/pipeline.ts";
import { FormerHolders } from "./former-holders.ts";
import { notEverywhere } from "./lag.ts";
import { QuorumFence } from "./quorum-fence.ts";

// The connection manager of replication: one outbound peer for each other owner, and the server for their requests.

/** How often in a heartbeat the sources are chosen and stability advances, at most. */
const REVIEWS = 4;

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
  readonly dialer: Dialer;
  readonly pipeline: Pipeline;
  readonly repair: MerkleRepair;
  readonly catchUp: CatchUp;
  readonly snapshots: SnapshotServer;
  readonly waiting: VectorWaiters;
  readonly vectors: VectorExchange;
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

/** All peers of this node, outbound and inbound. Gives both kinds what they need from the replica. */
export class Peers implements PeerHost {
  readonly #options: PeersOptions;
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
  readonly runs: RunTable;
  readonly vectors: VectorExchange;
  readonly comparison: Comparison;
  readonly watermarks: Watermarks;
  readonly rounds: RoundSchedule;
  readonly #stableVectors: StableVectors;
  readonly #sources: Sources;
  readonly #relay: Relay;
  readonly #gaps = new Gaps();
  #review: Timer | null = null;
  #reviewedMs = Number.NEGATIVE_INFINITY;
  readonly #baseHello: Omit<Hello, "traffic">;
  #outgoing: readonly OutboundPeer[] = [];
  readonly #quorumFence: QuorumFence;
  #isStarted = false;
  readonly #pulls = new Map<number, Mutex>();

  constructor(options: PeersOptions) {
    this.#options = options;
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
    const features = [...(env.packing ? [READS_PACKED] : []), READS_SHORT_VECTORS];
    this.#baseHello = { ...makeHello({ cluster, node, layout }, env.sha256), features };
    this.wanCompression = options.wanCompression;
    const { owners, partitions, pipeline } = options;
    const { runs } = options.vectors;
    this.vectors = options.vectors;
    this.runs = runs;
    this.comparison = new Comparison(partitions, env.sha256);
    this.#relay = new Relay(this, owners);
    const watermarks = new Watermarks({
      env,
      owners,
      partitions,
      runs,
      actor: () => pipeline.actor,
      ask: (id) => this.#peer(id)?.askWatermark(),
      onNewer: (id) => this.#relay.watermarkReceived(id),
    });
    this.watermarks = watermarks;
    pipeline.runs.isPastAgreed = () => watermarks.ofAllOwners() !== null;
    const shared = {
      clock: env.clock,
      owners,
      watermarks,
      peers: () => this.#outgoing,
      logPos: () => this.tail.lastPos,
    };
    this.#stableVectors = new StableVectors({ ...shared, partitions });
    this.#sources = new Sources({ ...shared, heartbeatMs, runs, canRelay: () => this.#quorumFence.isCaughtUp });
    this.rounds = new RoundSchedule({ ...shared, syncIntervalMs: this.syncIntervalMs, region: node.region });
    this.peerListener = new PeerListener({
      env,
      mine: this.#baseHello,
      heartbeatMs,
      attribute,
      dialer: options.dialer,
    });
    this.peerListener.serve(["delta", "bulk"], this.#inbound());
    this.formerHolders = new FormerHolders(this, options.catchUp);
    this.#follow();
    options.owners.onChange(() => this.#follow());
  }

  /** The outbound connection to each other owner. */
  get outgoing(): readonly OutboundPeer[] {
    return this.#outgoing;
  }

  /** A node that stays an owner keeps its link. A node that is no longer an owner gets no more pushes or requests. */
  #follow(): void {
    const { others } = this.#options.owners;
    const existing = new Map(this.#outgoing.map((peer) => [peer.node, peer]));
    this.#outgoing = others.map(({ id, region }) => existing.get(id) ?? new OutboundPeer(this, id, region));
    for (const peer of existing.values()) if (!this.#outgoing.includes(peer)) this.#drop(peer);
    if (this.#isStarted) for (const peer of this.#outgoing) if (!existing.has(peer.node)) peer.start();
    this.sourcesChanged();
  }

  #peer(node: NodeId): OutboundPeer | undefined {
    return this.#outgoing.find((peer) => peer.node === node);
  }

  #drop(peer: OutboundPeer): void {
    peer.stop();
    this.#options.catchUp.forget(peer.node);
    this.vectors.forget(peer.node);
    this.#options.owners.keys.forget(peer.node);
    this.#options.owners.homes.recordReport(peer.node);
    this.forgetAcknowledged(peer.node);
    this.#options.onLink(peer.node, "down", "it is no owner any more");
  }

  /** The order in which to call peers: those with gray failures last, and otherwise the nearest first. */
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
    this.#review?.cancel();
    this.formerHolders.stop();
    this.watermarks.stop();
    this.peerListener.stop();
  }

  /** To be called when gossip reports a node as alive, to dial it without waiting for the backoff. */
  seen(node: NodeId): void {
    this.#peer(node)?.dialNow();
  }

  /** To be called after a commit: sends its entries to the peers that receive them from this node. */
  committed({ vectors, log }: Pick<Published, "vectors" | "log">): void {
    const writers = this.runs.rise(vectors);
    this.watermarks.committed(writers);
    const beforePos = (log[0]?.pos ?? this.tail.lastPos + 1) - 1;
    let pushedPos = Number.POSITIVE_INFINITY;
    const push = (stream: DeltaPush): void => {
      stream.committed(beforePos, writers);
      pushedPos = Math.min(pushedPos, stream.pushedPos);
    };
    for (const { deltaPush } of this.#outgoing) push(deltaPush);
    for (const { stream } of this.#relay.streaming) push(stream);
    this.tail.forget(pushedPos);
  }

  /** To be called when somebody waits for what was written up to now. */
  hurry(): void {
    for (const { deltaPush } of this.#outgoing) deltaPush.expedite();
    for (const { stream } of this.#relay.streaming) stream.expedite();
  }

  /** Do all peers that can be reached have everything up to these vectors, and are they at least half of the others?
   *  Then this node may leave. What other nodes wrote counts as well: its author may be gone, and this replica the only
   *  one that has it. */
  isHandedOver(upTo: readonly VersionVector[]): boolean {
    this.rounds.wantAll();
    const up = this.outgoing.filter(({ isUp }) => isUp);
    return up.length * 2 >= this.outgoing.length && up.every(({ node }) => this.#hasAll(node, upTo));
  }

  #hasAll(node: NodeId, vectors: readonly VersionVector[]): boolean {
    return this.partitions.every(({ id, acks }) => acks.get(node)?.reaches(vectors[id] as VersionVector) ?? false);
  }

  notEverywhere(seen: readonly PartitionSeen[]): PartitionSeen[] {
    return notEverywhere(seen, this.partitions, this.#options.owners.others);
  }

  /** What was written up to now, here or elsewhere, as one vector for each partition. */
  written(): VersionVector[] {
    return this.partitions.map(({ state }) => {
      const all = state.vector.copy();
      for (const vector of state.ahead?.values() ?? []) all.join(vector);
      return all;
    });
  }

  #inbound(): InboundPeers {
    const { repair, snapshots, startRepair, onHint, owners, waiting } = this.#options;
    const inbound = new InboundPeers(this, {
      sync: (message) => this.comparison.answer(message),
      hint: onHint,
      watermarks: ({ node }) => this.#watermarksFor(node as NodeId),
      linked: (link, caller) => this.#relay.linked(link, caller),
      awaitEntries: async (seen) => {
        const missing = await waiting.wait(seen, AWAIT_MS);
        owners.mustTakeEntries();
        return missing;
      },
    });
    inbound.rpc.handle(ROWS, repair.answerRows);
    inbound.rpc.handle(SNAPSHOT_OPEN, (request) => snapshots.open(request));
    inbound.rpc.handle(SNAPSHOT_READ, (request) => snapshots.read(request));
    inbound.rpc.handle(SNAPSHOT_CLOSE, ({ id }) => snapshots.close(id).then(() => null));
    inbound.rpc.handle(REPAIR, () => {
      startRepair();
      return null;
    });
    return inbound;
  }

  /** Returns the function that makes each next watermark of a new link. */
  #watermarksFor(caller: NodeId): () => Uint8Array {
    const codec = new WatermarkCodec(this.node, this.partitions.length);
    return () => codec.encode(this.watermarks.own(), this.isRelayed(caller) ? this.runs.dotsOf(caller) : 0);
  }

  // ---- PeerHost

  countsIn(partitions: readonly number[]): boolean {
    return this.#quorumFence.countsIn(partitions);
  }

  get sharedGaps(): Gaps | null {
    return isFullMesh(this.#options.owners) ? null : this.#gaps;
  }

  isRelayed(node: NodeId): boolean {
    return isRelayed(this.#options.owners, this.node, node);
  }

  isPushingTo(node: NodeId): boolean {
    return this.#peer(node)?.deltaPush.isOpen ?? false;
  }

  isOnlyAt(peer: NodeId, writer: NodeId): boolean {
    return this.#sources.isSteady(peer) && this.#sources.isUnheard(writer);
  }

  get upstream(): NodeId | null {
    return this.#sources.upstream?.node ?? null;
  }

  viaOf(writer: NodeId): NodeId | null {
    return this.#sources.viaOf(writer);
  }

  sourcesChanged(): void {
    if (this.#review || !this.#isStarted) return;
    const { clock, timers } = this.env;
    this.#review = timers.after(
      Math.max(0, this.#reviewedMs + this.heartbeatMs / REVIEWS - clock.monotonicMs()),
      () => {
        this.#review = null;
        this.#reviewedMs = clock.monotonicMs();
        this.#stableVectors.advance();
        this.#sources.choose();
        this.#relay.offer(this.#sources.offers);
        for (const peer of this.#outgoing) peer.followOwners();
      },
    );
  }

  partition(id: number): Partition {
    return present(this.partitions[id], "a partition of the layout");
  }

  maySendTo(node: string): boolean {
    return this.#options.owners.maySendTo(node);
  }

  hello(traffic: "delta" | "bulk"): Hello {
    const { shard } = this.#options;
    const hello = { ...this.#baseHello, traffic, ...this.peerListener.agreed() };
    return shard === undefined ? hello : { ...hello, traffic: `shard-${traffic}`, shard };
  }

  addressOf(node: NodeId): Address | null {
    return this.#options.addressOf(node);
  }

  directLossOf(node: NodeId): number | null {
    return this.#options.directLossOf(node);
  }

  linkChanged(node: NodeId, state: PeerSync["link"], reason: string | undefined): void {
    this.#options.onLink(node, state, reason);
    this.sourcesChanged();
  }

  onKeysReported({ node, keys, hasHomes }: Parameters<PeerHost["onKeysReported"]>[0]): void {
    this.#options.owners.keys.recordReport(node, keys);
    this.#options.owners.homes.recordReport(node, hasHomes);
  }

  onClockExchange(node: NodeId, exchange: ClockExchange): void {
    this.#options.onClock(node, exchange);
  }

  forgetAcknowledged(node: NodeId): void {
    this.#stableVectors.forget(node);
    for (const { acks, caughtUpWith, leading } of this.partitions) {
      acks.delete(node);
      leading.delete(node);
      caughtUpWith.delete(node);
    }
  }

  showed(node: NodeId, partition: number, vector: VersionVector, askedMs: number): void {
    this.acknowledge(node, partition, vector);
    const { shown, caughtUpWith, state } = this.partition(partition);
    shown.set(node, { vector, askedMs });
    // This also works under continuous writes, when the two vectors are never equal.
    if (state.vector.reaches(vector)) caughtUpWith.set(node, vector);
  }

  acknowledge(node: NodeId, partition: number, vector: VersionVector): void {
    const p = this.partition(partition);
    const known = p.acks.get(node) ?? new VersionVector();
    known.join(vector);
    p.acks.set(node, known);
    if (!p.state.vector.reaches(vector)) p.leading.add(node);
    this.#options.onAcknowledged(partition);
    // A peer with more entries of this actor saw what this node's memory or disk lost (docs/internals/data.md, Actors,
    // dots and vectors).
    const actor = this.#options.pipeline.currentActor;
    if (actor && vector.seq(actor) > p.state.vector.seq(actor)) {
      this.env.log.error("actor.known-better-elsewhere", { peer: node, partition, actor });
      this.#options.pipeline.renewActor();
    }
  }

  async takeEntries(bodies: readonly Uint8Array[]): Promise<Received> {
    const gaps: Received["gaps"][number][] = [];
    const { pipeline, owners } = this.#options;
    owners.keys.mustBeHere();
    for (const entries of decodeInParts(bodies, this.env.account)) {
      for (const entry of entries) checkGroup(entry, pipeline.place(entry).partition, this.partitions.length);
      gaps.push(...(await pipeline.receive(entries)).gaps);
    }
    return { gaps };
  }

  isOwner(node: NodeId): boolean {
    return this.#options.owners.regions.has(node);
  }

  get isPushedTo(): boolean {
    return this.isOwner(this.node) || this.#options.owners.isFollower;
  }

  inTurn(partition: number, pull: () => Promise<void>): Promise<void> {
    if (this.#options.shard === undefined || this.isOwner(this.node)) return pull();
    const mutex = this.#pulls.get(partition) ?? new Mutex();
    this.#pulls.set(partition, mutex);
    return mutex.run(pull);
  }

  get isLeft(): boolean {
    return this.#options.owners.isLeft;
  }

  needsSnapshot(node: NodeId, partition: number, floor: VersionVector): void {
    this.#options.catchUp.offer(node, partition, floor);
  }

  async compareLeaves(peer: BulkSource, partition: number, leaves: readonly number[]): Promise<void> {
    await this.#options.repair.compareLeaves(peer, partition, leaves);
  }
}
