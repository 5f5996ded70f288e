import { hasWritesUpTo } from "./chain.ts";
import type { Manifest, OwnerThen } from "./manifest.ts";

// Checks whether backups cover a point in time for all nodes, so that a restore can warn of writes that may be missing.

/** Why the backups of one replica may lack writes from before a time. */
export interface Shortfall {
  /** When the newest backup was made; null if there is none. */
  readonly newestMs: number | null;
  /** The nodes whose writes may be missing, though the newest backup is late enough. Empty if it is too old. */
  readonly without: readonly (Pick<OwnerThen, "node" | "isLinked" | "heardMs"> & Partial<OwnerThen>)[];
}

/** Null if these backups have all writes of all nodes up to that time. The very time of a backup stands for that backup's data, which is
 *  whole unless a node was cut off.
 *  @param manifests sorted by time
 *  @param atMs Infinity: the time of the newest backup */
export function shortfallOf(manifests: readonly Manifest[], atMs: number): Shortfall | null {
  const newest = manifests.at(-1);
  if (!newest) return { newestMs: null, without: [] };
  const momentMs = Number.isFinite(atMs) ? atMs : newest.atMs;
  const first = manifests.find((manifest) => manifest.atMs >= momentMs);
  if (!first) return { newestMs: newest.atMs, without: [] };
  const isMissing = ({ node }: OwnerThen): boolean => {
    const then = first.owners.find((owner) => owner.node === node);
    // The node has made that backup itself, or has joined after it.
    if (!then) return false;
    return !(first.atMs === momentMs && then.isLinked) && !hasWritesUpTo(manifests, node, momentMs);
  };
  // A node that is no owner any more brings no more writes.
  const without = newest.owners.filter(isMissing);
  return without.length === 0 ? null : { newestMs: newest.atMs, without };
}

/** Names each node once, with the earliest time from which its writes may be missing. */
export function nodesSinceText(without: Shortfall["without"]): string {
  const latestFirst = without.toSorted((a, b) => (b.heardMs ?? 0) - (a.heardMs ?? 0));
  const earliest = new Map(latestFirst.map(({ node, heardMs }) => [node, heardMs]));
  return [...earliest]
    .map(([node, heardMs]) => (heardMs === null ? node : `${node} since ${new Date(heardMs).toISOString()}`))
    .sort()
    .join(", ");
}
