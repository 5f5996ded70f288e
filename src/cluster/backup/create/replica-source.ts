import { hasRegionOrder, regionsOf } from "../../../core/conflicts/policy.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import { isVacant } from "../../../core/metadata/resharding.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { toHex } from "../../../kernel/bytes.ts";
import { BASE_LEVEL } from "../../../kernel/features.ts";
import type { NodeId } from "../../../kernel/ids.ts";
import { Unavailable } from "../../../replica/api.ts";
import { scanReferences } from "../../../replica/chunks/reference-scan.ts";
import type { BucketKeys } from "../../../replica/encryption/bucket-keys.ts";
import { readableOf } from "../../../replica/encryption/envelope.ts";
import type { Replica } from "../../../replica/replica.ts";
import { pollUntil } from "../../../runtime/async/timeout.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Body } from "../../../storage/blobs/manifest.ts";
import type { Store } from "../../../storage/store.ts";
import type { PlaneApi } from "../../control-plane/api.ts";
import type { Shard } from "../../placement/shard-map.ts";
import type { OwnerThen } from "../archive/manifest.ts";
import type { BackupMetadata, NamedControl } from "./backup.ts";
import { configurationOf, withoutS3Secrets } from "./configuration.ts";
import type { ObjectParts } from "./objects.ts";
import type { BackupSchedulerOptions } from "./scheduler.ts";

// Adapts a replica and the control plane to what the backup scheduler needs.

export interface ReplicaParts extends Pick<BackupSchedulerOptions, "env"> {
  /** With this replica's share of the disk space for logs. */
  readonly config: Config;
  readonly replica: Replica;
  /** The underlying store, which doesn't decrypt encrypted buckets. */
  readonly store: Store;
  readonly plane: Pick<PlaneApi, "state" | "onChange">;
  readonly bucketKeys: Pick<BucketKeys, "kept"> & ObjectParts["bucketKeys"];
  readonly chunks: ObjectParts["chunks"];
  /** Absent for the data that every node holds. */
  readonly shard?: Shard;
}

/** A watermark that is relayed by another node is a few heartbeats old on arrival. After this many heartbeats, none is in flight. */
const DETOUR_HEARTBEATS = 4;
/** Writes that are merely in flight are younger than this. */
const STUCK_MS = 30_000;

/** What backups need to know of one replica. */
export function optionsOf(parts: ReplicaParts): BackupSchedulerOptions {
  const { config, env, replica, store, chunks, bucketKeys, shard } = parts;
  const isWhole = (): boolean => replica.readiness.check(true).ready;
  return {
    config,
    env,
    ...(shard && { shard }),
    objects: { chunks, bucketKeys, liveBodies: (isStopped) => liveBodies(parts, isStopped) },
    layout: replica.layout,
    localState: replica,
    data: replica.stored({ store, readable: readableOf }),
    logBytes: async () => (await store.logSize()).bytes,
    logMaxBytes: () => replica.logMaxBytes,
    nodes: () => replica.owners.all.map(({ id }) => id),
    isWhole,
    isFit: () => parts.plane.state !== null && isWhole(),
    isClockSuspect: () => replica.status().clock.suspect,
    circumstances: () => metadataOf(parts),
    owners: () => probeOwners(parts),
    control: (isEncrypted) => controlOf(parts, isEncrypted),
  };
}

/** Calls `listener` for each change of the state for which `matters` is true. Returns a function that unsubscribes. */
export function onChangeThat(
  plane: ReplicaParts["plane"],
  matters: (before: ControlState, now: ControlState) => boolean,
  listener: () => void,
): () => void {
  let known = plane.state;
  return plane.onChange(() => {
    const [before, now] = [known, plane.state];
    known = now;
    if (before !== null && now !== null && matters(before, now)) listener();
  });
}

/** Calls `listener` when `textOf` returns a different text for a new state. Returns a function that unsubscribes. */
export function onOtherText(
  plane: ReplicaParts["plane"],
  textOf: (state: ControlState) => string,
  listener: () => void,
): () => void {
  return onChangeThat(plane, (before, now) => textOf(before) !== textOf(now), listener);
}

