import { VersionVector } from "../../../crdt/index.ts";
import type { SyncEffect, SyncMessage } from "../../../gossip/antientropy/session.ts";
import { SyncSession } from "../../../gossip/antientropy/session.ts";
import { InputError } from "../../core/kernel/assert.ts";
import type { NodeId, Region } from "../../core/kernel/ids.ts";
import type { Address, Env, Timer } from "../../runtime/env/env.ts";
import { formatAddress } from "../../runtime/env/env.ts";
import { dial } from "../../runtime/transport/dial.ts";
import { FRAME, parseBody } from "../../runtime/transport/frames.ts";
import { type ClockExchange, type Link, LinkError } from "../../runtime/transport/link.ts";
import type { PeerHint } from "../types/records.ts";
import type { GrayReason, PeerSync } from "../types/status.ts";
import { Unavailable } from "../types/unavailable.ts";
import { AntiEntropy } from "./anti-entropy.ts";
import { BulkLink } from "./bulk-link.ts";
import { DeltaPush } from "./delta-push.ts";
import type { BulkSource, PeerHost } from "./host.ts";
import { syncMessage, vectorsReply } from "./messages.ts";
import { PhiAccrual } from "./phi-accrual.ts";
import { VectorProbe } from "./vector-probe.ts";

// The client side of the replication protocol, for one peer.

const FIRST_RETRY_MS = 200;
/** Longer: after a network cut has healed, the link is used later; shorter: a dead peer costs more connection attempts. */
const MAX_RETRY_MS = 1_500;
const REFUSED_RETRY_MS = 5_000;
const REQUEST_TIMEOUT_MS = 15_000;
/** If more bytes than this are queued on a link, hints are dropped: they must not delay entries. */
const HINTS_QUEUED_MAX = 2 ** 20;

const FETCHING: ReadonlySet<SyncEffect["kind"]> = new Set(["level", "catch-up", "compare-leaves"]);

/** Everything that this node does towards one peer: it dials the peer for ever, pushes its own entries, and asks in each round for what
 *  is lacking here (anti-entropy). What the peer wants from this node it asks over links of its own. */
export class OutboundPeer implements BulkSource {
  readonly node: NodeId;
  readonly region: Region;
  readonly #host: PeerHost;
  readonly #env: Env;
  readonly deltaPush: DeltaPush;
  readonly antiEntropy: AntiEntropy;
  readonly standing: VectorProbe;
  readonly #phiAccrual: PhiAccrual;
  #delta: Link | null = null;
  readonly #bulk: BulkLink;
  /** What the peer said in the handshake that it can do. */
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
  /** What the peer had when its link first came up. This node is ready for reads when it has that, too (`/health/ready`). */
  shownAtStart: VersionVector[] | null = null;
  /** When the last completed round began (monotonic ms). What the peer showed in that round is no older. */
  shownSinceMs: number | null = null;
  /** When the link broke last (monotonic ms); null if it never did. */
  brokeAtMs: number | null = null;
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
    this.standing = new VectorProbe(host.env, this);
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

