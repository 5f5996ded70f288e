import { type RaftStatus, suffrageIn } from "../../../cluster/control-plane/api.ts";
import type { Member } from "../../../core/metadata/schemas.ts";
import { sorted } from "../../../core/metadata/state.ts";
import type { View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import {
  type BackoffState,
  type CatchUpStatus,
  detoursOf,
  type PeerSync,
  type ReceivedHealthReport,
  type ReplicaStatus,
  Unavailable,
} from "../../../replica/api.ts";
import { LABELS_TAG, nodeLabels, parseReportedLabels } from "../../../runtime/config/node-labels.ts";
import { checksOf, stateOf } from "../../health/checks.ts";
import { agreementOf, agreementView } from "../../health/convergence.ts";
import { brokenLinks } from "../../health/links.ts";
import { raftStatusOf } from "../../health/raft.ts";
import { reachOf } from "../../health/reachability.ts";
import { ownShardsView, replicasOf, shardsSummary } from "../../health/shards.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import type { MemberView } from "../deps.ts";
import { type Api, jsonResponse, noteAct, rfc3339 } from "../handler/api.ts";
import { departureOf } from "./decommission.ts";

// The handlers that show the cluster and its members, as this node sees them.

/** The Raft voters, and whether they have a quorum. */
function quorumView({ voters, leader }: RaftStatus): View {
  // A leader without a majority steps down, and its followers notice that. So a node that knows a leader assumes a quorum.
  return { voters: voters.length, needed: Math.floor(voters.length / 2) + 1, reached: leader !== null };
}

/** `GET /cluster/status`: the cluster as this node sees it, with the node's own log indexes. */
export async function clusterStatus(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const status = api.replica.status();
  const checks = await checksOf(api, status, call.caller);
  const agreement = agreementOf(api, status);
  const homes = shardsSummary(api);
  const raft = raftStatusOf(api, status);
  const { last, committed, first } = raft.indexes;
  const { memory } = api.env;
  return jsonResponse(api, call, {
    state: stateOf(checks),
    dev: api.config.dev ? true : undefined,
    cluster: { id: api.config.cluster.id, name: (api.plane.state ?? api.config).cluster.name },
    node: api.replica.node,
    region: api.replica.region,
    version: api.version,
    memory: memory && { limitBytes: memory.limitBytes, source: memory.source },
    leader: raft.leader,
    term: raft.term,
    quorum: quorumView(raft),
    config: { version: api.plane.state?.version ?? null, hash: api.plane.hash },
    nodes: nodeViews(api, status),
    followers: followerViews(api),
    stats: { commitIndex: committed, lastLogIndex: last, snapshotIndex: first - 1 },
    partitions: status.partitions.length,
    records: status.records + (homes?.records ?? 0),
    digest: status.digest,
    converged: agreement.same === true && homes?.converged !== false,
    homes,
    sameData: agreementView(api, agreement),
    clock: { ...status.clock },
    checks: checks.map((check) => ({ ...check })),
  });
}

/** All members that gossip knows, plus the members and owners in the configuration that gossip has never seen. */
export function nodeViews(api: Api, status: ReplicaStatus): { readonly [name: string]: View | undefined }[] {
  const { owners } = api.replica;
  const owning: ReadonlyMap<string, string> = owners.regions;
  const members = new Map<string, MemberView>(api.members().map((member) => [member.id, member]));
  const peers = new Map<string, PeerSync>(status.peers.map((peer) => [peer.node, peer]));
  const raft = raftStatusOf(api, status);
  const committed = api.plane.state?.members;
  const ids = [...new Set([...owners.all.map(({ id }) => id), ...members.keys(), ...(committed?.keys() ?? [])])].sort();
  return ids.map((id) => {
    const member = members.get(id);
    const region = committed?.get(id)?.region ?? member?.region ?? owning.get(id) ?? null;
    const isSelf = id === api.replica.node;
    return {
      id,
      region,
      zone: member?.meta.get("zone") ?? null,
      labels: parseReportedLabels(member?.meta.get(LABELS_TAG)),
      state: member?.state ?? "unknown",
      self: isSelf ? true : undefined,
      owner: owning.has(id),
      role: suffrageIn(raft, id),
      leader: raft.leader === id ? true : undefined,
      memberState: committed?.get(id)?.state ?? null,
      afterDrain: committed?.get(id)?.afterDrain ?? null,
      joinedAt: joinedAtOf(committed?.get(id)),
      certificateExpiresAt: certificateExpiryOf(committed?.get(id)),
      departure: departureOf(api, id) ?? undefined,
      actor: isSelf ? status.actor : (member?.meta.get("actor") ?? null),
      addresses: addressViews(member, peers.get(id)),
      incarnation: member?.incarnation ?? null,
      since: member ? rfc3339(member.sinceMs) : null,
      rttMs: member?.rttMs ?? null,
      estimatedRttMs: member?.estimatedRttMs ?? null,
      directLoss: member?.directLoss ?? null,
      phi: peers.get(id)?.phi ?? null,
      gray: peers.has(id) ? [...(peers.get(id)?.gray ?? [])] : undefined,
      accusers: [...(member?.accusers ?? [])],
      version: isSelf ? api.version : (member?.meta.get("version") ?? null),
      lag: peers.has(id) ? lagView(peers.get(id)) : undefined,
      detours: isSelf
        ? detoursOf(owners, status.peers).map((detour) => ({ ...detour }))
        : reportedDetours(api, peers.get(id)),
      shardsNotReady: isSelf && api.plane.state?.homes.size ? api.placement?.shards.notReady().length : undefined,
      objectsMissingFiles: isSelf ? api.chunks?.figures()?.incomplete || undefined : undefined,
      condition: isSelf ? undefined : reportView(api.others.reports.get(id)),
    };
  });
}

/** Undefined in a cluster without followers. */
function followerViews({ plane, others, upstream, replica, config }: Api): View | undefined {
  if (!plane.state?.followers.size) return undefined;
  const isLinked = (id: string): boolean | null => {
    if (!upstream) return others.followers.isLinkedHere(id);
    return id === replica.node ? upstream.node !== null : null;
  };
  const ownLabels = nodeLabels.show(config.settings["node.labels"]);
  return sorted(plane.state.followers).map((follower) => ({
    id: follower.id,
    region: follower.region,
    labels: parseReportedLabels(follower.id === replica.node ? ownLabels : others.reports.get(follower.id)?.labels),
    joinedAt: rfc3339(follower.joinedAtMs),
    certificateExpiresAt: certificateExpiryOf(follower),
    linked: isLinked(follower.id),
    condition: reportView(others.reports.get(follower.id)),
  }));
}

function certificateExpiryOf(member: Pick<Member, "certificate"> | undefined): string | undefined {
  return member?.certificate && rfc3339(member.certificate.untilMs);
}

/** Null for the members that bootstrapped the cluster, because the bootstrap has no timestamp, and for nodes that are not members. */
function joinedAtOf(member: Readonly<Member> | undefined): string | null {
  return member && member.joinedAtMs > 0 ? rfc3339(member.joinedAtMs) : null;
}

function addressViews(member: MemberView | undefined, peer: PeerSync | undefined): View {
  return {
    gossip: member?.gossipAddress || null,
    client: member?.meta.get("client") ?? null,
    peer: peer?.address ?? member?.meta.get("peer") ?? null,
  };
}

/** A node's latest health report; null if it never sent one. */
function reportView(report: ReceivedHealthReport | undefined): View {
  if (!report) return null;
  const { atMs, checks, load, detours: _, labels: _labels, ...rest } = report;
  return { asOf: rfc3339(atMs), ...rest, load: load && { ...load }, checks: checks.map((check) => ({ ...check })) };
}

/** Null for a peer that is silent, because its last report may name detours that have ended. */
function reportedDetours(api: Api, peer: PeerSync | undefined): View {
  const report = peer && !peer.isSilent && api.others.reports.get(peer.node);
  return report ? (report.detours ?? []).map((detour) => ({ ...detour })) : null;
}

/** Log entries that still have to go to the peer, and to come from it; null if unknown. */
function lagView(peer: PeerSync | undefined): View {
  if (!peer) return null;
  const { link, lagEntries, behindEntries, stalenessMs, via } = peer;
  return {
    link,
    to: lagEntries,
    from: behindEntries,
    stalenessMs: stalenessMs && Math.ceil(stalenessMs),
    via: via ?? undefined,
  };
}

/** `GET /cluster/nodes`, and `/cluster/peers`, which leaves out this node. */
export function listNodes(api: Api, call: HttpRequest, who: "all" | "others"): Response {
  checkParameters(parseQuery(call.search), []);
  const nodes = nodeViews(api, api.replica.status());
  return jsonResponse(api, call, { nodes: nodes.filter(({ id }) => who === "all" || id !== api.replica.node) });
}

export function getNode(api: Api, call: HttpRequest, id: string): Response {
  checkParameters(parseQuery(call.search), []);
  const node = nodeViews(api, api.replica.status()).find((view) => view.id === id);
  if (!node)
    throw new ProblemError("not-found", `no node ${JSON.stringify(id.slice(0, 80))} here: see GET /cluster/nodes`);
  return jsonResponse(api, call, node);
}

/** `GET /cluster/rtt?to=&from=`: the round trip between two members. `from` is this node by default. */
export function roundTrip(api: Api, call: HttpRequest): Response {
  const query = parseQuery(call.search);
  checkParameters(query, ["from", "to"]);
  const [from, to] = [query.get("from") ?? api.replica.node, query.get("to") ?? ""];
  const members = new Map<string, MemberView>(api.members().map((member) => [member.id, member]));
  for (const name of [from, to])
    if (!members.has(name))
      throw new ProblemError(
        "not-found",
        `no member ${JSON.stringify(name.slice(0, 80))} here: see GET /cluster/nodes`,
      );
  const measuredMs = from === api.replica.node ? (members.get(to)?.rttMs ?? null) : null;
  return jsonResponse(api, call, { from, to, estimatedMs: api.estimateRttMs(from, to), measuredMs });
}

// ---- anti-entropy

/** `POST /cluster/sync`: runs a round of anti-entropy with every reachable peer, and responds when it is done. */
export async function runSync(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  if (api.replica.status().disk.level === "full")
    throw new Unavailable("disk-full", "this node can't sync, because its disk is full: free some space first");
  noteAct(api, call, "sync");
  await Promise.all(replicasOf(api).map((replica) => replica.syncNow()));
  return jsonResponse(api, call, syncView(api, api.replica.status()));
}

/** `GET /cluster/sync/status`: if all owners have equal digests, they have converged. */
export function syncStatus(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  return jsonResponse(api, call, syncView(api, api.replica.status()));
}

function syncView(api: Api, status: ReplicaStatus): View {
  const agreement = agreementOf(api, status);
  const isOfNode = api.shard.number === 0;
  return {
    node: api.replica.node,
    digest: status.digest,
    records: status.records,
    converged: agreement.same === true && !(isOfNode && shardsSummary(api)?.converged === false),
    shards: isOfNode ? ownShardsView(api) : undefined,
    sameData: agreementView(api, agreement),
    queuedWrites: status.queueDepth,
    earlyEntries: status.earlyEntries,
    catchUp: status.catchUp && catchUpView(status.catchUp),
    peers: status.peers.map((peer) => ({
      node: peer.node,
      region: peer.region,
      link: peer.link,
      reason: peer.reason,
      since: peer.sinceMs === undefined ? undefined : rfc3339(peer.sinceMs),
      copies: peer.copies && waitingView(peer.copies),
      address: peer.address,
      lastSync: peer.lastSyncMs === null ? null : rfc3339(peer.lastSyncMs),
      differences: peer.lastSyncMs === null ? null : peer.differences,
      sumDifferences: peer.lastSyncMs === null ? null : peer.sumDifferences,
      lag: lagView(peer),
      sentBytes: peer.sentBytes,
      receivedBytes: peer.receivedBytes,
      rttMs: peer.rttMs,
    })),
  };
}

/** The partitions that arrive as snapshots, and their progress. */
function catchUpView({ sinceMs, waiting, ...stats }: CatchUpStatus): View {
  return {
    since: rfc3339(sinceMs),
    ...stats,
    waiting: waiting.map((what) => ({ for: what.for, ...waitingView(what) })),
  };
}

function waitingView({ reason, sinceMs }: BackoffState): { readonly reason: string; readonly since: string } {
  return { reason, since: rfc3339(sinceMs) };
}

/** `GET /cluster/gossip/seeds`: the sources that are queried for seeds. Seeds that are configured as plain addresses are not
 *  listed. */
export function listSeedSources(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const items = api.seedSources().map((source) => ({ ...source, addresses: [...source.addresses] }));
  return jsonResponse(api, call, { node: api.replica.node, items });
}

/** `GET /cluster/reach`: which regions can reach which others. */
export function reach(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const reaches = reachOf(api.members(), brokenLinks(api, api.replica.status()));
  const unknown = reaches.filter(({ state }) => state === "unknown").map(({ from, to }) => `${from} to ${to}`);
  return jsonResponse(api, call, {
    node: api.replica.node,
    reach: reaches.map((pair) => ({ ...pair })),
    note:
      unknown.length === 0
        ? undefined
        : `gossip gives this node too little information about ${unknown.join(", ")}: query a node there`,
  });
}
