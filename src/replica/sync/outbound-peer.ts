import type { VersionVector } from "../../../crdt/index.ts";
import type { SyncEffect, SyncMessage, SyncRequest } from "../../../gossip/antientropy/session.ts";
import { SyncSession } from "../../../gossip/antientropy/session.ts";
import { InputError, present } from "../../kernel/assert.ts";
import type { NodeId, Region } from "../../kernel/ids.ts";
import type { Address, Env, Timer } from "../../runtime/env/env.ts";
import { formatAddress } from "../../runtime/env/env.ts";
import { FRAME, MAX_FRAME_BYTES } from "../../runtime/transport/frames.ts";
import { instantOf } from "../../runtime/transport/instant.ts";
import { type ClockExchange, type Link, LinkError } from "../../runtime/transport/link.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import { AckRequests } from "../relay/ack-requests.ts";
import type { Subscription } from "../relay/messages.ts";
import { SourceLink } from "../relay/source-link.ts";
import type { PeerHint } from "../types/records.ts";
import type { GrayReason, PeerSync } from "../types/status.ts";
import { Unavailable } from "../types/unavailable.ts";
import { AntiEntropy } from "./anti-entropy.ts";
import { BulkLink } from "./bulk-link.ts";
import { DeltaPush } from "./delta-push.ts";
import type { BulkSource, PeerHost } from "./host.ts";
import { SYNC } from "./messages.ts";
import { PeerVectors } from "./peer-vectors.ts";
import { PhiAccrual } from "./phi-accrual.ts";
import { VectorProbe } from "./vector-probe.ts";

// The client side of the replication protocol, for one peer.

const FIRST_RETRY_MS = 200;
/** Longer: a link recovers later after a network partition heals; shorter: a dead peer costs more connection
 *  attempts. */
const MAX_RETRY_MS = 1_500;
const REFUSED_RETRY_MS = 5_000;
const REQUEST_TIMEOUT_MS = 15_000;
/** If more bytes than this are queued on a link, hints are dropped: they must not delay entries. */
const HINTS_QUEUED_MAX = 2 ** 20;
/** A larger hint is dropped. An editor chooses its size, and a peer closes the link after a frame that is too large. */
const PRESENCE_BYTES_MAX = MAX_FRAME_BYTES - 2 ** 12;

const FETCHING: ReadonlySet<SyncEffect["kind"]> = new Set(["level", "catch-up", "compare-leaves"]);

/** This node's outbound side for one peer: it keeps dialing the peer, pushes its own entries, and in each anti-entropy
 *  round pulls what it is missing. The peer sends its own requests over links that it opens. */
export class OutboundPeer implements BulkSource {
  readonly node: NodeId;
  readonly region: Region;
  readonly #host: PeerHost;
  readonly #env: Env;
  readonly deltaPush: DeltaPush;
  readonly antiEntropy: AntiEntropy;
  readonly vectorProbe: VectorProbe;
  readonly ackRequests: AckRequests;
  readonly #peerVectors: PeerVectors;
  readonly #phiAccrual: PhiAccrual;
  #delta: Link | null = null;
  /** Belongs to the delta link. */
  #source: SourceLink | null = null;
  readonly #bulk: BulkLink;
  /** The features that the peer announced in the handshake. */
  features: readonly string[] = [];
  #state: PeerSync["link"] = "connecting";
  #reason: string | undefined;
  #sinceMs: number;
  #retryMs = FIRST_RETRY_MS;
  #timer: Timer | null = null;
  #syncTimer: Timer | null = null;
  #round: Promise<void> | null = null;
  #stopped = false;
  failedDials = 0;
  /** What the peer had when its link first came up. This node is ready for reads when it has that, too
   *  (`/health/ready`). */
  shownAtStart: VersionVector[] | null = null;
  /** When the last completed round began (monotonic ms). The vectors that the peer reported in that round are no
   *  older. */
  shownSinceMs: number | null = null;
  roundBeganMs: number | null = null;
  wasEven = false;
  #lastSync: { atMs: number; differences: number; sumDifferences: number } | null = null;
  #sentBytes = 0;
  #receivedBytes = 0;

