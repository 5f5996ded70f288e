import { type GossipHost, startGossip } from "../../gossip/drivers/gossip-host.ts";
import { Gateways } from "../api/gateway/gateways.ts";
import { conditionOf } from "../api/health/checks.ts";
import { type App, makeApp, serveClients } from "../api/http/app.ts";
import type { HttpDeps, PeerNodes } from "../api/http/deps.ts";
import type { ApiParts } from "../api/http/handler/api.ts";
import { servePostgres } from "../api/postgres/listener.ts";
import { openBackups } from "../cluster/backup/create/node-backups.ts";
import type { Invitations } from "../cluster/bootstrap/invitations.ts";
import { ControlPlane } from "../cluster/control-plane/control-plane.ts";
import { serveMemberFeed } from "../cluster/followers/member-feed.ts";
import { type MemberList, RelayedMembers } from "../cluster/followers/relayed-members.ts";
import { Upstream, type UpstreamOptions } from "../cluster/followers/upstream.ts";
import { openPlacement, type Placement } from "../cluster/placement/placement.ts";
import { EVERYWHERE } from "../cluster/placement/shard-map.ts";
import { keysOf } from "../cluster/placement/shards/bucket-keys.ts";
import { MemoryBudget } from "../cluster/placement/shards/memory-budget.ts";
import { openEditing } from "../cluster/placement/shards/open-documents.ts";
import type { RaftSettings } from "../cluster/raft-driver/settings.ts";
import { Policies } from "../core/conflicts/policy.ts";
import type { Member } from "../core/metadata/schemas.ts";
import type { QueryBackend } from "../db/sql/backend.ts";
import { ClusterQueries } from "../db/sql/homes/cluster-queries.ts";
import type { NodeId } from "../kernel/ids.ts";
import { sizesOf } from "../kernel/memory-sizes.ts";
import { Chunks } from "../replica/chunks/chunks.ts";
import type { Engines } from "../replica/documents/engines.ts";
import { BucketKeys } from "../replica/encryption/bucket-keys.ts";
import { Replica } from "../replica/replica.ts";
import { ConflictResolver } from "../replica/resolver/resolver.ts";
import { DeltaRowStore } from "../replica/rows/delta-rows.ts";
import { finalHandoff } from "../replica/status/final-handoff.ts";
import { HealthReports } from "../replica/status/health-reports.ts";
import { ReadForwarder } from "../replica/status/read-forwarding.ts";
import { ReplicaSet } from "../replica/types/replica-set.ts";
import type { ReplicaOptions, Tuning } from "../replica/wiring.ts";
import { within } from "../runtime/async/timeout.ts";
import { electionTimes } from "../runtime/config/election.ts";
import { nodeLabels } from "../runtime/config/node-labels.ts";
import { takeOver } from "../runtime/config/reload.ts";
import type { Values } from "../runtime/config/settings.ts";
import type { Changed, Config, Reloaded } from "../runtime/config/types.ts";
import { type Address, type Env, formatAddress, type LineFiles, type Listener, type Log } from "../runtime/env/env.ts";
import { type ShapedNetwork, shapeEnv } from "../runtime/env/network-shaping.ts";
import { listen } from "../security/audit/cluster-events.ts";
import { AuditLog } from "../security/audit/log.ts";
import { MemoryFiles } from "../security/audit/memory-files.ts";
import { Issuers } from "../security/oidc/issuers.ts";
import { hostsOf, type Keychain } from "../security/pki/keychain.ts";
import { CredentialRotation } from "../security/pki/rotation.ts";
import { type Closer, closeAll } from "../storage/close-all.ts";
import { dispatchGossipEvents, onLiveMember, peerReportsOf } from "./gossip-events.ts";
import { GossipState } from "./gossip-state.ts";
import { publishTags, watchElectionTimes } from "./gossip-tags.ts";
import { checkLabelsFit, gossipConfig, Members, metaOf, neighboursOf, peerAddressOf, Regions } from "./member-meta.ts";
import { openProtocolParts } from "./protocol-parts.ts";

// The composition root of a node, and the order of its startup and shutdown.

