import type { Layout, Row, VersionVector } from "../../crdt/index.ts";
import type { Policies } from "../core/conflicts/policy.ts";
import type { NodeId } from "../core/kernel/ids.ts";
import type { Config } from "../runtime/config/types.ts";
import type { Address, Env, Stream } from "../runtime/env/env.ts";
import { HEARTBEAT_MS } from "../runtime/transport/link.ts";
import type { RowKey, Store, StoreState } from "../storage/store.ts";
import { Sharing } from "./escrow/share-transfers.ts";
import { ClockCheck, watchEnds } from "./expiry/clock-check.ts";
import { Lives } from "./expiry/expiry-filter.ts";
import { Sure } from "./expiry/expiry-horizon.ts";
import { restoreOpenings } from "./gc/conflict-index-rebuild.ts";
import { Sweeper } from "./gc/expiry-reaper.ts";
import { Retention } from "./gc/log-retention.ts";
import { Upkeep } from "./gc/scheduler.ts";
import { DiskRoom } from "./limits/disk-space.ts";
import { Durability } from "./peers/durability.ts";
import { Peers, type PeersOptions } from "./peers/peers.ts";
import type { Readiness } from "./peers/readiness.ts";
import { Reading } from "./read/reader.ts";
import { Accepting } from "./repair/accept-loss.ts";
import { restoreSums } from "./repair/digest-recovery.ts";
import { LogRepair, loadRepairing } from "./repair/log-repair.ts";
import { Repair } from "./repair/merkle-repair.ts";
import type { Partition } from "./rows/partitions.ts";
import { CatchUp } from "./snapshot/catch-up.ts";
import { CopyServer } from "./snapshot/server.ts";
import { COPY_SIZES, type CopySizes } from "./sync/snapshot-sizes.ts";
import { OtherRegions } from "./sync/wan-compression.ts";
import type { PeerHint } from "./types/records.ts";
import type { ReplicaSet } from "./types/replica-set.ts";
import type { PeerSync } from "./types/status.ts";
import { ignorePassing } from "./types/transient-errors.ts";
import { Waiters, Waiting } from "./types/waiters.ts";
import { Pipeline, type Published } from "./write/pipeline.ts";
import { Stamping } from "./write/timestamps.ts";

// The composition root of a replica: it loads the stored state, makes the parts and connects them.

const TAIL_BYTES = 16 * 2 ** 20;
/** A node has many shards. */
const SHARD_TAIL_BYTES = 2 ** 20;

export interface ReplicaOptions {
  readonly config: Config;
  readonly owners: ReplicaSet;
  readonly policies: Pick<Policies, "of">;
  readonly env: Env;
  readonly store: Store;
  /** The newest gossiped peer address of a node. */
  readonly gossipedAddress: (node: NodeId) => Address | null;
  /** The share of gossip's probes that the node did not answer directly; null if unknown. */
  readonly gossipedLoss: (node: NodeId) => number | null;
  readonly attribute: (stream: Stream, region: string) => void;
  /** Storage failed or a state was impossible: the process must stop (I13). */
  readonly onFailure: (reason: string) => void;
  readonly tuning?: Tuning;
  /** True while a restore fills the replica: it writes nothing in reaction to the entries that it receives. The nodes have reacted to them
   *  already, and their reactions are among these entries. */
  readonly isReplaying?: boolean;
  /** Absent for the data that every node holds. */
  readonly shard?: { readonly number: number; readonly ofNode: OfNode };
}

/** What a node has once, for all its replicas. */
export interface OfNode {
  readonly stamping: Stamping;
  readonly clockCheck: ClockCheck;
  readonly otherRegions: OtherRegions;
  /** All nodes that own data. Their clocks confirm this node's clock, also for a shard with one holder. */
  readonly owners: Pick<ReplicaSet, "others">;
}

/** Settings that must be the same on all nodes of a cluster. */
export interface Tuning {
  /** Peers with another layout are refused. A disk keeps the layout that it began with. */
  readonly layout?: Layout;
  /** Time between heartbeats on links to peers. A link breaks after five heartbeats of silence. */
  readonly heartbeatMs?: number;
  /** These sizes may differ between nodes. */
  readonly copySizes?: CopySizes;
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
  /** A record's time to live is over. */
  readonly onOver: (key: RowKey, partition: number, row: Row) => void;
}

export interface Parts {
  readonly lives: Lives;
  readonly sure: Sure;
  readonly pipeline: Pipeline;
  readonly waiting: Waiting;
  readonly repair: Repair;
  readonly logRepair: LogRepair;
  readonly accepting: Accepting;
  /** Its reads of the log wait for the repair of damage, so it is not for jobs that run alone. */
  readonly store: Store;
  readonly catchUp: CatchUp;
  readonly copies: CopyServer;
  readonly retention: Retention;
  readonly room: DiskRoom;
  readonly reading: Reading;
  readonly peers: Peers;
  readonly durability: Durability;
  readonly sureMs: () => number;
  readonly stamping: Stamping;
  readonly sharing: Sharing;
  readonly upkeep: Upkeep;
  readonly ofNode: OfNode;
}

function ofNodeIn({ shard, env, config, owners }: ReplicaOptions): OfNode {
  if (shard) return shard.ofNode;
  const stamping = new Stamping(env, config.clock.maxDriftMs);
  return {
    stamping,
    clockCheck: new ClockCheck({ env, owners, stamping }),
    otherRegions: new OtherRegions(env, config),
    owners,
  };
}

