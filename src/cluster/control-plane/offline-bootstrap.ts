import { UNFOUNDED } from "../../core/metadata/apply.ts";
import { encodeControl, encodeState } from "../../core/metadata/codec.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { ControlMachine } from "../../core/metadata/state-machine.ts";
import { encodeStateTransfer } from "../../core/metadata/state-transfer.ts";
import { soleVoterState } from "../../core/raft/core.ts";
import { present } from "../../kernel/assert.ts";
import { toHex } from "../../kernel/bytes.ts";
import type { ClusterConfig } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import { commitOf } from "../../storage/store.ts";
import { type Founder, foundingOf } from "./init-cluster.ts";
import { keptEntry } from "./state-cache.ts";

// Bootstraps a cluster in data directories whose nodes don't run yet, so that the nodes have the cluster's state at their first start.

const INSTANCE_BYTES = 16;

/** The first state of a cluster. The first of the founders is its only voter. */
export function firstState(
  env: Env,
  cluster: Pick<ClusterConfig, "id" | "name" | "salt">,
  founders: readonly Founder[],
  partitionBits: number,
): ControlState {
  const instance = toHex(env.secretBytes(INSTANCE_BYTES));
  const atMs = Math.max(0, Math.floor(env.clock.wallMs()));
  const self = present(founders[0], "a cluster has a founder").id;
  const machine = new ControlMachine(env.sha256);
  machine.restore(foundingOf({ cluster, self }, founders, { instance, partitionBits, atMs }, env.sha256));
  return present(machine.state, "it was founded");
}

/** Writes the Raft log of the only voter, with this state committed. */
export async function writeRaftLog(
  env: Env,
  voter: { readonly id: string; readonly dataDir: string },
  state: ControlState,
): Promise<void> {
  const snapshot = encodeStateTransfer(encodeControl({ ...UNFOUNDED, state }), []);
  const raft = await env.disk.openRaftStore(voter.dataDir);
  try {
    await raft.replace(
      { cluster: state.cluster.id, node: voter.id, instance: state.founding },
      soleVoterState(voter.id, { index: state.version - 1, term: 0 }, snapshot),
    );
  } finally {
    await raft.close();
  }
}

/** Writes the copy of the state that a node reads at its start. */
export async function writeStateCache(env: Env, dataDir: string, state: ControlState): Promise<void> {
  const store = await env.disk.openStore(dataDir);
  try {
    await store.load();
    await store.commit(commitOf({ settings: [keptEntry(encodeStateTransfer(encodeState(state), []))] }));
  } finally {
    await store.close();
  }
}