/** How long a stopping node waits for its leave message to spread. */
const LEAVE_MS = 5_000;

export interface RunningNode {
  /** A follower has only the client address. */
  readonly addresses: { readonly client: Address; readonly gossip?: Address; readonly peer?: Address };
  /** The parts that serve requests, for the simulator's checkers and for tests. */
  readonly replica: Replica;
  readonly chunks: Chunks;
  readonly placement: Placement;
  /** A member has `gossip`, and a follower has `upstream`. */
  readonly gossip: GossipHost | null;
  readonly upstream: Upstream | undefined;
  readonly plane: ControlPlane;
  /** Resolves when the node is no longer a member and has handed over its data: then stop it. */
  readonly gone: Promise<string>;
  /** Resolves with a reason when the node had to stop by itself (storage failed, or a state was impossible). */
  readonly failed: Promise<string>;
  /** Reads the settings again (src/node/node.ts). */
  readonly reload: (requester: ReloadRequester) => Reloaded;
  /** Leaves the pool, ends all connections, saves what the next start would have to compute, and releases the disk. */
  stop(): Promise<void>;
}

export interface NodeExtras {
  /** The program's version, as reported to other nodes. Only a real process has one. */
  readonly version?: string;
  /** Needed if the cluster has its own certificate authority. */
  readonly keychain?: Keychain | undefined;
  /** The pages that the client port serves to browsers (HttpDeps). */
  readonly pages?: HttpDeps["pages"];
  /** Hash of the administrator's token in the data directory (HttpDeps). */
  readonly diskTokenHash?: () => Uint8Array;
  /** Where the libraries of documents run; by default in the node's own thread. */
  readonly engines?: Engines;
  /** Stores tables and runs SQL over them. Without it there are no tables. */
  readonly queries?: QueryBackend;
  /** Files of the audit log. Without them the log is in memory. */
  readonly auditFiles?: LineFiles;
  /** Admits nodes that have the cluster's secret. */
  readonly invitations?: Invitations | undefined;
  /** For simulations of long periods. No setting changes it. */
  readonly tuning?: Tuning;
  readonly raft?: Partial<RaftSettings>;
  /** For simulations of upgrades: the newest feature level that the node supports. */
  readonly levelKnown?: number;
  /** Reads the settings again from the file and the environment, and checks them. */
  readonly reread?: () => Values;
  /** For a node that only reads a backup: no policy resolves the conflicts of its data without a home. */
  readonly keepsConflicts?: boolean;
}

/** Opens the replica of the data without a home, and the port at which peers reach it. */
async function openReplica(
  options: ReplicaOptions,
  { tuning }: NodeExtras,
  closers: Closer[],
): Promise<{ readonly replica: Replica; readonly peer: Listener | null }> {
  const replica = await Replica.open({ ...options, ...(tuning && { tuning }) });
  closers.push(() => replica.stop());
  const { env, config, owners } = options;
  if (owners.isFollower) return { replica, peer: null };
  const peer = await env.network.listen(config.peer.bind, (stream) => replica.peerListener.accept(stream), "peers");
  closers.push(() => peer.close());
  return { replica, peer };
}

