import { mkdirSync } from "node:fs";
import { firstState, writeRaftLog, writeStateCache } from "../../cluster/control-plane/offline-bootstrap.ts";
import { present } from "../../kernel/assert.ts";
import { fromHex } from "../../kernel/bytes.ts";
import { LAYOUT } from "../../replica/replica.ts";
import { makeRealEnv } from "../../runtime/env/real/env.ts";
import { makeLog } from "../../runtime/logging/log.ts";
import { printNotes } from "../output/output.ts";
import { DEV_CLUSTER_NAME, DEV_HOST, type DevPlan } from "./dev-plan.ts";

// Bootstraps a new dev cluster before its nodes start. Nodes that bootstrap a cluster by themselves refuse requests for data
// meanwhile. A script that starts a dev cluster sends its first requests in exactly that second.

export async function bootstrapDevCluster({ clusterId, salt, nodes }: DevPlan): Promise<void> {
  const log = makeLog({ level: "error", format: "json" }, { write: (line) => printNotes([line.trimEnd()]) });
  const env = makeRealEnv({ log });
  const founders = nodes.map(({ id, peerPort }) => ({ id, region: id, zone: "", peer: `${DEV_HOST}:${peerPort}` }));
  const cluster = { id: clusterId, name: DEV_CLUSTER_NAME, salt: fromHex(salt) };
  const state = firstState(env, cluster, founders, LAYOUT.partitionBits);
  for (const { dataDir } of nodes) mkdirSync(dataDir, { recursive: true, mode: 0o700 });
  // The log comes first: if this process is killed, the other nodes get the state from the voter.
  await writeRaftLog(env, present(nodes[0], "a dev cluster has nodes"), state);
  await Promise.all(nodes.map(({ dataDir }) => writeStateCache(env, dataDir, state)));
}