  constructor(host: PeerHost, node: NodeId, region: Region) {
    this.#host = host;
    this.#env = host.env;
    this.node = node;
    this.region = region;
    this.deltaPush = new DeltaPush(host, this);
    this.antiEntropy = new AntiEntropy(host, node, () => this.#delta);
    this.#peerVectors = new PeerVectors(host, node);
    this.vectorProbe = new VectorProbe(host.env, (partitions, timeoutMs) =>
      this.#peerVectors.some(this, partitions, false, timeoutMs),
    );
    this.ackRequests = new AckRequests(host.env, this, (partition) => host.partitions[partition]?.acks.get(node));
    this.#phiAccrual = new PhiAccrual(host.heartbeatMs);
    this.#bulk = new BulkLink(host.env, () => this.#openBulk());
    this.#sinceMs = host.env.clock.wallMs();
  }

  start(): void {
    void this.#dial();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#syncTimer?.cancel();
    this.#bulk.close("this node is stopping");
    this.#delta?.close("this node is stopping");
  }

  get isUp(): boolean {
    return this.#delta !== null;
  }

  // ---- the links

  /** To be called when the peer has just shown a sign of life. Skips the rest of the reconnect delay. */
  dialNow(): void {
    if (!this.#timer || this.#delta || this.#stopped) return;
    this.#timer.cancel();
    this.#timer = null;
    this.#retryMs = FIRST_RETRY_MS;
    void this.#dial();
  }

  async #dial(): Promise<void> {
    const address = this.#host.addressOf(this.node);
    this.#setState("connecting", address ? undefined : "its peer address is not known yet");
    try {
      if (!address) throw new LinkError("its peer address is not known yet");
      const source = new SourceLink(this.#host, this.node);
      const { link, vectors } = await this.#open(address, source);
      if (this.#stopped) link.close("this node is stopping");
      else if (link.isClosed) throw new LinkError("the connection closed at once");
      else this.#onLinkUp(link, source, vectors);
    } catch (error) {
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      this.failedDials += 1;
      this.#onLinkDown(error.message, error instanceof InputError ? "refused" : "down");
    }
  }

  /** Connects and performs the handshake. Rejects with LinkError if the peer is unreachable, and with InputError if
   *  either side refuses.
   *  @param source null for a bulk link, which needs no vectors */
  async #open(address: Address, source: SourceLink | null): Promise<{ link: Link; vectors: VersionVector[] }> {
    const traffic = source ? "delta" : "bulk";
    const { link, welcome } = await this.#host.peerListener.dialer.dial({
      env: this.#env,
      address,
      node: this.node,
      hello: this.#host.hello(traffic),
      heartbeatMs: this.#host.heartbeatMs,
      handlers: {
        onClock: (exchange) => {
          this.#host.onClockExchange(this.node, exchange);
          // On a bulk link, heartbeat responses wait behind megabytes of rows.
          if (traffic === "delta") this.#onHeartbeat(exchange);
        },
        ...(source && {
          onWatermark: (watermark, asked) => source.takeWatermark(watermark, asked),
          onNote: (body, { answeredPing }) => source.takeNote(body, answeredPing),
          onRequest: (op, body) => source.answer(op, body),
        }),
        onStall: (lateMs) => {
          if (traffic === "delta") this.#phiAccrual.recordPause(lateMs, this.#env.clock.monotonicMs());
        },
        onClose: (reason, closed) => {
          this.#sentBytes += closed.sentBytes;
          this.#receivedBytes += closed.receivedBytes;
          if (this.#delta === closed) this.#onLinkDown(reason, "down");
          this.#bulk.onClose(closed, reason);
        },
      },
    });
    this.#host.onKeysReported(welcome);
    this.features = welcome.features ?? [];
    try {
      return { link, vectors: source ? await this.#peerVectors.inWelcome(link, welcome) : [] };
    } catch (error) {
      link.close("its vectors can't be read");
      throw error;
    }
  }

  #onLinkUp(link: Link, source: SourceLink, vectors: VersionVector[]): void {
    if (vectors.length !== this.#host.partitions.length) {
      link.close("it has another number of partitions");
      return;
    }
    this.#delta = link;
    this.#source = source;
    this.wasEven = false;
    this.#retryMs = FIRST_RETRY_MS;
    this.#phiAccrual.opened(this.#env.clock.monotonicMs());
    this.shownAtStart ??= vectors.map((vector) => vector.copy());
    // The peer may have less than before: its disk may have been wiped or rolled back while it was down.
    this.#host.forgetAcknowledged(this.node);
    for (const [partition, vector] of vectors.entries()) this.#host.acknowledge(this.node, partition, vector);
    // Listeners of this state change may ask what this node is missing.
    this.#setState("up");
    this.#openPush(link, vectors);
    this.#scheduleSync(this.#env.rng.below(1_000));
  }

  #onLinkDown(reason: string, state: "down" | "refused"): void {
    this.#delta = null;
    this.#source = null;
    this.#bulk.close(reason);
    this.deltaPush.close();
    this.#syncTimer?.cancel();
    if (this.#stopped) return;
    this.#setState(state, reason);
    this.#retryMs = state === "refused" ? REFUSED_RETRY_MS : Math.min(MAX_RETRY_MS, this.#retryMs * 1.6);
    const jitterMs = this.#env.rng.below(Math.ceil(this.#retryMs / 2));
    this.#timer?.cancel();
    this.#timer = this.#env.timers.after(this.#retryMs + jitterMs, () => {
      this.#timer = null;
      void this.#dial();
    });
  }

  #setState(state: PeerSync["link"], reason?: string): void {
    const changed = state !== this.#state || reason !== this.#reason;
    if ((state === "up") !== (this.#state === "up")) this.#sinceMs = this.#env.clock.wallMs();
    this.#state = state;
    this.#reason = reason;
    if (changed && state !== "connecting") this.#host.linkChanged(this.node, state, reason);
  }

  /** Sends a small request. Rejects with LinkError. */
  request(op: string, body: unknown, timeoutMs: number): Promise<unknown> {
    return this.#delta?.request(op, body, timeoutMs) ?? Promise.reject(new LinkError(`no link to ${this.node}`));
  }

  askWatermark(): void {
    this.#delta?.requestWatermark();
  }

  bulk(): Promise<Link> {
    return this.#bulk.get();
  }

  async #openBulk(): Promise<Link> {
    const address = this.#host.addressOf(this.node);
    if (!address || !this.#delta) throw new LinkError(`no link to ${this.node}`);
    return (await this.#open(address, null)).link;
  }

  /** Sends a hint if there is a link that isn't busy. Otherwise the hint is lost. */
  hint(hint: PeerHint): void {
    if (hint.presence && hint.presence.length > PRESENCE_BYTES_MAX) return;
    if (this.#delta && this.#delta.queuedBytes < HINTS_QUEUED_MAX) this.#delta.send(FRAME.hint, hint);
  }

  // ---- pushing and relaying

  #openPush(link: Link, vectors: readonly VersionVector[]): void {
    if (this.#host.isRelayed(this.node)) this.#closePush();
    else this.deltaPush.open(link, vectors, [this.#host.node]);
  }

  #closePush(): void {
    this.deltaPush.close();
    this.deltaPush.stalled = false;
  }

  /** Starts or stops pushing after the cluster has shrunk or grown. */
  followOwners(): void {
    if (this.#host.isRelayed(this.node)) this.#closePush();
    else if (this.#delta && !this.deltaPush.isOpen && !this.deltaPush.stalled) {
      this.deltaPush.stalled = true;
      void this.sync(false);
    }
  }

  subscribe(subscription: Subscription): void {
    if (this.#delta) this.#source?.subscribe(this.#delta, subscription);
  }

  get offered(): SourceLink["offered"] {
    return this.#source?.offered ?? null;
  }

  get receivedDots(): number | null {
    return this.#source?.receivedDots ?? null;
  }

  get streamedFrames(): number {
    return this.#source?.streamedFrames ?? 0;
  }

  get silentMs(): number {
    return this.#delta?.silentMs ?? Number.POSITIVE_INFINITY;
  }

  // ---- anti-entropy

  #scheduleSync(delayMs: number): void {
    this.#syncTimer?.cancel();
    this.#syncTimer = this.#env.timers.after(delayMs, () => {
      const { syncIntervalMs } = this.#host;
      const next = (): void => {
        if (this.#delta && !this.#stopped)
          this.#scheduleSync(syncIntervalMs + this.#env.rng.below(syncIntervalMs / 4 + 1));
      };
      if (this.deltaPush.stalled || this.#host.rounds.isDue(this)) void this.sync(false).then(next);
      else next();
    });
  }

  /** Runs one round. Never rejects: a broken link ends the round.
   *  @param eager also pull entries that a push may be delivering */
  async sync(eager: boolean): Promise<void> {
    while (this.#round) await this.#round;
    this.#round = this.#runRound(eager).catch((error: unknown) => {
      if (!(error instanceof LinkError || error instanceof InputError || error instanceof Unavailable)) throw error;
      this.#env.log.warn("sync.round-ended", { peer: this.node, reason: error.message });
    });
    await this.#round;
    this.#round = null;
  }

  async #runRound(eager: boolean): Promise<void> {
    const link = this.#delta;
    if (!link) return;
    const began = instantOf(this.#env.clock);
    this.roundBeganMs = began.monotonicMs;
    // Some entries could not be sent in order, so the push restarts from the peer's current vectors.
    if (this.deltaPush.stalled) this.#openPush(link, await this.#peerVectors.all(link, REQUEST_TIMEOUT_MS));
    const session = new SyncSession(this.#host.comparison);
    const askedMs = this.#env.clock.monotonicMs();
    const snapshot = this.#host.partitions.map(({ state }) => state.vector.copy());
    const pulls: (() => Promise<void>)[] = [];
    let differing = 0;
    let effects: SyncEffect<VersionVector>[] = session.step({ kind: "begin" });
    while (effects.length > 0) {
      let response: SyncMessage<VersionVector> | null = null;
      for (const effect of effects)
        if (effect.kind === "send") {
          if (effect.message.kind === "want-vectors") differing = effect.message.partitions.length;
          response = await this.#send(link, effect.message, eager);
        } else if (effect.kind === "done") this.#noteEnd(differing, effect.sumDifferences);
        else if (!(this.#host.isLeft && FETCHING.has(effect.kind)))
          this.#onEffect(effect, { askedMs, snapshot }, pulls, eager);
      effects = response ? session.step({ kind: "message", message: response }) : [];
    }
    this.shownSinceMs = began.monotonicMs;
    await this.antiEntropy.all(link, pulls);
  }

  async #send(link: Link, request: SyncRequest, eager: boolean): Promise<SyncMessage<VersionVector>> {
    if (request.kind === "want-vectors") {
      const partitions =
        eager || !this.#host.sharedGaps ? [...request.partitions] : await this.#toPull(link, request.partitions);
      return { kind: "vectors", ...(await this.#peerVectors.some(link, partitions, true, REQUEST_TIMEOUT_MS)) };
    }
    return callRpc(link, SYNC, request, REQUEST_TIMEOUT_MS);
  }

  /** In a large cluster, the log's floor is requested only for the partitions in which this node pulls. */
  async #toPull(link: Link, partitions: readonly number[]): Promise<number[]> {
    const askedMs = this.#env.clock.monotonicMs();
    const vectors = await this.#peerVectors.all(link, REQUEST_TIMEOUT_MS);
    return partitions.filter((partition) => {
      const vector = present(vectors[partition], "a difference has all partitions");
      this.#host.showed(this.node, partition, vector, askedMs);
      return this.antiEntropy.needsPull(partition, vector);
    });
  }

  /** What the peer has now. Rejects with LinkError and InputError. */
  vectors(): Promise<VersionVector[]> {
    return this.#peerVectors.all(this, REQUEST_TIMEOUT_MS);
  }

  #noteEnd(differences: number, sumDifferences: number): void {
    this.#lastSync = { atMs: this.#env.clock.wallMs(), differences, sumDifferences };
    this.wasEven = differences + sumDifferences === 0;
  }

  #onEffect(
    effect: Exclude<SyncEffect<VersionVector>, { kind: "send" | "done" }>,
    { askedMs, snapshot }: { readonly askedMs: number; readonly snapshot: readonly VersionVector[] },
    pulls: (() => Promise<void>)[],
    eager: boolean,
  ): void {
    switch (effect.kind) {
      case "even":
        for (const [partition, vector] of snapshot.entries())
          if (effect.partitions === "all" || effect.partitions.includes(partition))
            this.#host.showed(this.node, partition, vector, askedMs);
        return;
      case "showed":
        this.#host.showed(this.node, effect.partition, effect.vector, askedMs);
        return;
      case "level":
        pulls.push(() => this.antiEntropy.level(effect.partition, effect.vector, eager));
        return;
      case "catch-up":
        this.#host.needsSnapshot(this.node, effect.partition, effect.floor);
        return;
      case "compare-leaves":
        pulls.push(() => this.#host.compareLeaves(this, effect.partition, effect.leaves));
    }
  }

  #onHeartbeat({ asked, answered }: ClockExchange): void {
    this.#phiAccrual.recordHeartbeat(answered.monotonicMs, answered.monotonicMs - asked.monotonicMs);
  }

  /** Why other peers are preferred to this one; empty while the peer is healthy. */
  grayReasons(): GrayReason[] {
    return this.#phiAccrual.grayReasons(this.#env.clock.monotonicMs(), this.#host.directLossOf(this.node));
  }

  get rttMs(): number | null {
    return this.#delta?.rttMs ?? null;
  }

  /** When the peer last responded, and whether that is long ago. */
  lastContact(): Pick<PeerSync, "heardMs" | "isSilent"> {
    const { clock } = this.#env;
    const silence = this.#phiAccrual.silence(clock.monotonicMs());
    if (!silence) return { heardMs: null, isSilent: true };
    return { heardMs: clock.wallMs() - silence.ms, isSilent: this.#delta === null || silence.isLong };
  }

  view(): Omit<PeerSync, "lagEntries" | "behindEntries"> {
    const address = this.#host.addressOf(this.node);
    const bulkBackoff = this.#bulk.waiting;
    return {
      node: this.node,
      region: this.region,
      link: this.#state,
      ...(this.#reason !== undefined && { reason: this.#reason }),
      sinceMs: this.#sinceMs,
      ...(bulkBackoff && { copies: bulkBackoff }),
      address: address ? formatAddress(address) : null,
      lastSyncMs: this.#lastSync?.atMs ?? null,
      differences: this.#lastSync?.differences ?? 0,
      sumDifferences: this.#lastSync?.sumDifferences ?? 0,
      via: this.#host.viaOf(this.node),
      sentBytes: this.#sentBytes + (this.#delta?.sentBytes ?? 0) + (this.#bulk.current?.sentBytes ?? 0),
      receivedBytes: this.#receivedBytes + (this.#delta?.receivedBytes ?? 0) + (this.#bulk.current?.receivedBytes ?? 0),
      stalenessMs: this.#host.watermarks.stalenessMsOf(this.node),
      rttMs: this.rttMs,
      phi: this.#phiAccrual.phi(this.#env.clock.monotonicMs()),
      gray: this.grayReasons(),
      ...this.lastContact(),
    };
  }
}