/** Connects the parts with the replica's readiness, which is made after them. */
export function connectReadiness(
  { shard, store }: ReplicaOptions,
  { ofNode, sure, lives, catchUp }: Parts,
  readiness: Readiness,
): void {
  const mayHaveEnds = watchEnds(store, lives);
  readiness.isClockUnchecked = () => ofNode.clockCheck.isPending && (mayHaveEnds() || catchUp.copiedAtMs !== null);
  sure.isAlive = (node) => readiness.hearsay.isAlive(node);
  if (!shard) ofNode.clockCheck.reachablePeers = () => readiness.reachablePeers();
}

type Served = "store" | "partitions" | "layout" | "otherRegions" | "pipeline" | "repair" | "catchUp" | "copies";

function makePeers(
  options: ReplicaOptions,
  served: Pick<PeersOptions, Served>,
  told: PartEvents & { readonly stamping: Stamping; readonly waiters: Waiters },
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
    onLink: told.onLink,
    onClock: (node, exchange) => told.stamping.heard(node, exchange),
    startRepair: told.startRepair,
    onHint: told.onHint,
    onAcknowledged: (partition) => told.waiters.check(partition),
  });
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
  const [{ salt }, { maxDriftMs }] = [config.cluster, config.clock];
  const ofNode = ofNodeIn(options);
  const { stamping, otherRegions } = ofNode;
  const lives = new Lives(() => stamping.nowMs(), owners);
  const context = { partitions, sha256: env.sha256, salt, layout, limits, maxDriftMs, owners, policies, lives };
  const room = new DiskRoom(env, options.store);
  const pipeline = new Pipeline({
    ...context,
    nextStamp: (last) => stamping.next(last),
    room,
    tailBytes: options.shard ? SHARD_TAIL_BYTES : TAIL_BYTES,
    node: config.node.id,
    isReplaying: options.isReplaying ?? false,
    store: options.store,
    env,
    saved,
    onCommit: events.onCommit,
    onFailure: events.onFailure,
    onDamage: events.onBadRow,
  });
  const waiting = new Waiting(env, (partition) => pipeline.partition(partition).state.vector);
  const waiters = new Waiters(env);
  const logRepair = new LogRepair({ ...options, pipeline, partitions, scrub: (id) => repair.scrub(id) });
  const store = logRepair.waiting(options.store);
  const repairOptions = {
    ...context,
    env,
    store: logRepair.refusing(options.store),
    pipeline,
    sizes: options.tuning?.copySizes ?? COPY_SIZES,
    onDamage: events.onDamage,
    reached: async (partition: number, vector: VersionVector, timeoutMs: number) =>
      (await waiting.wait([{ partition, vector }], timeoutMs)).length === 0,
  };
  const repair: Repair = new Repair(repairOptions);
  const accepting = new Accepting(repairOptions, repair);
  const copies = new CopyServer(repairOptions, repair);
  const isNear = (node: NodeId): boolean => owners.regions.get(node) === config.node.region;
  const nearestFirst = () => [...peers.nearestFirst(), ...peers.formerHolders.sources];
  const catchUp = new CatchUp({ ...repairOptions, nearestFirst, isNear }, repair);
  const retention = new Retention({ ...repairOptions, replication, owners, room }, repair);
  const served = { store, partitions, layout, otherRegions, pipeline, repair, catchUp, copies };
  const peers: Peers = makePeers(options, served, { ...events, stamping, waiters });
  const durability = new Durability({ env, store, config, owners, partitions, peers, waiting, waiters });
  const reading = new Reading({
    ...context,
    env,
    store,
    pipeline,
    repair,
    owners,
    peers: () => peers.nearestFirst(),
  });
  const sharing = new Sharing({
    ...options,
    store,
    node: config.node.id,
    pipeline,
    waiting,
    room,
    peers,
    reading,
    saved,
  });
  const clocks = { ...context, env, sureMs: () => stamping.sureMs(ofNode.owners.others.length === 0) };
  const sure = new Sure({ ...clocks, replication });
  const sweeper = new Sweeper({ ...context, env, store, pipeline, sure, clocks, onOver: events.onOver });
  const upkeep = new Upkeep({ ...repairOptions, ...clocks, peers, reading, retention, replication, sweeper, room });
  const times = { sure, sureMs: clocks.sureMs };
  const seen = { sharing, reading, waiting, durability, lives, store, logRepair, accepting };
  return { ...seen, ...times, upkeep, pipeline, room, repair, catchUp, copies, retention, peers, stamping, ofNode };
}

export interface Opened {
  readonly saved: StoreState;
  readonly partitions: readonly Partition[];
  /** To be called once the replica's parts are made: it hands them the damage that was found. */
  readonly noteDamage: (parts: Parts) => void;
}

/** Reads what a replica needs in memory, and works out anew what its disk has lost of that. */
export async function openStored(options: ReplicaOptions, layout: Layout): Promise<Opened> {
  const { saved, partitions, unchecked } = await loadRepairing(options, await options.store.load(), layout);
  const unsaved = await restoreSums(options, layout, partitions, saved);
  await restoreOpenings(options);
  const noteDamage = ({ pipeline, repair }: Parts): void => {
    for (const { partition, leaf, vector } of unsaved) pipeline.noteDamage(partition, leaf, vector);
    for (const partition of unchecked) void repair.scrub(partition).catch(ignorePassing);
  };
  return { saved, partitions, noteDamage };
}
