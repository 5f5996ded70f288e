import { hasRegionOrder, regionsOf } from "../../../core/conflicts/policy.ts";
import { toHex } from "../../../core/kernel/bytes.ts";
import { isVacant } from "../../../core/metadata/resharding.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { BucketKeys } from "../../../replica/encryption/bucket-keys.ts";
import { readableOf } from "../../../replica/encryption/envelope.ts";
import type { Replica } from "../../../replica/replica.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Store } from "../../../storage/store.ts";
import type { PlaneApi } from "../../control-plane/api.ts";
import type { OwnerThen } from "../archive/manifest.ts";
import type { BackupMetadata, NamedControl } from "./backup.ts";
import { configurationOf } from "./configuration.ts";
import type { BackupSchedulerOptions } from "./scheduler.ts";

// Adapts a replica and the control plane to what the backup scheduler needs.

export interface ReplicaParts extends Pick<BackupSchedulerOptions, "env"> {
  /** With this replica's portion of the room for logs. */
  readonly config: Config;
  readonly replica: Replica;
  /** The store below the one that opens encrypted buckets. */
  readonly store: Store;
  readonly plane: Pick<PlaneApi, "state" | "onChange">;
  readonly bucketKeys: Pick<BucketKeys, "kept">;
}

/** What backups need to know of one replica. */
export function optionsOf(parts: ReplicaParts): BackupSchedulerOptions {
  const { config, env, replica, store } = parts;
  return {
    config,
    env,
    layout: replica.layout,
    localState: replica,
    data: replica.stored({ store, readable: readableOf }),
    logBytes: async () => (await store.logSize()).bytes,
    logMaxBytes: () => replica.logMaxBytes,
    nodes: () => replica.owners.all.map(({ id }) => id),
    isFit: () => parts.plane.state !== null && replica.owners.notServing === null && replica.readiness.check().ready,
    isClockSuspect: () => replica.status().clock.suspect,
    circumstances: () => circumstancesOf(parts),
    owners: () => ownersOf(parts),
    control: () => controlOf(parts),
  };
}

/** Calls `listener` for each change of the state that `matters`. Returns the function that ends this. */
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

/** Calls `listener` when `textOf` gives another text for a new state. Returns the function that ends this. */
export function onOtherText(
  plane: ReplicaParts["plane"],
  textOf: (state: ControlState) => string,
  listener: () => void,
): () => void {
  return onChangeThat(plane, (before, now) => textOf(before) !== textOf(now), listener);
}

async function ownersOf({ env, replica }: ReplicaParts): Promise<OwnerThen[]> {
  const askedMs = env.clock.wallMs();
  const answered = await replica.probeOwners();
  const peers = new Map(replica.status().peers.map((peer) => [peer.node, peer]));
  return replica.owners.others.map(({ id: node, region }) => {
    const { behindEntries = null, heardMs: beatMs = null } = peers.get(node) ?? {};
    const isLinked = answered.has(node);
    const heardMs = isLinked ? askedMs : beatMs;
    return { node, region, isLinked, behindEntries, heardMs: heardMs && Math.floor(heardMs) };
  });
}

function circumstancesOf({ config, replica, plane }: ReplicaParts): BackupMetadata {
  const { id, name } = config.cluster;
  const { state } = plane;
  return {
    cluster: { id, name: plane.state?.cluster.name ?? name },
    node: replica.node,
    featureLevel: replica.owners.featureLevel,
    ...(state && hasRegionOrder(state) && { regions: Object.fromEntries(regionsOf(state)) }),
    bucketKeys: [...(plane.state?.bucketKeys.values() ?? [])].map(({ bucket, fingerprint, wrapped }) => ({
      bucket,
      fingerprint: wrapped === null ? null : fingerprint,
    })),
  };
}

function controlOf({ config, plane, bucketKeys }: ReplicaParts): NamedControl {
  if (plane.state === null)
    throw new Unavailable("no-cluster", "this node has heard of no configuration yet: ask another one, or ask again");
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
    state: configurationOf(plane.state),
    salt: toHex(salt),
    bucketKeys: bucketKeys.kept,
    configuration,
    ...(homes.length > 0 && { homes }),
    mapVersion: plane.state.sharding?.mapVersion,
  };
}
