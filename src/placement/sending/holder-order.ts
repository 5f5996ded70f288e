import type { Holders } from "../../control/homes.ts";
import type { ControlState } from "../../control/state.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { fnv1a } from "../../kernel/hashing.ts";
import type { Replica } from "../../replication/replica.ts";
import { Pauses } from "../../replication/terms/pauses.ts";
import type { World } from "../../world/world.ts";
import type { Shard } from "../map.ts";

/** How long a node that has failed is asked last, or not at all if its other links are down too. */
const PAUSE_MS = { firstMs: 500, maxMs: 8_000 };
/** The order of a shard's holders is used again for this time: each request asks for it. */
const KEPT_MS = 250;
/** Round trips that differ by less than this count as equal, so that the order doesn't change with each measurement. */
const RTT_STEP_MS = 25;

export interface HolderOrderOptions {
  readonly world: World;
  /** Its links to all other nodes say how near and how well they are. */
  readonly everywhere: Replica;
}

/** Chooses which holder of a shard this node asks first. All nodes of a region choose the same one while it is well, so a client that
 *  changes nodes mostly meets the holder that has its last write. */
export class HolderOrder {
  readonly #o: HolderOrderOptions;
  readonly #pauses: Pauses<string>;
  #kept = new WeakMap<Holders, { readonly untilMs: number; readonly nodes: readonly string[] }>();

  constructor(options: HolderOrderOptions) {
    this.#o = options;
    this.#pauses = new Pauses(options.world, PAUSE_MS);
  }

  /** The other holders that are worth asking, the best first. */
  of(state: ControlState, shard: Shard, holders: Holders): readonly string[] {
    const nowMs = this.#o.world.clock.monotonicMs();
    const kept = this.#kept.get(holders);
    if (kept && kept.untilMs > nowMs) return kept.nodes;
    const nodes = this.#sorted(state, shard, holders);
    this.#kept.set(holders, { untilMs: nowMs + KEPT_MS, nodes });
    return nodes;
  }

  failed(node: string, reason: string): void {
    // All requests that were under way fail together, and count once.
    if (this.#pauses.leftMs(node) > 0) return;
    this.#pauses.failed(node, reason);
    this.#kept = new WeakMap();
  }

  answered(node: string): void {
    this.#pauses.succeeded(node);
  }

  #sorted({ members }: ControlState, shard: Shard, { holds, change }: Holders): string[] {
    const { node: self, region, readiness } = this.#o.everywhere;
    const peers = new Map(readiness.peers().map((peer) => [peer.node as string, peer]));
    const ranked = holds.flatMap((node) => {
      const peer = peers.get(node);
      const [isPaused, isDown] = [this.#pauses.leftMs(node) > 0, peer?.isUp === false];
      if (node === self || (isPaused && isDown)) return [];
      const isUnwell = isDown || (peer?.grayReasons().length ?? 0) > 0;
      const isLeaving = change?.node === node || members.get(node)?.state === "maintenance";
      const distance = members.get(node)?.region === region ? -1 : Math.round((peer?.rttMs ?? 1_000) / RTT_STEP_MS);
      const rank = [Number(isPaused || isUnwell), distance, Number(isLeaving), fnv1a(utf8(`${node} ${shard.name}`))];
      return [{ node, rank }];
    });
    return ranked.sort((a, b) => compareRanks(a.rank, b.rank)).map(({ node }) => node);
  }
}

function compareRanks(a: readonly number[], b: readonly number[]): number {
  const at = a.findIndex((value, i) => value !== b[i]);
  return at < 0 ? 0 : (a[at] ?? 0) - (b[at] ?? 0);
}