/** Skips the records of a bucket that is moving in or out: its chunks may not be here, and a restore drops it. */
async function* liveBodies(
  { env, replica, plane, shard }: ReplicaParts,
  isStopped: () => boolean,
): AsyncGenerator<readonly Body[]> {
  for await (const { key, bodies } of scanReferences({ replica, env, isStopped }))
    if (!plane.state || homeOf(plane.state, key.bucket)?.home === shard?.home) yield bodies;
}

/** An owner without a direct link is covered, too, once a watermark proves that its writes up to this call are here. */
async function probeOwners({ env, replica }: ReplicaParts): Promise<OwnerThen[]> {
  const { clock } = env;
  const [probedMs, startedMs] = [clock.wallMs(), clock.monotonicMs()];
  const responded = await replica.probeOwners();
  const stalenessOf = (node: NodeId): number => replica.watermarks.stalenessMsOf(node) ?? Number.POSITIVE_INFINITY;
  const isProven = (node: NodeId): boolean => stalenessOf(node) <= clock.monotonicMs() - startedMs;
  const timeoutMs = DETOUR_HEARTBEATS * replica.peerListener.heartbeatMs;
  const isDecided = (node: NodeId): boolean => responded.has(node) || isProven(node) || stalenessOf(node) > timeoutMs;
  await pollUntil(env, () => replica.owners.others.every(({ id }) => isDecided(id)), timeoutMs);
  const peers = new Map(replica.status().peers.map((peer) => [peer.node, peer]));
  return replica.owners.others.map(({ id: node, region }) => {
    const { behindEntries = null, heardMs: beatMs = null } = peers.get(node) ?? {};
    // An owner may respond although its writes don't arrive, as when this node's disk is full.
    const isStuck = Boolean(behindEntries) && (replica.degradation === "disk-full" || stalenessOf(node) > STUCK_MS);
    const provenMs = clock.wallMs() - stalenessOf(node);
    if (isStuck)
      return { node, region, isLinked: false, behindEntries: 0, heardMs: provenMs > 0 ? Math.floor(provenMs) : null };
    if (responded.has(node)) return { node, region, isLinked: true, behindEntries, heardMs: Math.floor(probedMs) };
    if (isProven(node)) return { node, region, isLinked: true, behindEntries: 0, heardMs: Math.floor(probedMs) };
    // Relayed writes may have kept arriving after the direct link broke.
    if (provenMs > (beatMs ?? 0))
      return { node, region, isLinked: false, behindEntries: 0, heardMs: Math.floor(provenMs) };
    return { node, region, isLinked: false, behindEntries, heardMs: beatMs && Math.floor(beatMs) };
  });
}

function metadataOf({ config, replica, plane }: ReplicaParts): BackupMetadata {
  const { id, name } = config.cluster;
  const { state } = plane;
  return {
    cluster: { id, name: plane.state?.cluster.name ?? name },
    node: replica.node,
    featureLevel: state?.featureLevel ?? BASE_LEVEL,
    requiresToken: config.clients === "tokens" || (config.clients !== "open" && Boolean(state?.issuers.size)),
    ...(state && hasRegionOrder(state) && { regions: Object.fromEntries(regionsOf(state)) }),
    bucketKeys: [...(plane.state?.bucketKeys.values() ?? [])].map(({ bucket, fingerprint, wrapped }) => ({
      bucket,
      fingerprint: wrapped === null ? null : fingerprint,
    })),
  };
}

function controlOf({ config, env, plane, bucketKeys }: ReplicaParts, isEncrypted: boolean): NamedControl {
  if (plane.state === null)
    throw new Unavailable(
      "no-cluster",
      "this node has not received the cluster's configuration yet: retry, or use another node",
    );
  const { salt } = config.cluster;
  const configuration = { founding: plane.state.founding, version: plane.state.version };
  const { state } = plane;
  const homes = sorted(state.homes).map(({ home, first, shards }) => ({
    home,
    first,
    shards,
    ...(isVacant(state, home) && { isVacant: true }),
  }));
  return {
    state: configurationOf(isEncrypted ? state : withoutS3Secrets(state, env.sha256)),
    salt: toHex(salt),
    bucketKeys: bucketKeys.kept,
    configuration,
    ...(homes.length > 0 && { homes }),
    mapVersion: plane.state.sharding?.mapVersion,
  };
}
