import type { ResponseOf } from "../../api/http/response-types.ts";
import type { NodeClient } from "../framework/http-client.ts";
import type { NodeView } from "../framework/node-discovery.ts";

// Plans a rolling upgrade: the order of the nodes, and the shards that are unavailable meanwhile.

/** What `starling upgrade run` does with each member, in this order. */
export interface Plan {
  readonly steps: readonly NodeView[];
  /** Members that run the wanted version already. */
  readonly done: readonly NodeView[];
  /** Why the upgrade can't begin. */
  readonly obstacles: readonly string[];
}

/** Nodes that a stopped run left in maintenance come first, because one less serves until they are back. The leader comes last, so that the
 *  leader changes only once.
 *  @param to the version that all shall run; undefined: every member gets its turn */
export function planOf(nodes: readonly NodeView[], to: string | undefined): Plan {
  const members = nodes.filter(({ memberState }) => memberState !== null);
  const isDone = ({ version, memberState }: NodeView): boolean =>
    to !== undefined && version === to && memberState === "active";
  const place = ({ memberState, leader, role }: NodeView): number =>
    memberState === "maintenance" ? 0 : leader ? 3 : role === "voter" ? 2 : 1;
  return {
    steps: members.filter((node) => !isDone(node)).sort((a, b) => place(a) - place(b) || (a.id < b.id ? -1 : 1)),
    done: members.filter(isDone),
    obstacles: members.flatMap((node) => {
      const why = whyNot(node);
      return why === null ? [] : [`${node.id} ${why}`];
    }),
  };
}

function whyNot({ state, memberState, addresses }: NodeView): string | null {
  if (state !== "alive") return `is ${state}: start it, or remove it if it is lost`;
  if (memberState === "joining") return "is joining: wait until it is active";
  if (memberState === "draining") return "is leaving: wait until it is gone";
  return addresses.client === null ? "has not said yet at which address clients reach it" : null;
}

/** Obstacles for members that an earlier release lets run in another region than the agreed one: they would refuse their next start.
 *  @param seen as `GET /cluster/nodes` shows them, where earlier releases give the region of the settings */
export function misplacedOf(
  agreed: readonly Pick<UpgradeAnswer["nodes"][number], "id" | "region" | "configuredRegion">[],
  seen: readonly Pick<NodeView, "id" | "region">[],
): string[] {
  return agreed.flatMap(({ id, region, configuredRegion }) => {
    const configured = configuredRegion ?? seen.find((node) => node.id === id)?.region ?? region;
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

/** Shards that nobody serves while their only holder restarts. */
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

/** The most shards that a sentence names. `--json` has all of them. */
const NAMED_MAX = 16;

export function outageText({ node, shards }: Outage): string {
  const more = shards.length > NAMED_MAX ? ` and ${shards.length - NAMED_MAX} more` : "";
  return `${node} is the only holder of ${shards.slice(0, NAMED_MAX).join(", ")}${more}: their records can't be read or written while it restarts`;
}

// The feature levels that members support, and what follows from them for `starling upgrade finalize`.

/** The answer of `GET /cluster/upgrade`. */
export type UpgradeAnswer = ResponseOf<"GET /cluster/upgrade">;

type Levels = Pick<UpgradeAnswer, "featureLevel" | "knownToAll" | "obstacles">;

export function levelsAt(client: NodeClient): Promise<UpgradeAnswer> {
  return client.get("/cluster/upgrade");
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
