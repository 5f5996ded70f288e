import type { NodeId } from "../../kernel/ids.ts";
import type { Clock } from "../../runtime/env/env.ts";
import type { RunTable } from "../rows/run-table.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { Watermarks } from "../watermarks/watermarks.ts";
import { chosenBy, type Subscription } from "./messages.ts";
import {
  isRelayed,
  type Neighbour,
  relayOrder,
  type Situation,
  type Source,
  sourceByRelay,
  sourceInMesh,
  sourceOfFollower,
} from "./topology.ts";
import { nextUpstream, type UpstreamChoice } from "./upstream-choice.ts";

// Observes the links, chooses a source for each writer (topology.ts), and subscribes there.

/** All times are in heartbeats. A peer sends a ping and a pong in each one. Longer: a relay that dies silently holds
 *  writes up for longer; shorter: a peer that pauses costs a change of source. */
const SILENT = 2;
/** The links to all nodes of a region come up within this time after a network partition has healed. */
const STEADY = 5;
/** A reachable relay may still deliver nothing, for example if its disk is full. After this time without progress, this
 *  node subscribes at the writer itself. With a shorter timeout, the backlog of a network partition would cross to each
 *  node of a region. */
const STARVED = 8;
const BYPASS = 30;

export interface SourcesOptions {
  readonly clock: Clock;
  readonly heartbeatMs: number;
  readonly owners: ReplicaSet;
  readonly runs: RunTable;
  readonly watermarks: Pick<Watermarks, "isBehind" | "ownersDigest">;
  readonly peers: () => readonly OutboundPeer[];
  /** False after a start, until this node has caught up. */
  readonly canRelay: () => boolean;
}

/** What is remembered of one other owner. */
interface Tracked {
  /** Monotonic ms; null while the owner is unreachable. */
  reachableSinceMs: number | null;
  offered: { readonly note: unknown; readonly writers: ReadonlySet<NodeId> } | null;
  /** Since when its entries are missing here while its source sends nothing, and how much had arrived by then. */
  starved: { readonly sinceMs: number; readonly progress: number } | null;
  bypassUntilMs: number;
  order: readonly NodeId[] | null;
  source: Source;
}

const NOBODY: ReadonlySet<NodeId> = new Set();
const NO_SOURCE: Source = { entries: null, watermarks: null };

export class Sources {
  readonly #options: SourcesOptions;
  readonly #tracked = new Map<NodeId, Tracked>();
  /** Null unless this node is a follower: the owner from which it takes all writers. */
  upstream: UpstreamChoice | null = null;
  /** The writers that this node can relay. */
  offers: ReadonlySet<NodeId> = NOBODY;

