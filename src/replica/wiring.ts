import type { Layout, Row, VersionVector } from "../../crdt/index.ts";
import type { Policies } from "../core/conflicts/policy.ts";
import { present } from "../kernel/assert.ts";
import type { NodeId } from "../kernel/ids.ts";
import { sizesOf } from "../kernel/memory-sizes.ts";
import type { Config } from "../runtime/config/types.ts";
import type { Address, Env, Stream } from "../runtime/env/env.ts";
import { Dialer } from "../runtime/transport/dialer.ts";
import { HEARTBEAT_MS } from "../runtime/transport/link.ts";
import type { RowKey, Store, StoreState } from "../storage/store.ts";
import { EscrowTransfers } from "./escrow/share-transfers.ts";
import { ClockCheck, watchEnds } from "./expiry/clock-check.ts";
import { ExpiryFilter } from "./expiry/expiry-filter.ts";
import { ExpiryHorizon } from "./expiry/expiry-horizon.ts";
import { rebuildConflictIndex } from "./gc/conflict-index-rebuild.ts";
import { ExpiryReaper } from "./gc/expiry-reaper.ts";
import { FOLD_TUNING, FoldSchedule, type FoldTuning } from "./gc/fold-schedule.ts";
import { IgnoredCounts } from "./gc/ignored-counts.ts";
import { LogRetention } from "./gc/log-retention.ts";
import { GcScheduler } from "./gc/scheduler.ts";
import { DiskSpaceMonitor } from "./limits/disk-space.ts";
import { Durability } from "./peers/durability.ts";
import { FollowerSync } from "./peers/follower-sync.ts";
import { Peers, type PeersOptions } from "./peers/peers.ts";
import { Readiness } from "./peers/readiness.ts";
import { SnapshotBarrier } from "./peers/snapshot-barrier.ts";
import { RowReader } from "./read/reader.ts";
import { LossAcceptance } from "./repair/accept-loss.ts";
import { recoverDigests } from "./repair/digest-recovery.ts";
import { LogRepair, loadRepairing } from "./repair/log-repair.ts";
import { MerkleRepair, type MerkleRepairOptions } from "./repair/merkle-repair.ts";
import { KeyReservations } from "./reservations/key-reservations.ts";
import type { Partition } from "./rows/partitions.ts";
import { CatchUp } from "./snapshot/catch-up.ts";
import { SnapshotServer } from "./snapshot/server.ts";
import { SnapshotTarget } from "./snapshot/target.ts";
import { type SnapshotSizes, snapshotSizes } from "./sync/snapshot-reader.ts";
import { VectorExchange } from "./sync/vector-exchange.ts";
import { WanCompression } from "./sync/wan-compression.ts";
import type { LocalState, PeerHint } from "./types/records.ts";
import type { ReplicaSet } from "./types/replica-set.ts";
import type { CacheReads, PeerSync } from "./types/status.ts";
import { ignoreTransient } from "./types/transient-errors.ts";
import { VectorWaiters, Waiters } from "./types/waiters.ts";
import { Pipeline, type Published } from "./write/pipeline.ts";
import { Timestamper } from "./write/timestamps.ts";

// The composition root of a replica: it loads the stored state, makes the parts and connects them.

export interface ReplicaOptions {
  readonly config: Config;
  readonly owners: ReplicaSet;
  readonly policies: Pick<Policies, "of">;
  readonly env: Env;
  readonly store: Store;
  /** The newest gossiped peer address of a node. */
  readonly gossipedAddress: (node: NodeId) => Address | null;
  /** The fraction of gossip's probes that the node did not respond to directly; null if unknown. */
  readonly gossipedLoss: (node: NodeId) => number | null;
  readonly attribute: (stream: Stream, region: string) => void;
  /** Storage failed or a state was impossible: the process must stop (I13). */
  readonly onFailure: (reason: string) => void;
  readonly tuning?: Tuning;
  /** True while a restore fills the replica: it writes nothing in reaction to the entries that it receives. The nodes
   *  have reacted to them already, and their reactions are among these entries. */
  readonly isReplaying?: boolean;
  /** Absent for the data that every node holds. */
  readonly shard?: { readonly number: number; readonly ofNode: OfNode };
}

