import type { GossipHost } from "../gossip/drivers/gossip-host.ts";
import { startGossip } from "../gossip/drivers/gossip-host.ts";
import { listen } from "./audit/hearing.ts";
import { AuditLog } from "./audit/log.ts";
import { MemoryFiles } from "./audit/memory-files.ts";
import { SecurityKeeper } from "./authority/keeper.ts";
import { hostsOf, type Keychain } from "./authority/keychain.ts";
import { openBackups } from "./backup/making/of-node.ts";
import { Chunks } from "./chunks/chunks.ts";
import { electionTimes } from "./config/election.ts";
import type { Values } from "./config/settings.ts";
import type { Config, Reloaded } from "./config/types.ts";
import { Policies } from "./conflicts/policy.ts";
import type { RaftSettings } from "./consensus/driver/settings.ts";
import type { Member } from "./control/schemas.ts";
import type { Engines } from "./documents/engines.ts";
import { Gateways } from "./gateways/gateways.ts";
import { GossipMemory } from "./gossip-memory.ts";
import { hear, hearsayOf } from "./hearing.ts";
import { type App, makeApp } from "./http/app.ts";
import { conditionOf } from "./http/cluster/health.ts";
import type { HttpDeps, Others } from "./http/deps.ts";
import { serveClients } from "./http/listener.ts";
import type { Invitations } from "./joining/invitations.ts";
import type { NodeId } from "./kernel/ids.ts";
import { gossipConfig, Members, metaOf, neighboursOf, peerAddressOf, Regions } from "./members.ts";
import { openEditing } from "./placement/holding/editing.ts";
import { keysOf } from "./placement/holding/keys.ts";
import { Portions } from "./placement/holding/portions.ts";
import { EVERYWHERE } from "./placement/map.ts";
import { openPlacement, type Placement } from "./placement/placement.ts";
import { ControlPlane } from "./plane/plane.ts";
import { servePostgres } from "./postgres/listener.ts";
import { ClusterQueries } from "./queries/homes/cluster-queries.ts";
import type { QueryMachine } from "./queries/machine.ts";
import { type Asking, reloadOf } from "./reloading.ts";
import { Conditions } from "./replication/neighbours/conditions.ts";
import { Forwarding } from "./replication/neighbours/forwarding.ts";
import { handOver } from "./replication/neighbours/hand-over.ts";
import type { ReplicaOptions, Tuning } from "./replication/parts.ts";
import { Replica } from "./replication/replica.ts";
import { LateRows } from "./replication/rows/late-rows.ts";
import { BucketKeys } from "./replication/sealing/bucket-keys.ts";
import { Settler } from "./replication/settling/settler.ts";
import { Owners } from "./replication/terms/owners.ts";
import { type Closer, closeAll } from "./storage/closing.ts";
import { tellOf, watchElectionTimes } from "./telling.ts";
import { Issuers } from "./users/issuers.ts";
import { type ShapedNetwork, shapeWorld } from "./world/shaping.ts";
import { within } from "./world/within.ts";
import type { Address, LineFiles, World } from "./world/world.ts";
import { formatAddress } from "./world/world.ts";

/** How long a stop waits for the news about it to spread. */
const LEAVE_MS = 5_000;

export interface RunningNode {
  readonly addresses: { readonly client: Address; readonly gossip: Address; readonly peer: Address };
  /** The parts that serve requests, for the simulator's checkers and for tests. */
  readonly replica: Replica;
  readonly chunks: Chunks;
  readonly placement: Placement;
  readonly gossip: GossipHost;
  readonly plane: ControlPlane;
  /** Resolves when the node is no longer a member and has handed over its data: then stop it. */
  readonly gone: Promise<string>;
  /** Resolves with a reason when the node had to stop by itself (storage failed, or a state was impossible). */
  readonly failed: Promise<string>;
  /** Reads the settings again (src/reloading.ts). */
  readonly reload: (asking: Asking) => Reloaded;
  /** Leaves the pool, ends all connections, saves what the next start would have to compute, and releases the disk. */
  stop(): Promise<void>;
}