  constructor(options: SourcesOptions) {
    this.#options = options;
    options.owners.onChange(() => {
      for (const [node, tracked] of this.#tracked)
        if (!options.owners.regions.has(node)) this.#tracked.delete(node);
        else Object.assign(tracked, { order: null, offered: null });
    });
  }

  /** The node from which this writer's entries are taken. Null if that is the writer itself, or nobody within reach. */
  viaOf(writer: NodeId): NodeId | null {
    const entries = this.#tracked.get(writer)?.source.entries ?? null;
    if (entries === null || entries === writer) return null;
    return this.#tracked.get(entries)?.reachableSinceMs === null ? null : entries;
  }

  /** True if no stream can bring this writer's entries: neither this node nor a peer reaches it. */
  isUnheard(writer: NodeId): boolean {
    const tracked = this.#tracked.get(writer);
    return !tracked || (tracked.reachableSinceMs === null && tracked.source.watermarks === null);
  }

  isSteady(node: NodeId): boolean {
    const sinceMs = this.#tracked.get(node)?.reachableSinceMs ?? null;
    return sinceMs !== null && this.#options.clock.monotonicMs() - sinceMs >= STEADY * this.#options.heartbeatMs;
  }

  choose(): void {
    const { owners, clock, canRelay } = this.#options;
    const peers = this.#options.peers();
    const nowMs = clock.monotonicMs();
    const neighbours = new Map(peers.map((peer) => [peer.node, this.#observe(peer, nowMs)]));
    const byNode = new Map<NodeId | null, OutboundPeer>(peers.map((peer) => [peer.node, peer]));
    const isOwner = owners.regions.has(owners.self);
    const steady = [...neighbours.values()].filter(({ isSteady }) => isSteady).map(({ node }) => node);
    this.offers = isOwner && canRelay() ? new Set(steady) : NOBODY;
    const situation = { self: owners.self, offers: this.offers, neighbours };
    if (owners.isFollower) this.upstream = nextUpstream(owners.self, this.upstream, neighbours, nowMs);
    const upstream = this.upstream ? neighbours.get(this.upstream.node) : undefined;
    const wanted = new Map<NodeId | null, Subscription>(
      peers.map(({ node }) => [node, { entries: [], watermarks: [] }]),
    );
    for (const writer of neighbours.values()) {
      const tracked = this.#track(writer.node);
      if (isOwner) tracked.source = this.#sourceOf(writer, tracked, situation);
      else tracked.source = owners.isFollower ? sourceOfFollower(writer, upstream, situation) : NO_SOURCE;
      if ((isOwner || owners.isFollower) && this.#isBypassed(writer, byNode.get(tracked.source.entries), nowMs))
        tracked.source = { entries: writer.node, watermarks: null };
      wanted.get(tracked.source.entries)?.entries.push(writer.node);
      wanted.get(tracked.source.watermarks)?.watermarks.push(writer.node);
    }
    for (const peer of peers) peer.subscribe(wanted.get(peer.node) as Subscription);
  }

  #sourceOf(writer: Neighbour, tracked: Tracked, situation: Situation): Source {
    const { owners } = this.#options;
    if (!isRelayed(owners, owners.self, writer.node)) return sourceInMesh(writer, situation);
    const region = owners.regions.get(owners.self);
    tracked.order ??= relayOrder(
      writer.node,
      owners.all.filter((owner) => owner.region === region).map(({ id }) => id),
    );
    return sourceByRelay(writer, tracked.order, situation);
  }

  #isBypassed({ node, isReachable }: Neighbour, source: OutboundPeer | undefined, nowMs: number): boolean {
    const tracked = this.#track(node);
    const { runs, watermarks, heartbeatMs } = this.#options;
    // What rounds of anti-entropy pull meanwhile is no progress of the relay.
    const progress = source ? source.streamedFrames : runs.dotsOf(node);
    if (!isReachable || tracked.starved?.progress !== progress) tracked.starved = null;
    if (isReachable && watermarks.isBehind(node)) {
      tracked.starved ??= { sinceMs: nowMs, progress };
      if (nowMs - tracked.starved.sinceMs >= STARVED * heartbeatMs) {
        tracked.bypassUntilMs = nowMs + BYPASS * heartbeatMs;
        tracked.starved = null;
      }
    }
    return isReachable && nowMs < tracked.bypassUntilMs;
  }

  #observe(peer: OutboundPeer, nowMs: number): Neighbour {
    const { node, region, silentMs, rttMs } = peer;
    const tracked = this.#track(node);
    const isReachable = silentMs <= SILENT * this.#options.heartbeatMs;
    tracked.reachableSinceMs = isReachable ? (tracked.reachableSinceMs ?? nowMs) : null;
    const offers = this.#offersOf(peer, tracked);
    return { node, region, isReachable, isSteady: this.isSteady(node), rttMs: rttMs ?? Number.MAX_VALUE, offers };
  }

  /** A peer's offer is a bitmap over the owners, so it can't be read if the peer knows a different set of owners. */
  #offersOf({ offered }: OutboundPeer, tracked: Tracked): ReadonlySet<NodeId> {
    const { owners, watermarks } = this.#options;
    if (offered?.owners !== watermarks.ownersDigest) return NOBODY;
    if (tracked.offered?.note !== offered)
      tracked.offered = { note: offered, writers: chosenBy(offered.offers, owners.all) };
    return tracked.offered.writers;
  }

  #track(node: NodeId): Tracked {
    let tracked = this.#tracked.get(node);
    if (!tracked) {
      const bypassUntilMs = Number.NEGATIVE_INFINITY;
      tracked = { reachableSinceMs: null, offered: null, starved: null, bypassUntilMs, order: null, source: NO_SOURCE };
      this.#tracked.set(node, tracked);
    }
    return tracked;
  }
}
