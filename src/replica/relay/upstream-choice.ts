import type { NodeId } from "../../kernel/ids.ts";
import { type Neighbour, nearestOf, relayOrder } from "./topology.ts";

// Chooses a follower's upstream owner. The choice has hysteresis: writes go there too, and conditions and jobs hold at
// one node only.

/** Another owner takes over only if it has been much nearer for so long. */
const NEARER_FOR_MS = 10_000;
const NEARER_BY = { factor: 1.5, ms: 20 };

export interface UpstreamChoice {
  readonly node: NodeId;
  /** An owner that is much nearer, and since when (monotonic ms). */
  readonly rival: { readonly node: NodeId; readonly sinceMs: number } | null;
}

/** Among owners that are equally near, different followers prefer different owners. */
export function nextUpstream(
  self: NodeId,
  previous: UpstreamChoice | null,
  neighbours: ReadonlyMap<NodeId, Neighbour>,
  nowMs: number,
): UpstreamChoice | null {
  const reachable = [...neighbours.values()].filter(({ isReachable }) => isReachable);
  const offering = reachable.filter(({ offers }) => offers.size > 0);
  const candidates = (offering.length > 0 ? offering : reachable).map(({ node }) => node);
  const ranked = relayOrder(self, candidates).flatMap((node) => neighbours.get(node) ?? []);
  const best = nearestOf(ranked);
  const present = ranked.find(({ node }) => node === previous?.node);
  if (!best) return previous;
  if (!present) return { node: best.node, rival: null };
  const nearer = ranked.filter(({ rttMs }) => rttMs * NEARER_BY.factor + NEARER_BY.ms < present.rttMs);
  const lasting = nearer.some(({ node }) => node === previous?.rival?.node) ? previous?.rival : null;
  if (lasting && nowMs - lasting.sinceMs >= NEARER_FOR_MS) return { node: lasting.node, rival: null };
  return { node: present.node, rival: lasting ?? (nearer.includes(best) ? { node: best.node, sinceMs: nowMs } : null) };
}