/** The parts that exist once per node, and are shared by all its replicas. */
export interface OfNode {
  readonly timestamper: Timestamper;
  readonly clockCheck: ClockCheck;
  readonly wanCompression: WanCompression;
  readonly dialer: Dialer;
  readonly cacheReads: CacheReads;
  /** All nodes that own data. Their clocks confirm this node's clock, also for a shard with one holder. */
  readonly owners: Pick<ReplicaSet, "others">;
}

/** Settings that must be the same on all nodes of a cluster. */
export interface Tuning {
  /** Peers with another layout are refused. A disk keeps the layout that it began with. */
  readonly layout?: Layout;
  /** Time between heartbeats on links to peers. A link breaks after five heartbeats of silence. */
  readonly heartbeatMs?: number;
  readonly folding?: Partial<FoldTuning>;
  /** These sizes may differ between nodes. */
  readonly snapshotSizes?: SnapshotSizes;
}

/** What the parts of a replica report to it. */
export interface PartEvents {
  readonly onCommit: (published: Published) => void;
  readonly onFailure: (reason: string) => void;
  /** A row with a bad checksum was read by a write. */
  readonly onBadRow: (partition: number, leaf: number) => void;
  readonly onDamage: (partition: number, leaf: number, healed: boolean) => void;
  readonly onLink: (peer: NodeId, state: PeerSync["link"], reason: string | undefined) => void;
  readonly startRepair: () => void;
  readonly onHint: (hint: PeerHint) => void;
  /** A record has expired. */
  readonly onOver: (key: RowKey, partition: number, row: Row) => void;
}

export interface Parts {
  readonly expiryFilter: ExpiryFilter;
  readonly expiryHorizon: ExpiryHorizon;
  readonly pipeline: Pipeline;
  readonly waiting: VectorWaiters;
  readonly repair: MerkleRepair;
  readonly logRepair: LogRepair;
  readonly lossAcceptance: LossAcceptance;
  /** Its log reads wait until damage is repaired, so jobs that run in `pipeline.alone` must not use it. */
  readonly store: Store;
  readonly catchUp: CatchUp;
  readonly snapshots: SnapshotServer;
  readonly snapshotBarrier: SnapshotBarrier;
  readonly retention: LogRetention;
  readonly room: DiskSpaceMonitor;
  readonly reader: RowReader;
  readonly peers: Peers;
  readonly durability: Durability;
  readonly reservations: KeyReservations;
  readonly earliestNowMs: () => number;
  readonly timestamper: Timestamper;
  readonly escrow: EscrowTransfers;
  readonly gc: GcScheduler;
  readonly ignoredCounts: IgnoredCounts;
  readonly ofNode: OfNode;
}

function ofNodeIn({ shard, env, config, owners }: ReplicaOptions): OfNode {
  if (shard) return shard.ofNode;
  const timestamper = new Timestamper(env, config.clock.maxDriftMs);
  return {
    timestamper,
    clockCheck: new ClockCheck({ env, owners, timestamper }),
    wanCompression: new WanCompression(env, config),
    dialer: new Dialer(env),
    cacheReads: { hits: 0, misses: 0 },
    owners,
  };
}

/** Makes the replica's readiness, and connects it with the parts. */
export function makeReadiness(
  { env, owners, shard, store }: ReplicaOptions,
  { ofNode, expiryHorizon, expiryFilter, catchUp, snapshotBarrier, peers, escrow }: Parts,
  localState: LocalState,
): Readiness {
  const readiness = new Readiness({
    env,
    peers: () => peers.nearestFirst(),
    partitions: peers.partitions,
    owners,
    localState,
    isPushedBy: (node) => peers.peerListener.isCalledBy(node, "delta"),
    snapshotAtMs: () => catchUp.snapshotAtMs,
    snapshotBarrier,
  });
  const mayHaveExpiries = watchEnds(store, expiryFilter);
  readiness.isClockUnchecked = () =>
    ofNode.clockCheck.isPending && (mayHaveExpiries() || catchUp.snapshotAtMs !== null);
  peers.rounds.isReady = () => readiness.check(true).ready;
  escrow.exchange.isReady = () => readiness.check().ready;
  expiryHorizon.isAlive = (node) => readiness.peerReports.isAlive(node);
  if (!shard) ofNode.clockCheck.reachablePeers = () => readiness.reachablePeers();
  return readiness;
}

