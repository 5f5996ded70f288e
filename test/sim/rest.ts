import type { ControlPlane } from "../../src/cluster/control-plane/control-plane.ts";
import type { SimCluster } from "./cluster.ts";
import { whyNotSettled } from "./homes.ts";

// A checker that reads too early reports a fault that isn't there. Equal replicas are not enough: a node may not have noticed yet that a
// peer is gone, may still refuse reads, or may be about to apply a change of the configuration. So each simulation ends by waiting
// here, for all conditions at the same moment.

export interface RestOptions {
  /** The nodes that must be up. The others must be down, and these must have noticed that. The default is all members. */
  readonly names?: readonly string[];
  readonly withinMs?: number;
  /** How many entries a node may hold back, because they wait for lost ones. */
  readonly mayHold?: () => number;
  /** Waits only for the data that every node holds, because homes and the configuration may still need an operator. */
  readonly isDataOnly?: boolean;
  /** A further condition of the caller. Returns what is missing, or null. */
  readonly also?: () => string | null;
  /** For work that nodes begin by a timer, and don't report: once at rest, the cluster runs for this long, and must come to rest again. */
  readonly timersMs?: number;
}

const WITHIN_MS = 120_000;
const POLL_MS = 100;
const CONFIGURATIONS_DIFFER = "the nodes have different configurations";

/** Waits until the cluster is at rest. The caller must have ended its faults. Rejects with the condition that isn't met in time. */
export async function untilAtRest(cluster: SimCluster, options: RestOptions = {}): Promise<void> {
  const { withinMs = WITHIN_MS, timersMs = 0 } = options;
  const { kernel } = cluster;
  const untilMs = kernel.nowMs + withinMs;
  for (let why = whyNotAtRest(cluster, options); why !== null; why = whyNotAtRest(cluster, options)) {
    if (kernel.nowMs >= untilMs) {
      // If the quorum is lost for good, no leader can send the newest configuration.
      if (why === CONFIGURATIONS_DIFFER && planesOf(cluster).every((plane) => plane.status().leader === null)) break;
      throw new Error(`not at rest within ${withinMs} ms: ${why}`);
    }
    await kernel.sleep(POLL_MS);
  }
  if (timersMs === 0) return;
  await kernel.sleep(timersMs);
  await untilAtRest(cluster, { ...options, timersMs: 0 });
}

/** The first condition that isn't met; null if the cluster is at rest. */
export function whyNotAtRest(cluster: SimCluster, options: RestOptions = {}): string | null {
  const { names = cluster.names, mayHold, isDataOnly, also } = options;
  for (const name of names) {
    const why = whyNodeIsBusy(cluster, name, names);
    if (why !== null) return `${name} ${why}`;
  }
  const why = cluster.whyNotConverged(names, mayHold?.());
  if (why !== null || isDataOnly) return why;
  const states = planesOf(cluster).map(({ state }) => state);
  return (
    (states.some((state) => state?.sharding) ? whyNotSettled(cluster) : null) ??
    also?.() ??
    (new Set(states.map((state) => state?.version)).size > 1 ? CONFIGURATIONS_DIFFER : null)
  );
}

function whyNodeIsBusy(cluster: SimCluster, name: string, names: readonly string[]): string | null {
  const { running, node } = cluster.member(name);
  if (!running) return "is not up";
  if (node?.stalled) return "is stalled";
  const { replica } = running;
  for (const { node: peer, isUp } of replica.readiness.peers()) {
    if (cluster.members.get(peer)?.hasLeft) return `still has ${peer} as a peer`;
    if (isUp !== names.includes(peer)) return isUp ? `has not noticed that ${peer} is down` : `has no link to ${peer}`;
  }
  const { ready, warning } = replica.readiness.check();
  if (!ready) return `is not ready: ${warning}`;
  return replica.status().queueDepth > 0 ? "has queued writes" : null;
}

function planesOf({ members }: SimCluster): ControlPlane[] {
  return [...members.values()].flatMap(({ running }) => running?.plane ?? []);
}
