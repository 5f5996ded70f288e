import type { ResponseOf } from "../../api/http/response-types.ts";
import { BASE_LEVEL, isBelowBaseLevel } from "../../kernel/features.ts";
import type { NodeClient } from "../framework/http-client.ts";
import type { NodeView } from "../framework/node-discovery.ts";

// Plans a rolling upgrade: the order of the nodes, and the shards that are unavailable meanwhile.

/** The members that `starling upgrade run` upgrades, in order, and those that it skips. */
export interface Plan {
  readonly steps: readonly NodeView[];
  /** Members that already run the target version. */
  readonly done: readonly NodeView[];
  /** Why the upgrade can't begin. */
  readonly obstacles: readonly string[];
}

/** Nodes that an interrupted upgrade left in maintenance come first, because the cluster is a node short until they are back. The leader
 *  comes last, so that the leader changes only once.
 *  @param to the target version; if undefined, every member is upgraded */
export function planOf(nodes: readonly NodeView[], to: string | undefined): Plan {
  const members = nodes.filter(({ memberState }) => memberState !== null);
  const isDone = ({ version, memberState }: NodeView): boolean =>
    to !== undefined && version === to && memberState === "active";
  const rank = ({ memberState, leader, role }: NodeView): number =>
    memberState === "maintenance" ? 0 : leader ? 3 : role === "voter" ? 2 : 1;
  return {
    steps: members.filter((node) => !isDone(node)).sort((a, b) => rank(a) - rank(b) || (a.id < b.id ? -1 : 1)),
    done: members.filter(isDone),
    obstacles: members.flatMap((node) => {
      const why = obstacleOf(node);
      return why === null ? [] : [`${node.id} ${why}`];
    }),
  };
}

function obstacleOf({ state, memberState, addresses }: NodeView): string | null {
  if (state !== "alive") return `is ${state}: start it, or remove it if it is lost`;
  if (memberState === "joining") return "is joining: wait until it is active";
  if (memberState === "draining") return "is leaving: wait until it is gone";
  return addresses.client === null ? "has not reported its client address yet" : null;
}

/** Returns an obstacle for each member whose configured region differs from its committed region, because that member would refuse to
 *  start again. */
export function misplacedOf(
  committed: readonly Pick<UpgradeResponse["nodes"][number], "id" | "region" | "configuredRegion">[],
): string[] {
  return committed.flatMap(({ id, region, configuredRegion }) => {
    const configured = configuredRegion ?? region;
    if (configured === region) return [];
    return [
      `${id} has node.region = "${configured}", but the cluster has it in ${region}, so it would refuse to start: set "${region}" and ` +
        'restart it, or see "Move a node to another region" in docs/operate/cluster.md',
    ];
  });
}

/** A shard of a home, as `GET /cluster/homes` returns it. */
export interface ShardHolders {
  readonly shard: string;
  readonly holds: readonly string[];
}

/** Shards that are unavailable while their only holder restarts. */
export interface Outage {
  readonly node: string;
  readonly shards: readonly string[];
}

export function outagesOf(steps: readonly Pick<NodeView, "id">[], shards: readonly ShardHolders[]): Outage[] {
  return steps.flatMap(({ id }) => {
    const alone = shards.filter(({ holds }) => holds.length === 1 && holds[0] === id).map(({ shard }) => shard);
    return alone.length === 0 ? [] : [{ node: id, shards: alone }];
  });
}

/** The maximum number of shards that a message lists. `--json` has all of them. */
const NAMED_MAX = 16;

export function outageText({ node, shards }: Outage): string {
  const more = shards.length > NAMED_MAX ? ` and ${shards.length - NAMED_MAX} more` : "";
  return `${node} is the only holder of ${shards.slice(0, NAMED_MAX).join(", ")}${more}: their records can't be read or written while it restarts`;
}

// The feature levels that members support, which decide whether `starling upgrade finalize` is possible.

/** The response to `GET /cluster/upgrade`. */
export type UpgradeResponse = ResponseOf<"GET /cluster/upgrade">;

type Levels = Pick<UpgradeResponse, "featureLevel" | "knownToAll" | "obstacles">;

export function levelsAt(client: NodeClient): Promise<UpgradeResponse> {
  return client.get("/cluster/upgrade");
}

/** Why this cluster can't be upgraded one node at a time; null if it can. */
export function whyNotRolling(levels: Levels): string | null {
  if (!isBelowBaseLevel(levels)) return null;
  const remedy = isBelowBaseLevel({ featureLevel: levels.knownToAll })
    ? "stop all nodes, and start the new release on each (docs/operate/upgrade.md)"
    : "run `starling upgrade finalize` first";
  return `the cluster is at feature level ${levels.featureLevel}, and a rolling upgrade needs level ${BASE_LEVEL}: ${remedy}`;
}

export function mayFinalize({ featureLevel, knownToAll }: Levels): boolean {
  return knownToAll > featureLevel;
}

/** One sentence that says whether `starling upgrade finalize` will work. */
export function levelsText(levels: Levels): string {
  const next = mayFinalize(levels)
    ? `all members support level ${levels.knownToAll}: \`starling upgrade finalize\` raises the cluster to it, which can't be undone`
    : levels.obstacles.length === 0
      ? "no member supports a higher level: nothing to finalize"
      : "it stays at this level until all members support a higher one, so `starling upgrade finalize` would be refused";
  return `the cluster is at feature level ${levels.featureLevel}; ${next}`;
}
