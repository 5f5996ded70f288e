import { recover } from "../../src/cluster/control-plane/quorum-recovery.ts";
import { allShards } from "../../src/cluster/placement/shard-map.ts";
import { present } from "../../src/kernel/assert.ts";
import { readRecords } from "../../src/storage/raft-records.ts";
import type { SimCluster } from "./cluster.ts";
import { haveTheirCopies } from "./home-watch.ts";
import { foldersAt, holdersNow, newestState, runningAt } from "./homes.ts";
import { DATA_DIR } from "./observed.ts";

const START_MS = 20_000;

/** An operator who follows docs/operate/recovery.md, Recover from a lost quorum. All nodes must be running. The
 *  operator acts only if the quorum is lost for good and a shard waits for it. So a run still fails if a group with
 *  enough logs elects no leader, or if holders need a quorum to converge. Resolves to true after a recovery. */
export async function recoverIfNeeded(cluster: SimCluster): Promise<boolean> {
  if (!isQuorumLost(cluster) || !shardsNeedQuorum(cluster)) return false;
  const { version } = newestState(cluster);
  const name = present(
    cluster.names.find((node) => runningAt(cluster, node).plane.state?.version === version),
    "a node has the newest state",
  );
  await cluster.stop(name);
  const { spec, host } = cluster.member(name);
  const config = cluster.config(name);
  const command = cluster.kernel.makeEnv({ ...spec, host });
  await recover({ config, env: command.env, voters: [name], cluster: config.cluster.name });
  command.crash();
  await cluster.startAll(START_MS);
  return true;
}

/** A voter that lost its Raft log can't vote until a majority of the voters has committed its new log. */
function isQuorumLost(cluster: SimCluster): boolean {
  const voters = [...newestState(cluster).members.values()].filter(({ role }) => role === "voter");
  const withLog = voters.filter(({ id, instance }) => logInstanceAt(cluster, id) === instance);
  return 2 * withLog.length <= voters.length;
}

function logInstanceAt(cluster: SimCluster, name: string): string | undefined {
  const image = cluster.member(name).node?.disk.raftImage(DATA_DIR);
  const load = image && readRecords(image).load;
  return load?.kind === "whole" ? load.identity.instance : undefined;
}

/** True if the holder table must change, or if the leader must confirm the table before a node erases its folder. */
function shardsNeedQuorum(cluster: SimCluster): boolean {
  if (!haveTheirCopies(cluster)) return true;
  return allShards(newestState(cluster)).some((shard) => {
    const { holds, change, unopened = [] } = holdersNow(cluster, shard);
    const mustErase = (node: string): boolean => !holds.includes(node) && foldersAt(cluster, node).includes(shard.name);
    return Boolean(change) || unopened.length > 0 || cluster.names.some(mustErase);
  });
}