/** The only place where all parts are connected: (configuration, Env) → node. The simulator runs the same function. */
export async function startNode(config: Config, outerEnv: Env, extras: NodeExtras = {}): Promise<RunningNode> {
  const owners = new ReplicaSet(config.node.id, config.cluster.owners);
  const following = config.cluster.start.kind === "follower" ? config.cluster.start : null;
  owners.isFollower = following !== null;
  const store = new DeltaRowStore(await outerEnv.disk.openStore(config.node.dataDir), sizesOf(outerEnv));
  const regions = new Regions(config);
  const shaped = config.dev ? shapeEnv(outerEnv, config.node.region, (at) => regions.of(at)) : undefined;
  const env: Env = { ...outerEnv, network: shaped?.network ?? outerEnv.network };
  const [failed, fail] = deferred();
  const [gone, leave] = deferred();
  const closers: Closer[] = [() => store.close()];
  const bucketKeys = new BucketKeys(env, fail);
  try {
    let gossip: GossipHost | null = null;
    const relayed = following && new RelayedMembers(env.clock, config.node.id, following);
    const memberList = (): MemberList | null => relayed ?? gossip;
    let reached: () => Member["addresses"] | null = () => null;
    const policies = new Policies(() => null);
    const memoryBudget = new MemoryBudget(config, sizesOf(env));
    const reach = reachBy(memberList, shaped);
    const ofReplica = { config: memoryBudget.everywhere, owners, policies, env, ...reach, onFailure: fail };
    const { replica, peer } = await openReplica({ ...ofReplica, store: bucketKeys.over(store) }, extras, closers);
    const members = new Members(memberList, env, regions);
    const onGone = (why: string): void => void finalHandoff(env, replica, why).then(leave);
    const askNode: PeerNodes["askNode"] = (...args) => others.askNode(...args);
    const chunks = new Chunks({ config, env, replica, askNode, blobs: env.disk.openBlobs(config.node.dataDir) });
    closers.push(() => chunks.stop());
    const plane = await openPlane(config, env, {
      replica,
      chunks,
      extras,
      fail,
      onGone,
      memberList,
      addresses: () => reached(),
      hasShards: () => !served.placement.shards.isEmpty,
    });
    followPolicies({ policies, plane, replica, env }, extras, closers);
    const below = { config, env, extras, replica, plane, bucketKeys, memberList, gossip: () => gossip };
    const served: Served = openServed({ ...below, chunks, policies, memoryBudget, reach, store, fail }, closers);
    const { placement } = served;
    const audit = await openAudit({ config, env, extras }, closers);
    const backups = openBackups({ ...below, config: memoryBudget.everywhere, store, placement, chunks }, closers);
    const reload = reloadOf({ config, reread: extras.reread, audit, log: env.log });
    const upstream = openFollowing({ ...below, placement, members }, relayed, onGone);
    const parts = { ...below, ...served, audit, backups, members, shaped, reload, chunks, upstream };
    const rotation = startCredentialRotation(parts, upstream ? (why) => upstream.expel(why) : onGone, closers);
    const { app, gateways, healthReports, access, ports, others } = openProtocols({ ...parts, rotation }, closers);
    ports.whyClosed = "opening its ports";
    const client = await serveClients(config, env, app);
    ports.add("client", client);
    if (peer) ports.add("peer", peer);
    closers.push(listen(audit, { ...parts, healthReports }), () => client.close());
    closers.push(await servePostgres(config.postgres, env, served.queries, access, ports));
    const meta = metaOf(config, replica.actor(), { client, peer }, env.sha256).set("version", versionOf(extras));
    await placement.chunks.open(config, env);
    if (relayed) relayed.setOwnMeta(meta);
    else {
      for (const tag of await gateways.open(closers)) meta.set(...tag);
      const started = await joinPool({ ...parts, rotation, fail }, meta, closers);
      gossip = started;
      reached = () => ({ ...reachedAt(meta), gossip: formatAddress(started.local) });
    }
    startReplication(parts, healthReports, closers);
    access.memberships.start();
    ports.whyClosed = undefined;
    const addresses = { client: client.local, ...(gossip && peer && { gossip: gossip.local, peer: peer.local }) };
    env.log.info("node.started", { ...formatAddresses(addresses), ...formatMemory(env) });
    const stop = (): Promise<void> => closeAll(closers.splice(0).reverse());
    return { addresses, replica, chunks, placement, gossip, upstream, plane, gone, failed, reload, stop };
  } catch (error) {
    await closeAll(closers.splice(0).reverse(), [error]);
    throw error;
  }
}

/** On a follower, connects to its upstream. On a member, serves followers as their upstream. */
function openFollowing(
  parts: Pick<HttpParts, "env" | "plane" | "replica" | "placement" | "members">,
  relayed: RelayedMembers | null,
  onGone: PlaneParts["onGone"],
): Upstream | undefined {
  const { env, plane, replica, members } = parts;
  const { links } = parts.placement;
  if (!relayed) return void serveMemberFeed({ env, plane, links, members });
  const onAlive: UpstreamOptions["onAlive"] = (node, meta) => onLiveMember(parts, node, meta);
  return new Upstream({ env, plane, replica, links, following: relayed.following, members: relayed, onAlive, onGone });
}

