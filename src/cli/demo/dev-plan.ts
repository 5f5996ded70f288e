import { join } from "node:path";
import { fromHex, toHex } from "../../kernel/bytes.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { makeOwnCluster, readIfThere, writeSecretFile } from "../node/cluster-file.ts";
import { devSites, parseRegionCount } from "./dev-regions.ts";

// The plan of a dev cluster: its nodes, regions and ports. It is stored, so that the next start finds the same cluster.

/** The plan of a dev cluster: several regions on one machine. It is made once, and kept in `dev.json` beside the data. */
export interface DevPlan {
  readonly dataDir: string;
  readonly clusterId: string;
  /** The salt in hex. */
  readonly salt: string;
  readonly basePort: number;
  /** The value of `--regions`. Null without that option: three regions, with no delays between them. */
  readonly regionCount: number | null;
  readonly nodes: readonly DevNode[];
}

export interface DevNode {
  /** The id of the node, which is also the name of its region. */
  readonly id: string;
  readonly dataDir: string;
  readonly clientPort: number;
  readonly gossipPort: number;
  readonly peerPort: number;
  readonly redisPort: number;
  readonly url: string;
}

export const DEV_CLUSTER_NAME = "dev";
export const DEV_HOST = "127.0.0.1";
const BASE_PORT = 7001;
const PORTS_PER_REGION = 10;

export function planPath(dataDir: string): string {
  return join(dataDir, "dev.json");
}

/** @returns the plan; null if this directory has no dev cluster yet */
export function readPlan(dataDir: string): DevPlan | null {
  const text = readIfThere(planPath(dataDir));
  if (text === null) return null;
  try {
    const data: unknown = JSON.parse(text);
    if (typeof data === "object" && data !== null && "clusterId" in data && "salt" in data && "basePort" in data) {
      const { clusterId, salt, basePort } = data;
      const regionCount = "regionCount" in data ? parseRegionCount(String(data.regionCount)) : null;
      if (typeof clusterId === "string" && typeof salt === "string" && fromHex(salt).length >= 16)
        return makePlan(dataDir, {
          clusterId,
          salt,
          regionCount,
          basePort: checkBasePort(Number(basePort), regionCount),
        });
    }
  } catch {
    // Reported below as a damaged file.
  }
  throw new CliError(
    EXIT.usage,
    `${planPath(dataDir)} is damaged: restore it, or start over with \`starling dev --fresh\``,
  );
}

/** Reads the plan, or creates and stores it. Null for the first port or the number of regions keeps the stored value. */
export function ensurePlan(dataDir: string, basePort: number | null, regions: number | null = null): DevPlan {
  const existing = readPlan(dataDir);
  if (existing && regions !== null && regions !== existing.nodes.length)
    throw new CliError(
      EXIT.usage,
      `the dev cluster in ${dataDir} has ${existing.nodes.length} regions, not ${regions}: add --fresh to delete its data, or --data DIR to keep it`,
    );
  const regionCount = regions ?? existing?.regionCount ?? null;
  const base = checkBasePort(basePort ?? existing?.basePort ?? BASE_PORT, regionCount);
  if (existing && existing.basePort === base && existing.regionCount === regionCount) return existing;
  const own = makeOwnCluster();
  const identity = existing ?? { clusterId: own.id, salt: toHex(own.salt) };
  const plan = makePlan(dataDir, { clusterId: identity.clusterId, salt: identity.salt, basePort: base, regionCount });
  const owners = plan.nodes.map(({ id, peerPort }) => ({ id, region: id, peer: `${DEV_HOST}:${peerPort}` }));
  const { clusterId, salt } = plan;
  const stored = { clusterId, salt, basePort: base, regionCount: regionCount ?? undefined, owners };
  writeSecretFile(planPath(dataDir), `${JSON.stringify(stored, null, 2)}\n`);
  return plan;
}

/** Returns a first port for a second cluster, above the ports that this cluster uses by default. */
export function otherBasePort({ nodes }: DevPlan): number {
  return BASE_PORT + 100 * Math.ceil((PORTS_PER_REGION * nodes.length) / 100);
}

export function checkBasePort(port: number, regionCount: number | null): number {
  const portMax = 65_535 - 3 - PORTS_PER_REGION * (devSites(regionCount).length - 1);
  if (Number.isInteger(port) && port >= 1024 && port <= portMax) return port;
  throw new CliError(
    EXIT.usage,
    `--ports needs the first port, from 1024 to ${portMax}; each further region uses ports ten higher`,
  );
}

function makePlan(dataDir: string, parts: Omit<DevPlan, "dataDir" | "nodes">): DevPlan {
  const nodes = devSites(parts.regionCount).map(({ region: id }, at) => {
    const clientPort = parts.basePort + PORTS_PER_REGION * at;
    return {
      id,
      dataDir: join(dataDir, id),
      clientPort,
      gossipPort: clientPort + 1,
      peerPort: clientPort + 2,
      redisPort: clientPort + 3,
      url: `http://${DEV_HOST}:${clientPort}`,
    };
  });
  return { dataDir, ...parts, nodes };
}

const NEAR = { profile: "local", syncInterval: "500ms", why: "One machine: failures show within seconds." };
const FAR = { profile: "geo", syncInterval: "2s", why: "Round trips take as long as between the regions' cities." };

/** Returns the configuration file of one node, which `starling node --config` accepts, too. */
export function nodeToml(plan: DevPlan, node: DevNode): string {
  const { profile, syncInterval, why } = plan.regionCount === null ? NEAR : FAR;
  const quoted = JSON.stringify;
  const owners = plan.nodes.map(
    ({ id, peerPort }) => `  { id = "${id}", region = "${id}", peer = "${DEV_HOST}:${peerPort}" },`,
  );
  return `# Written by \`starling dev\` at each start. To run this node by itself: starling node --config <this file>
[node]
id = "${node.id}"
region = "${node.id}"
data_dir = ${quoted(node.dataDir)}

[client]
bind = "${DEV_HOST}:${node.clientPort}"

[gossip]
bind = "${DEV_HOST}:${node.gossipPort}"
# ${why}
profile = "${profile}"
label = "dev-${plan.clusterId.slice(0, 8)}"

[peer]
bind = "${DEV_HOST}:${node.peerPort}"

[redis]
bind = "${DEV_HOST}:${node.redisPort}"

[cluster]
id = ${quoted(plan.clusterId)}
name = "${DEV_CLUSTER_NAME}"
salt = "${plan.salt}"
seeds = [${plan.nodes.map(({ gossipPort }) => `"${DEV_HOST}:${gossipPort}"`).join(", ")}]
owners = [
${owners.join("\n")}
]

[replication]
sync_interval = "${syncInterval}"

[dev]
enabled = true
`;
}
