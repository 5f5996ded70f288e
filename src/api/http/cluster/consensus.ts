import { name as nodeName } from "../../../core/metadata/schemas.ts";
import { check, clientAddressOf, type View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { formatAddress } from "../../../runtime/env/env.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse, noteAct } from "../handler/api.ts";
import { checkWrite, commitChange, redirectToLeader } from "../handler/control.ts";

// The handlers about Raft: its leader, its state and its snapshots, and the maintenance of members.

const NO_RAFT_LOG = "this node is a follower, which has no Raft log: ask a member";

/** `GET /cluster/leader`: the leader that this node knows. */
export function getLeader(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { leader, term, node } = api.plane.status();
  if (leader === null)
    throw new ProblemError(
      "leader-unknown",
      "this node knows of no leader: an election is under way, or no majority of the voters responds. Reads and writes of data continue without a leader",
    );
  const address = clientAddressOf(api, leader);
  const region = api.plane.state?.members.get(leader)?.region ?? null;
  const view = { leader, term, region, client: address && formatAddress(address), self: leader === node };
  return jsonResponse(api, call, view);
}

/** `GET /cluster/consensus`: the state of Raft as this node sees it. */
export function getConsensus(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { plane } = api;
  const status = plane.status();
  const { node, state, reason, role, term, leader, voters, outgoingVoters, learners, indexes, followers } = status;
  const { proposalMs, saveMs, snapshotMs, ...figures } = status.figures;
  const settings = plane.state?.autopilot;
  return jsonResponse(api, call, {
    node,
    state,
    reason: api.upstream ? NO_RAFT_LOG : reason,
    role,
    term,
    leader,
    voters,
    outgoingVoters,
    learners,
    indexes: { ...indexes, snapshot: indexes.first - 1 },
    followers: followers.map((follower): View => ({ ...follower })),
    links: plane.links().map((link): View => ({ ...link })),
    figures: { ...figures, proposalMs: { ...proposalMs }, saveMs: { ...saveMs }, snapshotMs: { ...snapshotMs } },
    autopilot: settings ? { ...settings, advice: plane.advice } : null,
    config: { version: plane.state?.version ?? null, hash: plane.hash },
  });
}

/** `POST /cluster/snapshot`: takes a snapshot of this node's own Raft log. */
export async function takeSnapshot(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  if (api.upstream) throw new ProblemError("wrong-state", NO_RAFT_LOG, { status: 409 });
  const { index, bytes, isNew } = await api.plane.snapshot();
  noteAct(api, call, "snapshot", { index, bytes, isNew });
  return jsonResponse(api, call, { node: api.replica.node, index, bytes, isNew });
}

/** `PUT` and `DELETE /cluster/nodes/{id}/maintenance`: a node in maintenance keeps the data it owns, but should get no requests. */
export async function setMaintenance(api: Api, call: HttpRequest, id: string, on: boolean): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const member = check(nodeName, id, "bad-node-id");
  const version = await commitChange(api, call, { kind: "maintenance", member, on });
  return jsonResponse(api, call, { node: member, state: on ? "maintenance" : "active", version });
}