export interface NodeExtras {
  /** The program's version, as other nodes are told. Only a real process has one. */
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
  readonly queries?: QueryMachine;
  /** Files of the audit log. Without them the log is in memory. */
  readonly auditFiles?: LineFiles;
  /** Lets in who has the cluster's secret. */
  readonly invitations?: Invitations | undefined;
  /** For simulations of long periods. No setting changes it. */
  readonly tuning?: Tuning;
  readonly raft?: Partial<RaftSettings>;
  /** Reads the settings again from the file and the environment, and checks them. */
  readonly reread?: () => Values;
}

/** The only place where all parts are connected: (configuration, world) → node. The simulator runs the same function. */
export async function startNode(config: Config, outerWorld: World, extras: NodeExtras = {}): Promise<RunningNode> {
  const owners = new Owners(config.node.id, config.cluster.owners);
  const store = new LateRows(await outerWorld.disk.openStore(config.node.dataDir), owners);
  const regions = new Regions(config);
  const shaped = config.dev ? shapeWorld(outerWorld, config.node.region, (at) => regions.of(at)) : undefined;
  const world: World = { ...outerWorld, network: shaped?.network ?? outerWorld.network };
  const [failed, fail] = word();
  const [gone, leave] = word();
  const closers: Closer[] = [() => store.close()];
  const bucketKeys = new BucketKeys(world, fail);
  try {
    let gossip: GossipHost | null = null;
    let reached: () => Member["addresses"] | null = () => null;
    const policies = new Policies(() => null);
    const portions = new Portions(config);
    const reach = reachBy(() => gossip, shaped);
    const replica = await Replica.open({
      ...{ config: portions.everywhere, owners, policies, world, ...reach, onFailure: fail },
      store: bucketKeys.over(store),
      ...(extras.tuning && { tuning: extras.tuning }),
    });
    closers.push(() => replica.stop());
    const peer = await world.network.listen(config.peer.bind, (stream) => replica.door.accept(stream), "peers");
    closers.push(() => peer.close());
    const members = new Members(() => gossip, world, regions);
    const onGone = (why: string): void => void handOver(world, replica, why).then(leave);
    const askNode: Others["askNode"] = (...asked) => app.api.others.askNode(...asked);
    const chunks = new Chunks({ config, world, replica, askNode, blobs: world.disk.openBlobs(config.node.dataDir) });
    closers.push(async () => chunks.stop());
    const plane = await openPlane(config, world, {
      ...{ replica, chunks, extras, fail, onGone },
      gossip: () => gossip,
      addresses: () => reached(),
      hasShards: () => !served.placement.shards.isEmpty,
    });
    obey(policies, plane, replica, world, closers);
    const below = { config, world, extras, replica, plane, bucketKeys, gossip: () => gossip };
    const served: Served = openServed({ ...below, policies, portions, reach, store, fail }, closers);
    const { placement } = served;
    const audit = await openAudit({ config, world, extras }, closers);
    const backups = openBackups({ ...below, config: portions.everywhere, store, placement, chunks }, closers);
    const reload = reloadOf({ config, reread: extras.reread, audit, log: world.log });
    const parts = { ...below, ...served, audit, backups, members, shaped, reload, chunks };
    const keeper = keepSecurity(parts, onGone, closers);
    const { app, conditions, gateways } = openApi({ ...parts, keeper }, closers);
    const client = await serveClients(config, world, app);
    closers.push(listen(audit, { ...parts, conditions }), () => client.close());
    closers.push(await servePostgres(config.postgres, world, served.queries, app.api.access));
    const memory = new GossipMemory(replica, world, config.gossip);
    closers.push(async () => memory.stop());
    const meta = metaOf(config, replica.actor(), { client, peer }, world.sha256).set("version", versionOf(extras));
    for (const tag of [...(await gateways.open(closers)), ...(await chunks.open())]) meta.set(...tag);
    gossip = await startGossip({
      world,
      config: gossipConfig(config, memory),
      meta,
      onEvent: (event) => hear(event, { ...parts, memory, diallers: [replica, placement.shards], fail }),
    });
    const started = gossip;
    closers.push(() => started.close(), tellOf(plane, keeper, world, meta, started));
    closers.push(watchElectionTimes(config, { plane, members, gossip: started }, world.log));
    replica.readiness.hearsay = hearsayOf(started, conditions);
    replica.start();
    conditions.start();
    conditions.tellWhenReady();
    reached = () => ({ ...reachedAt(meta), gossip: formatAddress(started.local) });
    const addresses = { client: client.local, gossip: started.local, peer: peer.local };
    world.log.info("node.started", written(addresses));
    // Others hear of it within a gossip round or two; whoever doesn't will find out by probing.
    closers.push(() => within(world, LEAVE_MS, started.leave()));
    const stop = (): Promise<void> => closeAll(closers.splice(0).reverse());
    return { addresses, replica, chunks, placement, gossip: started, plane, gone, failed, reload, stop };
  } catch (error) {
    await closeAll(closers.splice(0).reverse(), [error]);
    throw error;
  }
}