async function joinPool(
  parts: Omit<HttpParts, "others"> & Pick<PlaneParts, "fail">,
  meta: ReadonlyMap<string, string>,
  closers: Closer[],
): Promise<GossipHost> {
  const { config, env, replica, placement, plane, rotation, members } = parts;
  checkLabelsFit(meta);
  const memory = new GossipState(replica, env, config.gossip);
  closers.push(async () => memory.stop());
  const gossip = await startGossip({
    env,
    config: gossipConfig(config, memory),
    meta,
    onEvent: (event) => dispatchGossipEvents(event, { ...parts, memory }),
  });
  closers.push(() => gossip.close(), publishTags(plane, rotation, env, meta, gossip, placement.chunks));
  closers.push(watchElectionTimes(config, { plane, members, gossip }, env.log));
  // Other members learn of the leave within a gossip round or two; any that miss it will find out by probing.
  closers.push(() => within(env, LEAVE_MS, gossip.leave()));
  return gossip;
}

function startReplication(
  { replica, plane, memberList, upstream }: Pick<HttpParts, "replica" | "plane" | "memberList" | "upstream">,
  healthReports: HealthReports,
  closers: Closer[],
): void {
  replica.readiness.peerReports = peerReportsOf({ member: (node) => memberList()?.member(node) }, healthReports);
  plane.whenOpen(() => {
    replica.start();
    healthReports.start();
    healthReports.reportWhenReady();
  });
  upstream?.start();
  closers.push(() => upstream?.stop());
  closers.push(() => replica.passSharesBeforeStop());
}

function reachBy(gossip: () => MemberList | null, shaped: ShapedNetwork | undefined): Reach {
  return {
    gossipedAddress: (node) => peerAddressOf(gossip(), node),
    gossipedLoss: (node) => gossip()?.member(node)?.directLoss ?? null,
    attribute: (stream, region) => shaped?.attribute(stream, region),
  };
}

const formatAddresses = (addresses: RunningNode["addresses"]): Record<string, string> =>
  Object.fromEntries(Object.entries(addresses).map(([use, address]) => [use, formatAddress(address)]));

const formatMemory = ({ memory }: Env): object | undefined =>
  memory && { memoryLimitBytes: memory.limitBytes, memoryLimitSource: memory.source };

const versionOf = ({ version = "0.0.0" }: NodeExtras): string => version;

async function openAudit(
  { config, env, extras }: Pick<HttpParts, "config" | "env" | "extras">,
  closers: Closer[],
): Promise<AuditLog> {
  const audit = await AuditLog.open(extras.auditFiles ?? new MemoryFiles(), config.node.id, env);
  closers.push(() => audit.stop());
  return audit;
}

/** Opens what serves clients besides plain records: documents, the shards of homes, and tables. */
function openServed(parts: ServedParts, closers: Closer[]): Served {
  const { config, env, extras, policies, replica, plane, bucketKeys, reach, memoryBudget, memberList, fail } = parts;
  const { engines, tuning } = extras;
  bucketKeys.serve(replica, keysOf(plane, EVERYWHERE.home, closers));
  closers.push(() => engines?.stop?.());
  const editing = openEditing({ config, env, replica, engines }, closers);
  const isAlive = (node: NodeId): boolean => memberList()?.member(node)?.state === "alive";
  const shared = { env, plane, policies, memoryBudget, engines, isAlive, ...reach, ...(tuning && { tuning }) };
  const placement = openPlacement(
    { ...shared, everywhere: replica, chunks: parts.chunks, usage: () => parts.store.usage(), onFailure: fail },
    closers,
  );
  replica.stockReclaim.ofShards = () => placement.shards.all.map((held) => held.replica.stockReclaim);
  bucketKeys.ofShards = () => placement.shards.all.map((held) => held.bucketKeys);
  const queries = extras.queries
    ? new ClusterQueries({ ...extras.queries, ...shared, replica, placement, config })
    : null;
  closers.push(async () => queries?.stop());
  return { ...editing, placement, queries };
}