  /** To be called when the peer was heard of just now. If this node waits to dial it again, it dials at once. */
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
      const { link, vectors } = await this.#open(address, "delta");
      if (this.#stopped) link.close("this node is stopping");
      else if (link.isClosed) throw new LinkError("the connection closed at once");
      else this.#up(link, vectors);
    } catch (error) {
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      this.failedDials += 1;
      this.#down(error.message, error instanceof InputError ? "refused" : "down");
    }
  }

  /** Connects and says hello. Rejects with LinkError if nobody is there, and with InputError if either side refuses. */
  async #open(address: Address, traffic: "delta" | "bulk"): Promise<{ link: Link; vectors: VersionVector[] }> {
    const { link, welcome } = await dial({
      env: this.#env,
      address,
      node: this.node,
      hello: this.#host.hello(traffic),
      heartbeatMs: this.#host.heartbeatMs,
      handlers: {
        onClock: (exchange) => {
          this.#host.clockHeard(this.node, exchange);
          // A bulk link's answers wait behind megabytes of rows.
          if (traffic === "delta") this.#beat(exchange);
        },
        onWatermark: this.#host.watermarks.open(this.node),
        onStall: (lateMs) => {
          if (traffic === "delta") this.#phiAccrual.slept(lateMs, this.#env.clock.monotonicMs());
        },
        onClose: (reason, closed) => {
          this.#sentBytes += closed.sentBytes;
          this.#receivedBytes += closed.receivedBytes;
          if (this.#delta === closed) this.#down(reason, "down");
          this.#bulk.onClose(closed, reason);
        },
      },
    });
    this.#host.keysTold(welcome);
    this.features = welcome.features ?? [];
    try {
      return { link, vectors: welcome.vectors.map((bytes) => VersionVector.decode(bytes)) };
    } catch (error) {
      link.close("its vectors are malformed");
      throw error;
    }
  }

  #up(link: Link, vectors: VersionVector[]): void {
    if (vectors.length !== this.#host.partitions.length) {
      link.close("it has another number of partitions");
      return;
    }
    this.#delta = link;
    this.#retryMs = FIRST_RETRY_MS;
    this.#phiAccrual.opened(this.#env.clock.monotonicMs());
    this.shownAtStart ??= vectors.map((vector) => vector.copy());
    // It may have less than it once had: while it was away, its disk was emptied or went back.
    this.#host.forgetAcknowledged(this.node);
    for (const [partition, vector] of vectors.entries()) this.#host.acknowledge(this.node, partition, vector);
    // Who hears of it may ask what is lacking here.
    this.#setState("up");
    this.deltaPush.open(link, vectors);
    this.#scheduleSync(this.#env.rng.below(1_000));
  }

  #down(reason: string, state: "down" | "refused"): void {
    this.#delta = null;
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
    if (this.#state === "up" && state !== "up") this.brokeAtMs = this.#env.clock.monotonicMs();
    this.#state = state;
    this.#reason = reason;
    if (changed && state !== "connecting") this.#host.linkChanged(this.node, state, reason);
  }

  /** Sends a small request. Rejects with LinkError. */
  ask(op: string, body: unknown, timeoutMs: number): Promise<unknown> {
    return this.#delta?.request(op, body, timeoutMs) ?? Promise.reject(new LinkError(`no link to ${this.node}`));
  }

  askWatermark(): void {
    this.#delta?.askWatermark();
  }

  bulk(): Promise<Link> {
    return this.#bulk.get();
  }

  async #openBulk(): Promise<Link> {
    const address = this.#host.addressOf(this.node);
    if (!address || !this.#delta) throw new LinkError(`no link to ${this.node}`);
    return (await this.#open(address, "bulk")).link;
  }

  /** Sends a hint if there is a link that isn't busy. Otherwise the hint is lost. */
  hint(hint: PeerHint): void {
    if (this.#delta && this.#delta.queuedBytes < HINTS_QUEUED_MAX) this.#delta.send(FRAME.hint, hint);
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
      void this.sync(false).then(next);
    });
  }

  /** Runs one round. Never rejects: a broken link ends the round.
   *  @param eager pull also what a push may be bringing */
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
    const began = { wallMs: this.#env.clock.wallMs(), monotonicMs: this.#env.clock.monotonicMs() };
    if (this.deltaPush.stalled) await this.#refreshOutbox(link);
    const session = new SyncSession(this.#host.syncHost());
    const askedMs = this.#env.clock.monotonicMs();
    const snapshot = this.#host.partitions.map(({ state }) => state.vector.copy());
    const pulls: (() => Promise<void>)[] = [];
    this.antiEntropy.behindEntries = 0;
    let effects: SyncEffect[] = session.step({ kind: "begin" });
    while (effects.length > 0) {
      let answer: SyncMessage | null = null;
      for (const effect of effects)
        if (effect.kind === "send")
          answer = parseBody(syncMessage, await link.request("sync", effect.message, REQUEST_TIMEOUT_MS));
        else if (!(this.#host.isLeft && FETCHING.has(effect.kind)))
          this.#onEffect(effect, { askedMs, snapshot }, pulls, eager);
      effects = answer ? session.step({ kind: "message", message: answer }) : [];
    }
    this.shownSinceMs = began.monotonicMs;
    this.#host.watermarks.noteRound(this.node, began);
    await this.antiEntropy.all(link, pulls);
  }

  #onEffect(
    effect: Exclude<SyncEffect, { kind: "send" }>,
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
        this.#host.showed(this.node, effect.partition, VersionVector.decode(effect.vector), askedMs);
        return;
      case "level":
        pulls.push(() => this.antiEntropy.level(effect.partition, VersionVector.decode(effect.vector), eager));
        return;
      case "catch-up":
        this.#host.needsCopy(this.node, effect.partition, VersionVector.decode(effect.floor));
        return;
      case "compare-leaves":
        pulls.push(() => this.#host.compareLeaves(this, effect.partition, effect.leaves));
        return;
      case "done":
        this.#lastSync = {
          atMs: this.#env.clock.wallMs(),
          differences: effect.vectorDifferences,
          sumDifferences: effect.sumDifferences,
        };
    }
  }

  /** After entries could not be sent in order: asks where the peer stands now and starts over from there. */
  async #refreshOutbox(link: Link): Promise<void> {
    const { vectors } = parseBody(vectorsReply, await link.request("vectors", null, REQUEST_TIMEOUT_MS));
    this.deltaPush.open(
      link,
      vectors.map((bytes) => VersionVector.decode(bytes)),
    );
  }

  #beat({ asked, answered }: ClockExchange): void {
    this.#phiAccrual.heard(answered.monotonicMs, answered.monotonicMs - asked.monotonicMs);
  }

  /** Why other peers are asked before this one; empty while all is well. */
  grayReasons(): GrayReason[] {
    return this.#phiAccrual.grayReasons(this.#env.clock.monotonicMs(), this.#host.directLossOf(this.node));
  }

  get rttMs(): number | null {
    return this.#delta?.rttMs ?? null;
  }

  /** When it answered last, and whether that is long ago. */
  heard(): Pick<PeerSync, "heardMs" | "isSilent"> {
    const { clock } = this.#env;
    const silence = this.#phiAccrual.silence(clock.monotonicMs());
    if (!silence) return { heardMs: null, isSilent: true };
    return { heardMs: clock.wallMs() - silence.ms, isSilent: this.#delta === null || silence.isLong };
  }

  view(): PeerSync {
    const address = this.#host.addressOf(this.node);
    const copies = this.#bulk.waiting;
    return {
      node: this.node,
      region: this.region,
      link: this.#state,
      ...(this.#reason !== undefined && { reason: this.#reason }),
      sinceMs: this.#sinceMs,
      ...(copies && { copies }),
      address: address ? formatAddress(address) : null,
      lastSyncMs: this.#lastSync?.atMs ?? null,
      differences: this.#lastSync?.differences ?? 0,
      sumDifferences: this.#lastSync?.sumDifferences ?? 0,
      lagEntries: this.#host.unacknowledged(this.node),
      behindEntries: this.antiEntropy.behindEntries,
      sentBytes: this.#sentBytes + (this.#delta?.sentBytes ?? 0),
      receivedBytes: this.#receivedBytes + (this.#delta?.receivedBytes ?? 0),
      stalenessMs: this.#host.watermarks.stalenessMsOf(this.node),
      rttMs: this.rttMs,
      phi: this.#phiAccrual.phi(this.#env.clock.monotonicMs()),
      gray: this.grayReasons(),
      ...this.heard(),
    };
  }
}