function reachBy(gossip: () => GossipHost | null, shaped: ShapedNetwork | undefined): Reach {
  return {
    gossipedAddress: (node) => peerAddressOf(gossip(), node),
    gossipedLoss: (node) => gossip()?.member(node)?.directLoss ?? null,
    attribute: (stream, region) => shaped?.attribute(stream, region),
  };
}

const written = ({ client, gossip, peer }: RunningNode["addresses"]): Record<string, string> => ({
  client: formatAddress(client),
  gossip: formatAddress(gossip),
  peer: formatAddress(peer),
});

const versionOf = ({ version = "0.0.0" }: NodeExtras): string => version;

async function openAudit(
  { config, world, extras }: Pick<HttpParts, "config" | "world" | "extras">,
  closers: Closer[],
): Promise<AuditLog> {
  const audit = await AuditLog.open(extras.auditFiles ?? new MemoryFiles(), config.node.id, world);
  closers.push(() => audit.stop());
  return audit;
}

/** Opens what serves clients besides plain records: documents, the shards of homes, and tables. */
function openServed(parts: ServedParts, closers: Closer[]): Served {
  const { config, world, extras, policies, replica, plane, bucketKeys, reach, portions, gossip, fail } = parts;
  const { engines, tuning } = extras;
  bucketKeys.serve(replica, keysOf(plane, EVERYWHERE.home, closers));
  closers.push(() => engines?.stop?.());
  const editing = openEditing({ config, world, replica, plane, engines }, closers);
  const isAlive = (node: NodeId): boolean => gossip()?.member(node)?.state === "alive";
  const shared = { world, plane, policies, portions, engines, isAlive, ...reach, ...(tuning && { tuning }) };
  const placement = openPlacement(
    { ...shared, everywhere: replica, usage: () => parts.store.usage(), onFailure: fail },
    closers,
  );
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
  extends Pick<HttpParts, "config" | "world" | "extras" | "replica" | "plane" | "bucketKeys" | "gossip"> {
  readonly policies: Policies;
  readonly portions: Portions;
  readonly reach: Reach;
  readonly store: LateRows;
  readonly fail: (reason: string) => void;
}

/** Connects the policies to the agreed state, and settles conflicts that they can decide. */
function obey(policies: Policies, plane: ControlPlane, replica: Replica, world: World, closers: Closer[]): void {
  policies.agreed = () => plane.state;
  const settler = new Settler({ replica, policies, world });
  closers.push(async () => settler.stop());
  closers.push(() => plane.stop());
}

/** A promise for one text, and the function that resolves it. */
function word(): [Promise<string>, (text: string) => void] {
  let say: (text: string) => void = () => {};
  const said = new Promise<string>((resolve) => {
    say = resolve;
  });
  return [said, say];
}

function reachedAt(meta: ReadonlyMap<string, string>): Pick<Member["addresses"], "client" | "peer"> {
  return { client: meta.get("client") ?? null, peer: meta.get("peer") ?? null };
}

/** Opens the HTTP API and the gateways, and the exchange between nodes that they need. */
function openApi(
  parts: Omit<HttpParts, "others">,
  closers: Closer[],
): { readonly app: App; readonly conditions: Conditions; readonly gateways: Gateways } {
  const { world, replica, chunks } = parts;
  const conditions = new Conditions(world, replica, () => conditionOf(deps, app.load));
  const forwarding = new Forwarding(
    replica,
    (request) => gateways.answer(request) ?? chunks.answer(request) ?? app.read(request),
  );
  const { told, lastHour } = conditions;
  const others = { told, lastHour, ...forwarding.asOthers() };
  const issuers = new Issuers(parts.plane, world, replica);
  closers.push(async () => issuers.stop());
  const deps: HttpDeps = { ...depsOf({ ...parts, others }), issuers, services: (name) => gateways.services.list(name) };
  const app: App = makeApp(deps);
  const gateways: Gateways = new Gateways(app.api, world, chunks);
  closers.push(async () => conditions.stop());
  return { app, conditions, gateways };
}

interface HttpParts extends Pick<HttpDeps, "documents" | "hub" | "queries" | "backups"> {
  readonly config: Config;
  readonly world: World;
  readonly replica: Replica;
  readonly plane: ControlPlane;
  readonly chunks: Chunks;
  readonly placement: Placement;
  readonly audit: AuditLog;
  readonly reload: HttpDeps["reload"];
  readonly members: Members;
  readonly others: Others;
  readonly bucketKeys: BucketKeys;
  readonly extras: NodeExtras;
  readonly shaped: ShapedNetwork | undefined;
  readonly keeper: SecurityKeeper | undefined;
  readonly gossip: () => GossipHost | null;
}

/** What the HTTP API needs from the node's parts. */
function depsOf({ members, extras, shaped, keeper, gossip, ...parts }: HttpParts): Omit<HttpDeps, "issuers"> {
  return {
    ...parts,
    members: () => members.views(),
    estimateRttMs: (from, to) => members.estimateRttMs(from, to),
    gossipKeys: async (operation, key) => (await gossip()?.keys(operation, key)) ?? { members: 0, answers: new Map() },
    gossipFigures: () => gossip()?.figures() ?? null,
    seedSources: () => members.seedSources(),
    events: members,
    version: versionOf(extras),
    ...(keeper && { security: keeper }),
    ...(shaped && { network: shaped }),
    ...(extras.pages && { pages: extras.pages }),
    ...(extras.invitations && { invitations: extras.invitations }),
    ...(extras.diskTokenHash && { diskTokenHash: extras.diskTokenHash }),
  };
}

interface PlaneParts {
  readonly replica: Replica;
  readonly chunks: Chunks;
  readonly gossip: () => GossipHost | null;
  readonly addresses: () => Member["addresses"] | null;
  readonly hasShards: () => boolean;
  readonly extras: NodeExtras;
  readonly onGone: (why: string) => void;
  readonly fail: (reason: string) => void;
}

function openPlane(config: Config, world: World, parts: PlaneParts): Promise<ControlPlane> {
  const { replica, gossip, addresses, hasShards, extras, onGone, fail } = parts;
  return ControlPlane.open({
    config,
    world,
    partitionBits: replica.layout.partitionBits,
    owners: replica.owners,
    door: replica.door,
    notebook: replica,
    copy: replica,
    chunks: parts.chunks,
    addresses,
    hasShards,
    gossipedAddress: (node) => peerAddressOf(gossip(), node as NodeId),
    neighbours: () => neighboursOf(gossip()),
    settings: { ...electionTimes(config.settings), ...extras.raft },
    onGone,
    onFailure: fail,
  });
}

/** Undefined if certificates are made elsewhere. */
function keepSecurity(
  { config, world, replica, plane, extras, gossip }: Omit<HttpParts, "others" | "keeper">,
  onGone: PlaneParts["onGone"],
  closers: Closer[],
): SecurityKeeper | undefined {
  const { keychain } = extras;
  if (!keychain) return undefined;
  const { settings, client } = config;
  const lifeMs = settings["security.certificate_life"];
  const { door } = replica;
  const keeper = new SecurityKeeper({
    ...{ world, door, plane, keychain, lifeMs, gossip, onGone },
    hosts: hostsOf(client),
    isLinked: (id) => replica.readiness.peers().some(({ node, isUp }) => node === id && isUp),
    gossipedAddress: (node) => peerAddressOf(gossip(), node as NodeId),
  });
  keeper.start();
  closers.push(async () => keeper.stop());
  return keeper;
}
