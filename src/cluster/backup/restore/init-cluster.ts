import type { VersionVector } from "../../../../crdt/index.ts";
import { MAX } from "../../../core/metadata/schemas.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { nodeOfActor, startOfActor } from "../../../kernel/ids.ts";
import { actorDigestOf } from "../../../replica/types/actor-digest.ts";
import { firstState, writeRaftLog, writeStateCache } from "../../control-plane/offline-bootstrap.ts";
import type { RestoreTarget } from "./data.ts";

// Bootstraps the Raft log of a restored cluster, so that its first node starts with the restored metadata.

/** The state with which a node would bootstrap a cluster at its first start. */
export function bootstrapState({ config, env }: RestoreTarget, partitionBits: number): ControlState {
  const { id, region, zone } = config.node;
  return firstState(env, config.cluster, [{ id, region, zone, peer: null }], partitionBits);
}

/** Writes the Raft log of a single-node cluster, with this state committed, into the node's data directory.
 *  @param vectors one for each partition of the restored data */
export async function bootstrapWith(
  { config, env }: RestoreTarget,
  restored: ControlState,
  vectors: readonly VersionVector[],
): Promise<void> {
  const state = withEndedRuns(restored, vectors);
  await writeRaftLog(env, config.node, state);
  await writeStateCache(env, config.node.dataDir, state);
}

/** Retires all runs from before the restore: they have ended, and the only owner has all their entries. Otherwise, readers' tokens would
 *  list every run that the old cluster ever had. */
function withEndedRuns(state: ControlState, vectors: readonly VersionVector[]): ControlState {
  const latest = new Map<string, number>();
  for (const vector of vectors)
    for (const [actor] of vector.entries()) {
      const node = nodeOfActor(actor);
      latest.set(node, Math.max(latest.get(node) ?? 0, startOfActor(actor)));
    }
  const newest = [...latest].sort(([, a], [, b]) => b - a).slice(0, MAX.endedRuns);
  const ended = newest.map(([node, startMs]) => {
    const beforeMs = startMs + 1;
    return { node, beforeMs, ...actorDigestOf(vectors, node, beforeMs), edition: state.version };
  });
  return { ...state, endedRuns: new Map(ended.map((runs) => [runs.node, runs])) };
}