/** Null unless this node is a follower. */
export function followerSyncOf(
  { env, owners }: ReplicaOptions,
  parts: Parts,
  readiness: Readiness,
): FollowerSync | null {
  if (!owners.isFollower) return null;
  const followerSync = new FollowerSync({ ...parts, env, isReady: (node) => readiness.peerReports.isReady(node) });
  readiness.isBehindMove = () => followerSync.isCatchingUp;
  return followerSync;
}

type Served =
  | "store"
  | "waiting"
  | "partitions"
  | "layout"
  | "wanCompression"
  | "dialer"
  | "pipeline"
  | "repair"
  | "catchUp"
  | "snapshots"
  | "vectors";

function makePeers(
  options: ReplicaOptions,
  served: Pick<PeersOptions, Served>,
  events: PartEvents & { readonly timestamper: Timestamper; readonly waiters: Waiters },
): Peers {
  const { config, owners, env } = options;
  return new Peers({
    config,
    owners,
    env,
    ...served,
    shard: options.shard?.number,
    heartbeatMs: options.tuning?.heartbeatMs ?? HEARTBEAT_MS,
    addressOf: (node) => options.gossipedAddress(node) ?? owners.find(node)?.peer ?? null,
    directLossOf: options.gossipedLoss,
    attribute: options.attribute,
    onLink: events.onLink,
    onClock: (node, exchange) => events.timestamper.recordExchange(node, exchange),
    startRepair: events.startRepair,
    onHint: events.onHint,
    onAcknowledged: (partition) => events.waiters.check(partition),
  });
}

function foldScheduleOf(
  { owners, tuning }: ReplicaOptions,
  partitions: readonly Partition[],
  earliestNowMs: () => number,
): FoldSchedule {
  const { actors } = present(partitions[0], "a replica has partitions");
  return new FoldSchedule({ actors, owners, earliestNowMs, tuning: { ...FOLD_TUNING, ...tuning?.folding } });
}

function makeSnapshotParts(
  options: MerkleRepairOptions & { readonly owners: ReplicaSet },
  repair: MerkleRepair,
  { config, saved, peers }: { readonly config: Config; readonly saved: StoreState; readonly peers: () => Peers },
): Pick<Parts, "snapshots" | "catchUp" | "snapshotBarrier"> {
  const { env, owners, partitions } = options;
  const target = new SnapshotTarget({ ...options, settings: saved.settings });
  const isNear = (node: NodeId): boolean => owners.regions.get(node) === config.node.region;
  const nearestFirst = () => [...peers().nearestFirst(), ...peers().formerHolders.sources];
  return {
    snapshots: new SnapshotServer({ ...options, target }, repair),
    catchUp: new CatchUp({ ...options, target, nearestFirst, isNear }, repair),
    snapshotBarrier: new SnapshotBarrier({
      clock: env.clock,
      partitions,
      target,
      peers: () => peers().outgoing,
      isOffered: () => peers().formerHolders.sources.length > 0,
    }),
  };
}

