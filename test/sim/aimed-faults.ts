import type { Rng } from "../../src/kernel/rng.ts";
import type { SimCluster } from "./cluster.ts";
import { NODE_EVENTS, type NodeEvent, type NodeEventKind, NodeEvents } from "./node-events.ts";
import type { Replicas } from "./replicas.ts";
import { pick } from "./workload.ts";

// A fault such as `at-partition-installed` waits for that event. Then it lets one of the run's other faults happen to the node, or
// to a node from which it copies.

export type AimedFault = `at-${NodeEventKind}`;
export const AIMED_FAULTS: readonly AimedFault[] = NODE_EVENTS.map((kind) => `at-${kind}` as const);

export function isAimed(fault: string): fault is AimedFault {
  return AIMED_FAULTS.some((aimed) => aimed === fault);
}

/** The faults that can follow an event. A run uses only those that its plan names. */
export const INSTANT_FAULTS = ["crash", "cut", "emptied", "emptied-shard", "rollback"] as const;
export type InstantFault = (typeof INSTANT_FAULTS)[number];

export interface Hit {
  readonly fault: InstantFault;
  readonly node: string;
}

/** Half of the faults follow their event at once. The others come within this time, while the next message is on its way. */
const DELAY_MS = 150;

export class Aims {
  readonly #cluster: SimCluster;
  readonly #rng: Rng;
  readonly #faults: readonly InstantFault[];
  readonly #waiting = new Map<AimedFault, (event: NodeEvent) => void>();

  /** To be made before the first node starts. */
  constructor(cluster: SimCluster, replicas: Replicas, rng: Rng, faults: readonly InstantFault[]) {
    this.#cluster = cluster;
    this.#rng = rng;
    this.#faults = faults;
    new NodeEvents(cluster, replicas, (event) => {
      this.#waiting.get(`at-${event.kind}`)?.(event);
      this.#waiting.delete(`at-${event.kind}`);
    });
  }

  /** Waits for the next event of this kind, which may never come, and draws what happens then. Null if nothing can. */
  async next(aim: AimedFault): Promise<Hit | null> {
    const { node, sources } = await new Promise<NodeEvent>((resolve) => this.#waiting.set(aim, resolve));
    // Even without a delay, the node's current event must end first.
    await this.#cluster.kernel.sleep(this.#rng.below(2) * this.#rng.unit() * DELAY_MS);
    const { names } = this.#cluster;
    const others = names.filter((name) => name !== node && (sources.length === 0 || sources.includes(name)));
    // A guessed source is the right one less often.
    const isAtSource = others.length > 0 && this.#rng.below(sources.length > 0 ? 2 : 4) === 0;
    if (this.#faults.length === 0 || !names.includes(node)) return null;
    return { fault: pick(this.#faults, this.#rng), node: isAtSource ? pick(others, this.#rng) : node };
  }
}
