import type { Holders } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { utf8 } from "../../../kernel/bytes.ts";
import { fnv1a } from "../../../kernel/hashing.ts";
import type { Replica } from "../../../replica/replica.ts";
import { Backoff } from "../../../runtime/async/backoff.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { Shard } from "../shard-map.ts";

// Replica selection for forwarded requests: sticky while a holder is healthy, with backoff after failures.

/** How long a node that has failed is tried last. */
const BACKOFF_MS = { firstMs: 500, maxMs: 8_000 };
/** The order of a shard's holders is cached for this time, because each request needs it. */
const CACHE_MS = 250;
/** Requests a second that count as no load. */
const IDLE_RATE = 50;
/** Round trips that differ by less than this count as equal, so that the order doesn't change with each measurement. */
const RTT_STEP_MS = 25;
const UNKNOWN_RTT_MS = 1_000;

export interface ReplicaSelectorOptions {
  readonly env: Env;
  /** Its links to all other nodes show how near and how healthy they are. */
  readonly everywhere: Replica;
  readonly reports: { of(node: string): { readonly shards: ReadonlyMap<number, ShardState> } | undefined };
}

/** What a holder has reported about one shard. */
interface ShardState {
  /** Requests a second. */
  readonly reads: number;
  readonly writes: number;
  readonly isDegraded?: true;
}

interface Order {
  readonly untilMs: number;
  readonly nodes: readonly string[];
  /** For the first nodes, which are equally near and healthy: each one's share of the reads, if reads are balanced by load. */
  readonly weights: readonly number[];
}

/** Chooses which holder of a shard this node calls first. All nodes of a region choose the same holder while it is healthy, so a client
 *  that changes nodes usually reaches the holder that has its last write. */
export class ReplicaSelector {
  readonly #options: ReplicaSelectorOptions;
  readonly #backoff: Backoff<string>;
  #cache = new WeakMap<Holders, Order>();

  constructor(options: ReplicaSelectorOptions) {
    this.#options = options;
    this.#backoff = new Backoff(options.env, BACKOFF_MS);
  }

  /** The other holders that are worth calling, the best first. */
  of(state: ControlState, shard: Shard, holders: Holders, isRead = false): readonly string[] {
    const { clock, rng } = this.#options.env;
    const nowMs = clock.monotonicMs();
    let order = this.#cache.get(holders);
    if (!order || order.untilMs <= nowMs) {
      order = { untilMs: nowMs + CACHE_MS, ...this.#sorted(state, shard, holders) };
      this.#cache.set(holders, order);
    }
    const { nodes, weights } = order;
    if (!isRead || weights.length < 2) return nodes;
    let left = rng.unit() * weights.reduce((sum, weight) => sum + weight);
    const at = weights.findIndex((weight) => {
      left -= weight;
      return left < 0;
    });
    return at <= 0 ? nodes : [...nodes.slice(at), ...nodes.slice(0, at)];
  }

  /** Uses the square root, because reports are seconds old: with shares inverse to the load, two nodes would be overloaded in turn. */
  #weightOf(node: string): number {
    const shards = [...(this.#options.reports.of(node)?.shards.values() ?? [])];
    return 1 / Math.sqrt(shards.reduce((sum, { reads, writes }) => sum + reads + writes, IDLE_RATE));
  }

  /** True if the holder has reported that its disk is full or slow. */
  isDegraded(node: string, shard: Shard): boolean {
    return this.#options.reports.of(node)?.shards.get(shard.number)?.isDegraded === true;
  }

  failed(node: string, reason: string): void {
    // All requests in flight fail together, and count as one failure.
    if (this.#backoff.leftMs(node) > 0) return;
    this.#backoff.failed(node, reason);
    this.#cache = new WeakMap();
  }

  answered(node: string): void {
    this.#backoff.succeeded(node);
  }

  #sorted({ members, sharding }: ControlState, shard: Shard, { holds, change }: Holders): Omit<Order, "untilMs"> {
    const { node: self, region, readiness } = this.#options.everywhere;
    const peers = new Map(readiness.peers().map((peer) => [peer.node as string, peer]));
    // Nodes of one region count as equally near, or noise in the measurements would choose among them.
    const rttToMs = (other: string | undefined): number =>
      Math.min(
        ...holds.map((node) => (members.get(node)?.region === other && peers.get(node)?.rttMs) || UNKNOWN_RTT_MS),
      );
    const ranked = holds.flatMap((node) => {
      const peer = peers.get(node);
      const [isPaused, isDown] = [this.#backoff.leftMs(node) > 0, peer?.isUp === false];
      // The data link keeps redialling, so no request needs to wait for a node that has failed and is still down.
      if (node === self || (isDown && this.#backoff.waiting(node) !== null)) return [];
      const isUnhealthy = isDown || this.isDegraded(node, shard) || (peer?.grayReasons().length ?? 0) > 0;
      const isLeaving = change?.node === node || members.get(node)?.state === "maintenance";
      const holderRegion = members.get(node)?.region;
      const distance = holderRegion === region ? -1 : Math.round(rttToMs(holderRegion) / RTT_STEP_MS);
      const rank = [Number(isPaused || isUnhealthy), distance, Number(isLeaving), affinityOf(node, shard)];
      return [{ node, rank }];
    });
    const [best] = ranked.sort((a, b) => compareRanks(a.rank, b.rank));
    const isEqual = ({ rank }: (typeof ranked)[number]): boolean =>
      compareRanks(rank.slice(0, -1), best?.rank ?? []) === 0;
    const weights = sharding?.reads === "by-load" ? ranked.filter(isEqual).map(({ node }) => this.#weightOf(node)) : [];
    return { nodes: ranked.map(({ node }) => node), weights };
  }
}

/** Rendezvous hashing, which spreads the shards over equally good holders. FNV-1a alone orders similar names alike for each shard, so
 *  its result is hashed again. */
function affinityOf(node: string, shard: Shard): number {
  const hash = fnv1a(utf8(`${node} ${shard.name}`));
  return Math.imul(hash ^ (hash >>> 16), 0x85ebca6b) >>> 0;
}

function compareRanks(a: readonly number[], b: readonly number[]): number {
  const at = a.findIndex((value, i) => value !== b[i]);
  return at < 0 ? 0 : (a[at] ?? 0) - (b[at] ?? 0);
}
