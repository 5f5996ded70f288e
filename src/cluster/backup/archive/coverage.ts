import { hasWritesUpTo } from "./chain.ts";
import type { OwnerThen } from "./manifest.ts";
import type { WithTable } from "./runs.ts";

// Checks whether backups cover a point in time for all nodes, so that a restore can warn of writes that may be missing.

/** Why the backups of one replica may be missing writes from before a time. */
export interface Shortfall {
  /** When the newest backup was made; null if there is none. */
  readonly newestMs: number | null;
  /** The nodes whose writes may be missing although the newest backup is recent enough. Empty if that backup is too old. */
  readonly without: readonly (Pick<OwnerThen, "node" | "isLinked" | "heardMs"> & Partial<OwnerThen>)[];
}

/** Returns null if these backups have all writes of all nodes up to `atMs`. The exact time of a backup means that backup's data, which is
 *  complete unless a node was unreachable.
 *  @param manifests sorted by time
 *  @param atMs Infinity: the time of the newest backup */
export function shortfallOf(manifests: readonly WithTable[], atMs: number): Shortfall | null {
  const newest = manifests.at(-1);
  if (!newest) return { newestMs: null, without: [] };
  const momentMs = Number.isFinite(atMs) ? atMs : newest.atMs;
  const first = manifests.find((manifest) => manifest.atMs >= momentMs);
  if (!first) return { newestMs: newest.atMs, without: [] };
  const isMissing = ({ node }: OwnerThen): boolean => {
    const ownerThen = first.owners.find((owner) => owner.node === node);
    // The node made that backup itself, or joined after it.
    if (!ownerThen) return false;
    return !(first.atMs === momentMs && ownerThen.isLinked) && !hasWritesUpTo(manifests, node, momentMs);
  };
  // A node that is no longer an owner won't deliver any more writes.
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
