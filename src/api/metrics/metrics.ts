import type { GossipFigures } from "../../../gossip/drivers/gossip-host.ts";
import type { PlaneApi } from "../../cluster/control-plane/api.ts";
import type { ReplicaApi } from "../../replica/api.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import { PLANE_METRICS } from "./control-plane-metrics.ts";
import { GOSSIP_METRICS } from "./gossip-metrics.ts";
import { LABEL_METRICS } from "./label-metrics.ts";
import { CONTENT_TYPE, textOf, withSeconds } from "./metric.ts";
import { HEALTH_METRICS, NODE_METRICS, SHARD_METRICS, USER_METRICS } from "./node-metrics.ts";
import type { OpenPorts } from "./open-ports.ts";
import { PROCESS_METRICS } from "./process-metrics.ts";
import type { RequestStats } from "./request-stats.ts";
import type { BackupFigures, CheckFigures, HomeFigures, Metrics, Scrape } from "./sources.ts";
import { vectorSizesOf } from "./vector-sizes.ts";

/** Every metric of `/metrics`. Alarms and panels may use only these. */
export const METRICS: Metrics = withSeconds({
  ...NODE_METRICS,
  ...LABEL_METRICS,
  ...HEALTH_METRICS,
  ...SHARD_METRICS,
  ...GOSSIP_METRICS,
  ...PLANE_METRICS,
  ...USER_METRICS,
  ...PROCESS_METRICS,
});

/** Where the values are read from at each scrape. */
export interface MetricSources {
  readonly replica: Pick<ReplicaApi, "status" | "sizes" | "conflictCounts" | "node" | "region">;
  members(): readonly { readonly state: string }[];
  gossipFigures(): GossipFigures | null;
  readonly plane: Pick<PlaneApi, "status" | "measurements" | "state">;
  readonly ports: OpenPorts;
  readonly backups?: { view(): BackupFigures } | null;
  readonly chunks?: { figures(): Scrape["chunks"] };
  readonly version: string;
  readonly config: Pick<Config, "settings">;
  readonly issuers?: Scrape["issuers"];
  readonly invitations?: Scrape["invitations"];
  readonly env: Pick<Env, "account" | "certificates" | "clock" | "memory" | "process" | "spans">;
}

/** Serves `GET /metrics`. Nothing runs in the background: values are read at each scrape. */
export async function scrape(
  { replica, plane, env, version, ...sources }: MetricSources,
  requests: RequestStats,
  homes: HomeFigures | undefined,
  checks: readonly CheckFigures[],
): Promise<{ readonly contentType: string; readonly text: string }> {
  const [data, process, connections] = await Promise.all([
    dataOf(replica, homes),
    env.process?.(),
    sources.ports.connections(),
  ]);
  const backups = sources.backups?.view();
  const inputs: Scrape = {
    node: replica.node,
    region: replica.region,
    labels: sources.config.settings["node.labels"],
    version,
    nowMs: env.clock.wallMs(),
    ...data,
    homes,
    checks,
    members: sources.members(),
    gossip: sources.gossipFigures(),
    raft: plane.status(),
    measured: plane.measurements(),
    state: plane.state,
    certificates: env.certificates,
    memory: env.memory,
    account: env.account,
    process,
    spans: env.spans?.figures,
    requests,
    connections,
    traffic: sources.ports.traffic(),
    issuers: sources.issuers,
    invitations: sources.invitations,
    backups: backups && backups.to !== "" ? backups : null,
    chunks: sources.chunks?.figures() ?? null,
  };
  return { contentType: CONTENT_TYPE, text: textOf(METRICS, inputs) };
}

type Data = Pick<Scrape, "status" | "sizes" | "vectors" | "conflicts">;

/** Aggregates the values of all replicas on this node. */
async function dataOf(replica: MetricSources["replica"], homes: HomeFigures | undefined): Promise<Data> {
  const collect = async (source: HomeFigures["replicas"][number]): Promise<Data> => {
    const [sizes, conflicts] = await Promise.all([source.sizes(), source.conflictCounts()]);
    const status = source.status();
    return { sizes, conflicts, status, vectors: vectorSizesOf(status.partitions) };
  };
  // A shard may close while it is being read.
  const [own, ofShards] = await Promise.all([collect(replica), Promise.allSettled(homes?.replicas.map(collect) ?? [])]);
  if (!homes) return own;
  const all = [own, ...ofShards.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []))];
  const sum = (read: (data: Data) => number): number => all.reduce((total, data) => total + read(data), 0);
  const most = (read: (data: Data) => number): number => Math.max(...all.map(read));
  return {
    vectors: { runs: most(({ vectors }) => vectors.runs), bytes: most(({ vectors }) => vectors.bytes) },
    conflicts: all.flatMap(({ conflicts }) => conflicts),
    sizes: {
      ...own.sizes,
      dataBytes: sum(({ sizes }) => sizes.dataBytes),
      logBytes: sum(({ sizes }) => sizes.logBytes),
    },
    status: {
      ...own.status,
      writes: own.status.writes + homes.writes,
      partitions: all.flatMap(({ status }) => status.partitions),
      records: sum(({ status }) => status.records),
      queueDepth: sum(({ status }) => status.queueDepth),
      earlyEntries: sum(({ status }) => status.earlyEntries),
      journalBytes: sum(({ status }) => status.journalBytes),
    },
  };
}
