import { nameOfHome } from "./generations.ts";
import { shardsByNode } from "./homes.ts";
import { type GroupView, isResponsive } from "./raft-roles.ts";
import type { Slug } from "./refusals.ts";
import { type ControlState, ownersOf, sorted, votersWanted } from "./state.ts";

// Safety checks before a member is drained or removed, so that neither data nor the quorum is lost.

/** A reason why a member may not leave now, and what to do about it. */
export interface Obstacle {
  readonly slug: Slug;
  readonly message: string;
}

/** `drain` and `decommission` begin a departure, and `leave` ends it. `remove` is by force: data that only that member has is lost, and
 *  the only check is whether a cluster remains. `shrink` is a drain that may leave fewer replicas than usual. */
export type Departure = "drain" | "shrink" | "decommission" | "leave" | "remove";

/** A drain leaves this many replicas, or all that the cluster has. */
export const REPLICAS_USUAL = 3;

/** Reasons why the member may not leave, the most serious first; empty if it may. The checks of the state are repeated when the command is
 *  applied. Only the leader has `group`, so checks of the Raft group are made only before the command is proposed. */
export function obstaclesTo(
  going: Departure,
  state: ControlState,
  id: string,
  evidence: { readonly group: GroupView; readonly nowMs: number } | null = null,
): Obstacle[] {
  const obstacles = [
    lastNode(state, id),
    going === "leave" || going === "remove" ? lastVoter(state, id) : null,
    going === "remove" ? null : tooFewReplicas(state, id, going === "shrink" ? 1 : REPLICAS_USUAL),
    going === "drain" || going === "shrink" || going === "decommission" ? tooFewHolders(state, id) : null,
    going === "leave" ? holdsShards(state, id) : null,
    evidence && quorumLost(evidence.group, id, evidence.nowMs, going === "leave" || going === "remove"),
  ];
  return obstacles.filter((obstacle) => obstacle !== null);
}

function lastNode({ members, cluster }: ControlState, id: string): Obstacle | null {
  const others = [...members.values()].filter((other) => other.id !== id && other.state !== "draining");
  if (others.length > 0) return null;
  const message = `${id} is the last node of ${cluster.name}: let another one join first, or stop it and keep its data`;
  return { slug: "last-node", message };
}

function lastVoter(state: ControlState, id: string): Obstacle | null {
  const voters = votersWanted(state);
  if (voters.length !== 1 || voters[0] !== id) return null;
  return { slug: "last-voter", message: `${id} is the only voter: promote another member first` };
}

function tooFewReplicas(state: ControlState, id: string, copies: number): Obstacle | null {
  const owners = ownersOf(state);
  if (!owners.includes(id)) return null;
  const wanted = state.placement.minOwners ?? Math.min(copies, owners.length);
  const left = owners.length - 1;
  if (left >= wanted) return null;
  const message =
    `without ${id} there would be ${left} copies of the data, and the placement requires ${wanted}: ` +
    `let another node join and become active first; or, if fewer copies are enough, stop ${id} once the others have all its data, and remove it`;
  return { slug: "too-few-copies", message };
}

/** The drain would never end, because no node could take the member's shards. */
function tooFewHolders(state: ControlState, id: string): Obstacle | null {
  const owners = ownersOf(state);
  const region = owners.includes(id) ? state.members.get(id)?.region : undefined;
  const left = owners.filter((other) => other !== id && state.members.get(other)?.region === region).length;
  for (const { home, regions } of sorted(state.homes)) {
    const copies = regions.find((entry) => entry.region === region)?.copies ?? 0;
    const wanted = copies === "all" ? 1 : copies;
    if (left >= wanted) continue;
    const message =
      `without ${id} region ${region} would have ${left} of the ${wanted} nodes that home ${nameOfHome(home)} needs there: ` +
      "let another node join there first, or change the home's regions";
    return { slug: "too-few-copies", message };
  }
  return null;
}

function holdsShards(state: ControlState, id: string): Obstacle | null {
  const shards = shardsByNode(state).get(id);
  if (shards === undefined) return null;
  return {
    slug: "holds-shards",
    message: `${id} still holds ${shards} shards: drain it, so that other nodes take them`,
  };
}

/** @param isAtOnce the member is removed before it leaves the Raft group, so the other voters must commit that change without it */
function quorumLost(group: GroupView, id: string, nowMs: number, isAtOnce: boolean): Obstacle | null {
  const { incoming } = group.configuration;
  const others = [...incoming].filter((other) => other !== id);
  if (!incoming.has(id) || others.length === 0) return null;
  const responsive = others.filter((other) => isResponsive(group, other, nowMs)).length;
  const needed = Math.floor((isAtOnce ? incoming.size : others.length) / 2) + 1;
  if (responsive >= needed) return null;
  const message =
    `without ${id} too few of the voters ${others.sort().join(", ")} respond to form a quorum: ` +
    `bring them back first, or replace the dead ones${isAtOnce ? "; a live node can be drained" : ""}`;
  return { slug: "would-lose-quorum", message };
}