type Served = Pick<HttpParts, "documents" | "hub" | "queries" | "placement">;
type Reach = Pick<ReplicaOptions, "gossipedAddress" | "gossipedLoss" | "attribute">;

interface ServedParts
  extends Pick<HttpParts, "config" | "env" | "extras" | "replica" | "plane" | "bucketKeys" | "memberList" | "chunks"> {
  readonly policies: Policies;
  readonly memoryBudget: MemoryBudget;
  readonly reach: Reach;
  readonly store: DeltaRowStore;
  readonly fail: (reason: string) => void;
}

/** Connects the policies to the control plane's state, and resolves the conflicts that they can decide. */
function followPolicies(
  { policies, plane, replica, env }: { policies: Policies; plane: ControlPlane; replica: Replica; env: Env },
  { keepsConflicts }: NodeExtras,
  closers: Closer[],
): void {
  policies.agreed = () => plane.state;
  const resolver = keepsConflicts ? null : new ConflictResolver({ replica, policies, env });
  closers.push(async () => resolver?.stop());
  closers.push(() => plane.stop());
}

/** A promise for one text, and the function that resolves it. */
function deferred(): [Promise<string>, (text: string) => void] {
  let settle: (text: string) => void = () => {};
  const promise = new Promise<string>((resolve) => {
    settle = resolve;
  });
  return [promise, settle];
}

function reachedAt(meta: ReadonlyMap<string, string>): Pick<Member["addresses"], "client" | "peer"> {
  return { client: meta.get("client") ?? null, peer: meta.get("peer") ?? null };
}

interface Protocols extends Pick<ApiParts, "access" | "ports" | "others"> {
  readonly app: App;
  readonly gateways: Gateways;
  readonly healthReports: HealthReports;
}

/** Opens the database and access control, the protocols over them, and the exchange between nodes that they need. */
function openProtocols(parts: Omit<HttpParts, "others">, closers: Closer[]): Protocols {
  const { env, replica, chunks } = parts;
  // A follower doesn't gossip, so its reports carry its labels.
  const labels = parts.upstream && nodeLabels.show(parts.config.settings["node.labels"]);
  const healthReports = new HealthReports(env, replica, () => ({
    ...conditionOf(shared),
    ...(labels && { labels }),
  }));
  const forwarding = new ReadForwarder(
    replica,
    (request) => gateways.answer(request) ?? chunks.answer(request) ?? app.read(request),
  );
  const { received: reports, lastHour } = healthReports;
  const others = { reports, lastHour, followers: replica.followerRpc, ...forwarding.asOthers() };
  const issuers = new Issuers(parts.plane, env, replica);
  closers.push(async () => issuers.stop());
  const deps: HttpDeps = { ...depsOf({ ...parts, others }), issuers, services: (name) => gateways.services.list(name) };
  const shared: ApiParts = openProtocolParts(deps);
  const app: App = makeApp(shared);
  const gateways: Gateways = new Gateways({ ...shared, env });
  const { access, ports } = shared;
  closers.push(async () => healthReports.stop());
  closers.push(async () => access.memberships.stop());
  closers.push(async () => shared.db.router.everywhere.deletions.stop());
  return { app, gateways, healthReports, access, ports, others };
}

interface HttpParts extends Pick<HttpDeps, "documents" | "hub" | "queries" | "backups" | "upstream"> {
  readonly config: Config;
  readonly env: Env;
  readonly replica: Replica;
  readonly plane: ControlPlane;
  readonly chunks: Chunks;
  readonly placement: Placement;
  readonly audit: AuditLog;
  readonly reload: HttpDeps["reload"];
  readonly members: Members;
  readonly others: PeerNodes;
  readonly bucketKeys: BucketKeys;
  readonly extras: NodeExtras;
  readonly shaped: ShapedNetwork | undefined;
  readonly rotation: CredentialRotation | undefined;
  readonly gossip: () => GossipHost | null;
  readonly memberList: () => MemberList | null;
}

