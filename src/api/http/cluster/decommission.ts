import { ProblemError } from "../../../core/kernel/problem-error.ts";
import type { Going, Obstacle } from "../../../core/metadata/removal-checks.ts";
import { name as nodeName } from "../../../core/metadata/schemas.ts";
import { ownersOf } from "../../../core/metadata/state.ts";
import { check, type View } from "../../../db/api.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse, rfc3339 } from "../handler/api.ts";
import {
  agree,
  checkWrite,
  elsewhere,
  mustBeCluster,
  type ProposedChange,
  readSmallJson,
  readSmallJsonIfAny,
  stateOf,
  wishOf,
} from "../handler/control.ts";
import { leaveSchema, ofClusterSchema, removeSchema } from "../handler/schemas.ts";
import { deletionView } from "../records/deleting.ts";
import { contextOf } from "../request/context.ts";
import { lastCopiesAt, quorumLossAt, shardsOfDrain } from "./decommission-shards.ts";

// Ways for members to leave the cluster: after handing over their data (drain, decommission, leave), or by force (remove).

type Tree = { readonly [name: string]: View | undefined };

// ---- leaving after a handover

/** `POST /cluster/nodes/{id}/drain` and `…/decommission`: answers 202 with the place where progress is shown. */
export async function startLeaving(
  api: Api,
  call: HttpRequest,
  going: "drain" | "decommission",
  id: string,
): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun"]);
  const other = elsewhere(api, call);
  if (other) return other;
  const member = check(nodeName, id, "bad-node-id");
  const { cluster } = check(ofClusterSchema, await readSmallJsonIfAny(call), "bad-drain");
  mustBeCluster(api, cluster);
  return beginLeaving(api, call, going, member, flagOf(query, "dryRun"));
}

async function beginLeaving(
  api: Api,
  call: HttpRequest,
  going: "drain" | "decommission",
  member: string,
  dryRun: boolean,
): Promise<Response> {
  const cluster = stateOf(api).cluster.name;
  const ask: ProposedChange = going === "drain" ? { kind: "drain", member } : { kind: "decommission", member, cluster };
  if (dryRun) {
    const outcome = `${member} would take nothing new, hand over what only it has, and ${LAST_STEP[going]}`;
    return jsonResponse(api, call, dryView(member, obstaclesNow(api, call, ask, going), { outcome }));
  }
  return underWay(api, call, member, await agreeToGo(api, call, ask, going));
}

/** Begins a drain that leaves fewer copies than usual. Each of them must be there, because none is spare. */
async function shrink(api: Api, call: HttpRequest, member: string): Promise<Response> {
  const alive = new Set<string>(api.members().flatMap(({ id, state }) => (state === "alive" ? [id] : [])));
  const away = ownersOf(stateOf(api)).filter((id) => id !== member && !alive.has(id));
  if (away.length > 0)
    throw refusedBy([
      { slug: "too-few-copies", message: `${member} is needed while there is no answer from ${away.join(", ")}` },
    ]);
  return underWay(
    api,
    call,
    member,
    await agreeToGo(api, call, { kind: "drain", member, fewerCopies: true }, "shrink"),
  );
}

function underWay(api: Api, call: HttpRequest, member: string, version: number): Response {
  const headers = { location: `/v1/operations/${PREFIX}${member}` };
  const view = operationOf(api, `${PREFIX}${member}`) ?? { node: member };
  return jsonResponse(api, call, { ...view, version }, { status: 202, headers });
}

const LAST_STEP = { drain: "leave the cluster then", decommission: "be removed then" } as const;

/** `DELETE /cluster/nodes/{id}/drain`: cancels a drain or a decommission. */
export async function cancelDrain(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const other = elsewhere(api, call);
  if (other) return other;
  const member = check(nodeName, id, "bad-node-id");
  const version = await agree(api, call, { kind: "drain-cancel", member });
  return jsonResponse(api, call, { node: member, state: "active", version });
}

/** `POST /cluster/leave`: a member that owns nothing yet leaves at once; any other hands over its data first. The body names the
 *  node and the cluster, because a request that comes through a load balancer must not remove whichever node it reaches. */
export async function leaveCluster(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const other = elsewhere(api, call);
  if (other) return other;
  const { node, cluster, fewerCopies } = check(leaveSchema, await readSmallJson(call), "bad-leave");
  mustBeCluster(api, cluster);
  const { members, followers, version: seen } = stateOf(api);
  if (followers.has(node)) {
    const version = await agree(api, call, { kind: "remove-follower", follower: node, cluster });
    return jsonResponse(api, call, { node, state: "left", version });
  }
  if (members.get(node)?.state !== "joining")
    return fewerCopies ? shrink(api, call, node) : beginLeaving(api, call, "drain", node, false);
  // The condition makes sure that the member still owns nothing when that is agreed.
  const ask: ProposedChange = { kind: "leave", member: node, cluster };
  const version = await agreeToGo(api, call, ask, "leave", seen);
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
  const other = elsewhere(api, call);
  if (other) return other;
  const member = check(nodeName, id, "bad-node-id");
  const cluster = await clusterOf();
  mustBeCluster(api, cluster);
  if (stateOf(api).followers.has(member)) return removeFollower(api, call, member, flagOf(query, "dryRun"));
  const ask: ProposedChange = { kind: "remove", member, cluster };
  const living = flagOf(query, "evenAlive") ? [] : livingOf(api, member);
  const mayBeLost = lossOf(api, member);
  if (flagOf(query, "dryRun")) {
    const obstacles = [...obstaclesNow(api, call, ask, "remove"), ...living];
    return jsonResponse(api, call, dryView(member, obstacles, { mayBeLost }));
  }
  if (living.length > 0 && stateOf(api).members.has(member)) throw refusedBy(living);
  const version = await agreeToGo(api, call, ask, "remove");
  return jsonResponse(api, call, { removed: member, mayBeLost, version });
}