/** Makes the parts of a replica and connects them. Everything that changes data goes through the one pipeline. */
export function makeParts(
  options: ReplicaOptions,
  layout: Layout,
  partitions: readonly Partition[],
  saved: StoreState,
  events: PartEvents,
): Parts {
  const { config, owners, policies, env } = options;
  const { limits, replication } = config;
  const { salt } = config.cluster;
  const { maxDriftMs } = config.clock;
  const ofNode = ofNodeIn(options);
  const { timestamper, wanCompression, dialer } = ofNode;
  const expiryFilter = new ExpiryFilter(() => timestamper.nowMs(), owners);
  const earliestNowMs = (): number => timestamper.earliestNowMs(ofNode.owners.others.length === 0);
  const folds = foldScheduleOf(options, partitions, earliestNowMs);
  const settings = { sha256: env.sha256, salt, layout, limits, maxDriftMs };
  const context = { ...settings, partitions, owners, policies, expiryFilter, folds };
  const room = new DiskSpaceMonitor(env, options.store);
  const pipeline = new Pipeline({
    ...context,
    nextStamp: (last) => timestamper.next(last),
    room,
    tailBytes: options.shard ? sizesOf(env).shardLogTailBytes : sizesOf(env).logTailBytes,
    node: config.node.id,
    isReplaying: options.isReplaying ?? false,
    store: options.store,
    env,
    saved,
    onCommit: events.onCommit,
    onFailure: events.onFailure,
    onDamage: events.onBadRow,
  });
  const waiting = new VectorWaiters(env, (partition) => pipeline.partition(partition).state.vector);
  const waiters = new Waiters(env);
  const logRepair = new LogRepair({ ...options, pipeline, partitions, scrub: (id) => repair.scrub(id) });
  const store = logRepair.waiting(options.store);
  const vectors = new VectorExchange(partitions, owners);
  const repairOptions = {
    ...context,
    vectors,
    env,
    store: logRepair.refusing(options.store),
    pipeline,
    sizes: options.tuning?.snapshotSizes ?? snapshotSizes(sizesOf(env)),
    onDamage: events.onDamage,
    reached: async (partition: number, vector: VersionVector, timeoutMs: number) =>
      (await waiting.wait([{ partition, vector }], timeoutMs)).length === 0,
  };
  const repair: MerkleRepair = new MerkleRepair(repairOptions);
  const lossAcceptance = new LossAcceptance(repairOptions, repair);
  const forSnapshots = makeSnapshotParts({ ...repairOptions, owners }, repair, { config, saved, peers: () => peers });
  const { catchUp, snapshots } = forSnapshots;
  const retention = new LogRetention({ ...repairOptions, replication, owners, room }, repair);
  const served = { store, waiting, partitions, layout, wanCompression, dialer, pipeline, repair, catchUp, vectors };
  const peers: Peers = makePeers(options, { ...served, snapshots }, { ...events, timestamper, waiters });
  const durability = new Durability({ env, store, config, owners, partitions, peers, waiting, waiters });
  const reader = new RowReader({ ...context, env, store, pipeline, repair, ofNode, peers: () => peers.nearestFirst() });
  const forShares = { store, pipeline, waiting, room, peers, reader, saved, expiryFilter };
  const escrow = new EscrowTransfers({ ...options, ...forShares, node: config.node.id });
  const clocks = { ...context, env, earliestNowMs };
  const expiryHorizon = new ExpiryHorizon({ ...clocks, replication });
  const expiryReaper = new ExpiryReaper({ ...clocks, store, pipeline, expiryHorizon, clocks, onOver: events.onOver });
  const ignoredCounts = new IgnoredCounts({ env, owners, pipeline, settings: saved.settings });
  const collectors = { retention, expiryReaper, ignoredCounts, saved };
  const gc = new GcScheduler({ ...repairOptions, ...clocks, ...collectors, peers, reader, replication, room });
  const reservations = new KeyReservations({ env, owners, pipeline, reader, waiting, peers });
  const times = { expiryHorizon, earliestNowMs, timestamper };
  const seen = { ignoredCounts, escrow, reader, waiting, durability, expiryFilter, store, logRepair, lossAcceptance };
  return { ...seen, ...times, ...forSnapshots, gc, pipeline, room, repair, retention, peers, reservations, ofNode };
}

export interface LoadedReplica {
  readonly saved: StoreState;
  readonly partitions: readonly Partition[];
  /** To be called once the replica's parts are made: it hands them the damage that was found. */
  readonly noteDamage: (parts: Parts) => void;
}

/** Loads the state that a replica needs in memory, and recomputes the parts of it that the disk has lost. */
export async function openStored(options: ReplicaOptions, layout: Layout): Promise<LoadedReplica> {
  const { saved, partitions, unchecked } = await loadRepairing(options, await options.store.load(), layout);
  const unsaved = await recoverDigests(options, layout, partitions, saved);
  await rebuildConflictIndex(options);
  const noteDamage = ({ pipeline, repair }: Parts): void => {
    for (const { partition, leaf, vector } of unsaved) pipeline.noteDamage(partition, leaf, vector);
    for (const partition of unchecked) void repair.scrub(partition).catch(ignoreTransient);
  };
  return { saved, partitions, noteDamage };
}