/** What the HTTP API needs from the node's parts. */
function depsOf({ members, extras, shaped, rotation, gossip, ...parts }: HttpParts): Omit<HttpDeps, "issuers"> {
  return {
    ...parts,
    chunks: parts.placement.chunks,
    members: () => members.views(),
    estimateRttMs: (from, to) => members.estimateRttMs(from, to),
    gossipKeys: async (operation, key) => (await gossip()?.keys(operation, key)) ?? { members: 0, answers: new Map() },
    gossipFigures: () => gossip()?.figures() ?? null,
    seedSources: () => members.seedSources(),
    events: members,
    version: versionOf(extras),
    ...(rotation && { security: rotation }),
    ...(shaped && { network: shaped }),
    ...(extras.pages && { pages: extras.pages }),
    ...(extras.invitations && { invitations: extras.invitations }),
    ...(extras.diskTokenHash && { diskTokenHash: extras.diskTokenHash }),
  };
}

interface PlaneParts {
  readonly replica: Replica;
  readonly chunks: Chunks;
  readonly memberList: () => MemberList | null;
  readonly addresses: () => Member["addresses"] | null;
  readonly hasShards: () => boolean;
  readonly extras: NodeExtras;
  readonly onGone: (why: string) => void;
  readonly fail: (reason: string) => void;
}

function openPlane(config: Config, env: Env, parts: PlaneParts): Promise<ControlPlane> {
  const { replica, memberList, addresses, hasShards, extras, onGone, fail } = parts;
  return ControlPlane.open({
    config,
    env,
    partitionBits: replica.layout.partitionBits,
    owners: replica.owners,
    peerListener: replica.peerListener,
    localState: replica,
    replica,
    chunks: parts.chunks,
    addresses,
    hasShards,
    gossipedAddress: (node) => peerAddressOf(memberList(), node as NodeId),
    neighbours: () => neighboursOf(memberList()),
    settings: { ...electionTimes(config.settings), ...extras.raft },
    levelKnown: extras.levelKnown,
    onGone,
    onFailure: fail,
  });
}

/** Starts the rotation of credentials. Undefined if certificates are issued elsewhere. */
function startCredentialRotation(
  { config, env, replica, plane, extras, gossip, memberList }: Omit<HttpParts, "others" | "rotation">,
  onGone: PlaneParts["onGone"],
  closers: Closer[],
): CredentialRotation | undefined {
  const { keychain } = extras;
  if (!keychain) return undefined;
  const { settings, client } = config;
  const lifeMs = settings["security.certificate_life"];
  const { peerListener } = replica;
  const rotation = new CredentialRotation({
    env,
    peerListener,
    plane,
    keychain,
    lifeMs,
    gossip,
    onGone,
    hosts: hostsOf(client),
    isLinked: (id) =>
      memberList()?.member(id)?.state === "alive" &&
      replica.readiness.peers().some(({ node, isUp }) => node === id && isUp),
    gossipedAddress: (node) => peerAddressOf(memberList(), node as NodeId),
  });
  rotation.start();
  closers.push(async () => rotation.stop());
  return rotation;
}

// Hot reload of the configuration, without a restart.

/** Who asked for a reload. */
export interface ReloadRequester {
  readonly by: string;
  readonly from?: string;
  readonly request?: string;
}

export interface ReloadParts {
  readonly config: Config;
  /** Reads and checks the settings again. Without it a reload changes nothing. */
  readonly reread: (() => Values) | undefined;
  readonly audit: Pick<AuditLog, "note">;
  readonly log: Log;
}

/** Returns the function that rereads a node's settings and applies those that can change at runtime. If a value is invalid, that function
 *  throws InputError `bad-config` and changes nothing. */
export function reloadOf({ config, reread, audit, log }: ReloadParts): (requester: ReloadRequester) => Reloaded {
  return (requester) => {
    const reloaded = takeOver(config, reread?.() ?? config.settings);
    const summary = { changed: reloaded.changed.map(formatChange), waiting: reloaded.waiting.map(formatChange) };
    log.info("node.reloaded", summary);
    audit.note({ what: "settings.reload", ...requester, ...summary });
    return reloaded;
  };
}

function formatChange({ name, before, after }: Changed): string {
  return `${name}: ${before || "none"} → ${after || "none"}`;
}
