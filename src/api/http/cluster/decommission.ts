import type { Departure, Obstacle } from "../../../core/metadata/removal-checks.ts";
import { name as nodeName } from "../../../core/metadata/schemas.ts";
import { ownersOf } from "../../../core/metadata/state.ts";
import { check, type View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { refuseWriteConditions } from "../../listener/write-conditions.ts";
import { type Api, jsonResponse, rfc3339 } from "../handler/api.ts";
import {
  checkWrite,
  commitChange,
  mustBeCluster,
  type ProposedChange,
  proposalOf,
  readSmallJson,
  readSmallJsonIfAny,
  redirectToLeader,
  stateOf,
} from "../handler/control.ts";
import { leaveSchema, ofClusterSchema, removeSchema } from "../handler/schemas.ts";
import { deletionView } from "../records/deleting.ts";
import { contextOf } from "../request/context.ts";
import { lastReplicasAt, quorumLossAt, shardsOfDrain } from "./decommission-shards.ts";

// Ways for members to leave the cluster: after handing over their data (drain, decommission, leave), or by force (remove).

type Tree = { readonly [name: string]: View | undefined };

// ---- leaving after a handover

/** `POST /cluster/nodes/{id}/drain` and `…/decommission`: responds with 202 and the location of the progress. */
export async function startLeaving(
  api: Api,
  call: HttpRequest,
  mode: "drain" | "decommission",
  id: string,
): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun"]);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const member = check(nodeName, id, "bad-node-id");
  const { cluster } = check(ofClusterSchema, await readSmallJsonIfAny(call), "bad-drain");
  mustBeCluster(api, cluster);
  return beginLeaving(api, call, mode, member, flagOf(query, "dryRun"));
}

async function beginLeaving(
  api: Api,
  call: HttpRequest,
  mode: "drain" | "decommission",
  member: string,
  dryRun: boolean,
): Promise<Response> {
  const cluster = stateOf(api).cluster.name;
  const change: ProposedChange =
    mode === "drain" ? { kind: "drain", member } : { kind: "decommission", member, cluster };
  if (dryRun) {
    const outcome = `${member} would stop being ready, hand over the data that only it has, and ${LAST_STEP[mode]}`;
    return jsonResponse(api, call, dryRunView(member, obstaclesNow(api, call, change, mode), { outcome }));
  }
  return acceptedResponse(api, call, member, await commitDeparture(api, call, change, mode));
}

/** Starts a drain that leaves fewer replicas than usual. All remaining owners must be alive, because none is spare. */
async function shrink(api: Api, call: HttpRequest, member: string): Promise<Response> {
  const alive = new Set<string>(api.members().flatMap(({ id, state }) => (state === "alive" ? [id] : [])));
  const unreachable = ownersOf(stateOf(api)).filter((id) => id !== member && !alive.has(id));
  if (unreachable.length > 0)
    throw refusedBy([
      {
        slug: "too-few-copies",
        message: `${member} is needed while there is no response from ${unreachable.join(", ")}`,
      },
    ]);
  return acceptedResponse(
    api,
    call,
    member,
    await commitDeparture(api, call, { kind: "drain", member, fewerCopies: true }, "shrink"),
  );
}

function acceptedResponse(api: Api, call: HttpRequest, member: string, version: number): Response {
  const headers = { location: `/v1/operations/${PREFIX}${member}` };
  const view = operationOf(api, `${PREFIX}${member}`) ?? { node: member };
  return jsonResponse(api, call, { ...view, version }, { status: 202, headers });
}

const LAST_STEP = { drain: "then leave the cluster", decommission: "then be removed" } as const;

/** `DELETE /cluster/nodes/{id}/drain`: cancels a drain or a decommission. */
export async function cancelDrain(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const member = check(nodeName, id, "bad-node-id");
  const version = await commitChange(api, call, { kind: "drain-cancel", member });
  return jsonResponse(api, call, { node: member, state: "active", version });
}

/** `POST /cluster/leave`: a member that owns nothing yet leaves at once; any other hands over its data first. The body names the
 *  node and the cluster, because a request that comes through a load balancer must not remove whichever node it reaches. */
export async function leaveCluster(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const { node, cluster, fewerCopies } = check(leaveSchema, await readSmallJson(call), "bad-leave");
  mustBeCluster(api, cluster);
  const { members, followers, version: seen } = stateOf(api);
  if (followers.has(node)) {
    const version = await commitChange(api, call, { kind: "remove-follower", follower: node, cluster });
    return jsonResponse(api, call, { node, state: "left", version });
  }
  if (members.get(node)?.state !== "joining")
    return fewerCopies ? shrink(api, call, node) : beginLeaving(api, call, "drain", node, false);
  // The version condition ensures that the member still owns nothing when the change is committed.
  const change: ProposedChange = { kind: "leave", member: node, cluster };
  const version = await commitDeparture(api, call, change, "leave", seen);
  return jsonResponse(api, call, { node, state: "left", version });
}

