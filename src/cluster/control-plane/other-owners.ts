import { ownersOf } from "../../core/metadata/state.ts";
import { ControlMachine } from "../../core/metadata/state-machine.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import { replay } from "./quorum-recovery.ts";

// An offline check of whether a data directory is the only replica, before an operator is advised to discard it.

/** Whether other nodes own the data too, judged by the files of a node that can't run. False if in doubt: these files
 *  may be the only replica. */
export async function hasOtherOwners({ cluster, node }: Config, env: Env): Promise<boolean> {
  try {
    const store = await env.disk.openRaftStore(node.dataDir);
    try {
      const load = await store.load();
      if (load.kind === "damaged") return false;
      const machine = new ControlMachine(env.sha256);
      if (load.kind === "whole") replay(machine, load.saved);
      // A node without any state of the cluster never had a vote, so other nodes must have the votes.
      if (machine.state === null) return cluster.start.kind !== "alone" && cluster.owners.length !== 1;
      return ownersOf(machine.state).some((id) => id !== node.id);
    } finally {
      await store.close();
    }
  } catch (error) {
    env.log.warn("members.unknown", { reason: error instanceof Error ? error.message : String(error) });
    return false;
  }
}