async function removeFollower(api: Api, call: HttpRequest, follower: string, isDryRun: boolean): Promise<Response> {
  const sentence = `${follower} is a follower, so no write is lost with it. It stops when it hears of its removal; its copy of the data stays on its disk`;
  const mayBeLost = { lastHeardAt: null, entriesKnownMissing: 0, sentence };
  if (isDryRun) return jsonResponse(api, call, dryView(follower, [], { mayBeLost }));
  const version = await agree(api, call, { kind: "remove-follower", follower, cluster: stateOf(api).cluster.name });
  return jsonResponse(api, call, { removed: follower, mayBeLost, version });
}

function livingOf(api: Api, id: string): Obstacle[] {
  const state = api.members().find((member) => member.id === id)?.state;
  // A suspected member may still prove that it is alive.
  if (state !== "alive" && state !== "suspect") return [];
  const message = `gossip holds ${id} for ${state}: drain it, so that nothing is lost; with --even-alive (in the API, ?evenAlive) it is removed all the same`;
  return [{ slug: "node-lives", message }];
}

/** The data that only this member may have, as far as this node can tell. */
function lossOf(api: Api, id: string): Tree {
  const heardAtMs = api.plane.heardAtMs(id);
  const peer = api.replica.status().peers.find(({ node }) => node === id);
  const entriesKnownMissing = peer?.behindEntries ?? null;
  const { node } = api.replica;
  const lacks =
    entriesKnownMissing === null
      ? `${node} can't tell how far it had come with ${id}`
      : `${node} knows of ${entriesKnownMissing} entries that ${id} has and it lacks`;
  const since =
    heardAtMs === null ? `it never heard of ${id} as alive` : `it last heard of ${id} at ${rfc3339(heardAtMs)}`;
  const { shards, sentence: ofShards } = lastCopiesAt(stateOf(api), id);
  const sentence = `${lacks}; ${since}: writes that ${id} took and passed on to nobody are lost with it, unless its data comes back${ofShards}${quorumLossAt(api, stateOf(api), id)}`;
  return { lastHeardAt: heardAtMs === null ? null : rfc3339(heardAtMs), entriesKnownMissing, shards, sentence };
}

// ---- obstacles

function dryView(node: string, obstacles: readonly Obstacle[], more: Tree): Tree {
  return {
    node,
    dryRun: true,
    possible: obstacles.length === 0,
    obstacles: obstacles.map((one) => ({ ...one })),
    ...more,
  };
}

/** All obstacles to a change, including the reason for which the command itself would be refused. Throws a ProblemError if the
 *  request is wrong in itself: an unknown node, or another version. */
function obstaclesNow(api: Api, call: HttpRequest, ask: ProposedChange, going: Going): readonly Obstacle[] {
  const { member } = ask as { readonly member: string };
  const result = api.plane.preview(wishOf(api, call, ask));
  if (!result.ok && result.status !== 409)
    throw new ProblemError(result.slug, result.message, { status: result.status });
  const found = isUnderWay(api, member) || stateOf(api).followers.has(member) ? [] : api.plane.obstacles(going, member);
  if (result.ok || found.some(({ slug }) => slug === result.slug)) return found;
  return [{ slug: result.slug, message: result.message }, ...found];
}

/** Like `agree`, but a refusal names every obstacle, not only the first. The leader also checks beforehand what only the leader
 *  knows. */
async function agreeToGo(
  api: Api,
  call: HttpRequest,
  ask: ProposedChange,
  going: Going,
  ifVersion?: number,
): Promise<number> {
  const { member } = ask as { readonly member: string };
  const leads = api.plane.status().role === "leader" && stateOf(api).members.has(member) && !isUnderWay(api, member);
  const found = leads ? api.plane.obstacles(going, member) : [];
  if (found.length > 0) throw refusedBy(found);
  try {
    return await agree(api, call, ask, ifVersion);
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    const all = stateOf(api).members.has(member) ? api.plane.obstacles(going, member) : [];
    throw all.some(({ slug }) => slug === error.slug) ? refusedBy(all) : error;
  }
}

/** A member that is already draining passed the checks when its drain began. */
function isUnderWay(api: Api, id: string): boolean {
  return stateOf(api).members.get(id)?.state === "draining";
}

function refusedBy(obstacles: readonly Obstacle[]): ProblemError {
  const [first] = obstacles;
  const message = obstacles.map((one) => one.message).join("; ");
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
  const there = api.replica.status().peers.filter(({ link }) => link === "up");
  const lags = there.flatMap(({ lagEntries }) => lagEntries ?? []);
  return { lagEntries: lags.length === 0 ? null : Math.max(...lags) };
}

/** The operation with this id, if it is a drain. The agreed state remembers former members, so any node can answer. */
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
  const deletion = await api.db.ranges.cancelDeletion(contextOf(call), id);
  if (deletion) return jsonResponse(api, call, deletionView(deletion));
  const isKnown = operation !== null || (knowsCluster && api.replica.repairProgress()?.id === id);
  if (!isKnown)
    throw new ProblemError("not-found", "no such operation at this node: see GET /cluster/nodes for drains");
  throw new ProblemError("not-cancellable", "only a drain or a deletion that is under way can be cancelled", {
    status: 409,
  });
}