// ---- removing by force

/** `POST /cluster/nodes/{id}/remove`: removes a member, and says which data may be lost with it. */
export async function removeNode(api: Api, call: HttpRequest, id: string): Promise<Response> {
  return remove(api, call, id, async () => check(removeSchema, await readSmallJson(call), "bad-removal").cluster);
}

/** `DELETE /cluster/leave/{id}?cluster=`: does the same under another path. */
export async function removeByName(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const cluster = parseQuery(call.search).get("cluster");
  return remove(api, call, id, async () => check(removeSchema, { cluster }, "bad-removal").cluster, ["cluster"]);
}

async function remove(
  api: Api,
  call: HttpRequest,
  id: string,
  clusterOf: () => Promise<string>,
  more: readonly string[] = [],
): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun", "evenAlive", ...more]);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const member = check(nodeName, id, "bad-node-id");
  const cluster = await clusterOf();
  mustBeCluster(api, cluster);
  if (stateOf(api).followers.has(member)) return removeFollower(api, call, member, flagOf(query, "dryRun"));
  const change: ProposedChange = { kind: "remove", member, cluster };
  const liveness = flagOf(query, "evenAlive") ? [] : livenessObstacles(api, member);
  const mayBeLost = lossOf(api, member);
  if (flagOf(query, "dryRun")) {
    const obstacles = [...obstaclesNow(api, call, change, "remove"), ...liveness];
    return jsonResponse(api, call, dryRunView(member, obstacles, { mayBeLost }));
  }
  if (liveness.length > 0 && stateOf(api).members.has(member)) throw refusedBy(liveness);
  const version = await commitDeparture(api, call, change, "remove");
  return jsonResponse(api, call, { removed: member, mayBeLost, version });
}

async function removeFollower(api: Api, call: HttpRequest, follower: string, isDryRun: boolean): Promise<Response> {
  const sentence = `${follower} is a follower, so no write is lost with it. It stops when it learns of its removal; its copy of the data stays on its disk`;
  const mayBeLost = { lastHeardAt: null, entriesKnownMissing: 0, sentence };
  if (isDryRun) return jsonResponse(api, call, dryRunView(follower, [], { mayBeLost }));
  const version = await commitChange(api, call, {
    kind: "remove-follower",
    follower,
    cluster: stateOf(api).cluster.name,
  });
  return jsonResponse(api, call, { removed: follower, mayBeLost, version });
}

function livenessObstacles(api: Api, id: string): Obstacle[] {
  const state = api.members().find((member) => member.id === id)?.state;
  // A suspected member may still prove that it is alive.
  if (state !== "alive" && state !== "suspect") return [];
  const message = `gossip reports ${id} as ${state}: drain it, so that nothing is lost, or remove it anyway with --even-alive (in the API, ?evenAlive)`;
  return [{ slug: "node-lives", message }];
}

/** The data that only this member may have, as far as this node can tell. */
function lossOf(api: Api, id: string): Tree {
  const heardAtMs = api.plane.lastSeenAtMs(id);
  const peer = api.replica.status().peers.find(({ node }) => node === id);
  const entriesKnownMissing = peer?.behindEntries ?? null;
  const { node } = api.replica;
  const missing =
    entriesKnownMissing === null
      ? `${node} can't tell how many entries of ${id} it is missing`
      : `${node} is missing ${entriesKnownMissing} entries that ${id} is known to have`;
  const since = heardAtMs === null ? `it never saw ${id} alive` : `it last heard from ${id} at ${rfc3339(heardAtMs)}`;
  const { shards, sentence: ofShards } = lastReplicasAt(stateOf(api), id);
  const sentence = `${missing}; ${since}: writes that ${id} accepted and never replicated are lost with it, unless its data comes back${ofShards}${quorumLossAt(api, stateOf(api), id)}`;
  return { lastHeardAt: heardAtMs === null ? null : rfc3339(heardAtMs), entriesKnownMissing, shards, sentence };
}

// ---- obstacles

function dryRunView(node: string, obstacles: readonly Obstacle[], more: Tree): Tree {
  return {
    node,
    dryRun: true,
    possible: obstacles.length === 0,
    obstacles: obstacles.map((obstacle) => ({ ...obstacle })),
    ...more,
  };
}

/** All obstacles to a change, including the reason for which the command itself would be refused. Throws a ProblemError if the
 *  request itself is invalid: an unknown node, or a version mismatch. */
