// That a node is dead is hearsay (I11). So it changes what this node shows, and nothing is written because of it.

/** `up`: reachable. `down`: unreachable, while others that would be cut off with it can be reached. `doubtful`: unreachable in this node's
 *  region, but perhaps this node is the one that is cut off. `cut`: its whole region is unreachable, so its last word stands. */
export type Liveness = "up" | "down" | "doubtful" | "cut";

export interface NodeContact {
  readonly node: string;
  readonly region: string;
  /** True while gossip calls the node alive, or its link works. */
  readonly isReached: boolean;
  /** When it last answered on its link; null if it never did. */
  readonly heardMs: number | null;
}

/** After a cut, nodes come back one by one. A node that has just come back proves nothing about the others for this long. */
const SETTLING_MS = 15_000;

interface Known extends NodeContact {
  /** Since when `isReached` has its value. */
  readonly sinceMs: number;
  standing: Liveness;
}

/** Tells a dead node from a cut, by what this node sees of all others. */
export class NodeLiveness {
  readonly #region: string;
  #known = new Map<string, Known>();

  constructor(region: string) {
    this.#region = region;
  }

  /** Undefined for this node itself, and for nodes that own no data. */
  of(node: string): Liveness | undefined {
    return this.#known.get(node)?.standing;
  }

  /** For how long nothing was heard of a region that can't be reached; null if it can. */
  silenceOf(region: string, nowMs: number): number | null {
    const nodes = [...this.#known.values()].filter((one) => one.region === region);
    if (region === this.#region || nodes.length === 0 || nodes.some(({ isReached }) => isReached)) return null;
    return Math.max(0, nowMs - Math.max(...nodes.map(({ heardMs, sinceMs }) => heardMs ?? sinceMs)));
  }

  /** Returns the nodes whose standing has changed. */
  see(others: readonly NodeContact[], nowMs: number): string[] {
    const before = this.#known;
    const all = others.map((seen): Known => {
      const last = before.get(seen.node);
      const isSame = last?.isReached === seen.isReached;
      return { ...seen, sinceMs: isSame ? last.sinceMs : nowMs, standing: isSame ? last.standing : "up" };
    });
    for (const one of all) if (!one.isReached && one.standing !== "down") one.standing = this.#judge(one, all);
    this.#known = new Map(all.map((one) => [one.node, one]));
    const nodes = new Set([...before.keys(), ...this.#known.keys()]);
    return [...nodes].filter((node) => before.get(node)?.standing !== this.of(node));
  }

  #judge(lost: Known, all: readonly Known[]): Liveness {
    const witnesses = all.filter(({ isReached, heardMs, sinceMs }) => {
      if (!isReached || heardMs === null || heardMs <= lost.sinceMs) return false;
      return sinceMs < lost.sinceMs || heardMs - sinceMs >= SETTLING_MS;
    });
    const near = (nodes: readonly Known[]): number => nodes.filter(({ region }) => region === lost.region).length;
    if (lost.region !== this.#region) return near(witnesses) > 0 ? "down" : "cut";
    const isWithMost = 2 * (near(witnesses) + 1) > near(all) + 1 || 2 * (witnesses.length + 1) > all.length + 1;
    return isWithMost ? "down" : "doubtful";
  }
}