function obstaclesNow(api: Api, call: HttpRequest, change: ProposedChange, mode: Departure): readonly Obstacle[] {
  const { member } = change as { readonly member: string };
  const result = api.plane.preview(proposalOf(api, call, change));
  if (!result.ok && result.status !== 409)
    throw new ProblemError(result.slug, result.message, { status: result.status });
  const obstacles =
    isDraining(api, member) || stateOf(api).followers.has(member) ? [] : api.plane.obstacles(mode, member);
  if (result.ok || obstacles.some(({ slug }) => slug === result.slug)) return obstacles;
  return [{ slug: result.slug, message: result.message }, ...obstacles];
}

/** Like `agree`, but a refusal names every obstacle, not only the first. The leader also checks beforehand what only the leader
 *  knows. */
async function commitDeparture(
  api: Api,
  call: HttpRequest,
  change: ProposedChange,
  mode: Departure,
  ifVersion?: number,
): Promise<number> {
  const { member } = change as { readonly member: string };
  const isLeader = api.plane.status().role === "leader" && stateOf(api).members.has(member) && !isDraining(api, member);
  const obstacles = isLeader ? api.plane.obstacles(mode, member) : [];
  if (obstacles.length > 0) throw refusedBy(obstacles);
  try {
    return await commitChange(api, call, change, ifVersion);
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    const all = stateOf(api).members.has(member) ? api.plane.obstacles(mode, member) : [];
    throw all.some(({ slug }) => slug === error.slug) ? refusedBy(all) : error;
  }
}

/** A member that is already draining passed the checks when its drain began. */
function isDraining(api: Api, id: string): boolean {
  return stateOf(api).members.get(id)?.state === "draining";
}

function refusedBy(obstacles: readonly Obstacle[]): ProblemError {
  const [first] = obstacles;
  const message = obstacles.map((obstacle) => obstacle.message).join("; ");
  return new ProblemError(first?.slug ?? "refused", message, { status: 409, members: { obstacles } });
}

// ---- progress

const PREFIX = "drain-";

/** What a draining member still has to hand over; only the member itself knows that. Null if the member isn't draining. */
export function departureOf(api: Api, id: string): Tree | null {
  const member = api.plane.state?.members.get(id);
  if (member?.state !== "draining") return null;
  if (id !== api.replica.node) return { lagEntries: null };
  // Nothing can be handed over to nodes that aren't connected.
  const connected = api.replica.status().peers.filter(({ link }) => link === "up");
  const lags = connected.flatMap(({ lagEntries }) => lagEntries ?? []);
  return { lagEntries: lags.length === 0 ? null : Math.max(...lags) };
}

/** The operation with this id, if it is a drain. The committed state remembers former members, so any node can respond. */
export function operationOf(api: Api, id: string): Tree | null {
  const node = id.startsWith(PREFIX) ? id.slice(PREFIX.length) : "";
  const departure = departureOf(api, node);
  const member = api.plane.state?.members.get(node);
  if (member && departure) {
    const { progress, problems } = shardsOfDrain(api, node);
    return {
      id,
      kind: member.afterDrain === "remove" ? "decommission" : "drain",
      state: "running",
      node,
      started: null,
      finished: null,
      progress: { lagEntries: departure.lagEntries ?? null, ...progress },
      problems,
    };
  }
  const former = member ? undefined : api.plane.state?.removed.ids.get(node);
  if (!former) return null;
  const isForced = former.how === "removed" || former.how === "replaced";
  return {
    id,
    kind: former.how === "decommissioned" ? "decommission" : "drain",
    state: isForced ? "failed" : "done",
    node,
    started: null,
    finished: rfc3339(former.atMs),
    progress: { lagEntries: isForced ? null : 0 },
    problems: isForced ? [`${node} was ${former.how} by ${former.by} before it had handed over`] : [],
  };
}

/** `DELETE /v1/operations/{id}`: cancels a drain or a deletion. */
export async function cancelOperation(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const { knowsCluster } = call.caller;
  const operation = knowsCluster ? operationOf(api, id) : null;
  if (operation) call.caller.must("operate", "");
  if (operation?.state === "running") return cancelDrain(api, call, id.slice(PREFIX.length));
  if (!operation) refuseWriteConditions(call, "only a drain has a version");
  const deletion = await api.db.ranges.cancelDeletion(contextOf(call), id);
  if (deletion) return jsonResponse(api, call, deletionView(deletion));
  const isKnown = operation !== null || (knowsCluster && api.replica.repairProgress()?.id === id);
  if (!isKnown)
    throw new ProblemError("not-found", "no such operation at this node: see GET /cluster/nodes for drains");
  throw new ProblemError("not-cancellable", "only a drain or a deletion that is under way can be cancelled", {
    status: 409,
  });
}
