import type { Policies } from "../../../core/conflicts/policy.ts";
import { type Holders, isInside, nodesOf } from "../../../core/metadata/homes.ts";
import { requiredFieldsOf } from "../../../core/metadata/required-fields.ts";
import { type ControlState, ttlsOf } from "../../../core/metadata/state.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { NodeId } from "../../../kernel/ids.ts";
import { sizesOf } from "../../../kernel/memory-sizes.ts";
import type { Chunks } from "../../../replica/chunks/chunks.ts";
import type { Documents } from "../../../replica/documents/documents.ts";
import type { Engines } from "../../../replica/documents/engines.ts";
import type { Hub } from "../../../replica/documents/hub.ts";
import { type Agreement, BucketKeys } from "../../../replica/encryption/bucket-keys.ts";
import { Replica } from "../../../replica/replica.ts";
import { ConflictResolver } from "../../../replica/resolver/resolver.ts";
import { DeltaRowStore } from "../../../replica/rows/delta-rows.ts";
import { ReplicaSet } from "../../../replica/types/replica-set.ts";
import type { ReplicaOptions } from "../../../replica/wiring.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { Channel } from "../../../runtime/transport/channels.ts";
import { type Closer, closeAll } from "../../../storage/close-all.ts";
import type { Store } from "../../../storage/store.ts";
import type { PlaneApi } from "../../control-plane/api.ts";
import { isSame, ownersAmong } from "../../control-plane/ownership.ts";
import { holdersOf, type Shard } from "../shard-map.ts";
import { keysOf } from "./bucket-keys.ts";
import { folderOf, folderTagOf, layoutOfShard, SHARD_NOTE, WHOLE_NOTE } from "./folders.ts";
import { openChunks } from "./open-chunks.ts";
import { openEditing } from "./open-documents.ts";
import { OtherHolders } from "./other-holders.ts";
import { ShardLoad } from "./shard-load.ts";
import { SoleHolder, type SoleHolderOptions } from "./sole-holder.ts";
import { SyncedHolder } from "./synced-holder.ts";
import { fenceOf } from "./write-fence.ts";

// The composition root of one local shard.

/** A node has many shards, so each runs anti-entropy this many times less often. Pushes don't wait for anti-entropy. */
const SYNC_INTERVAL_FACTOR = 5;

/** What clients and operators are told about lost shards. @param shards their names */
export function lossText(shards: string): string {
  return `no holder has the data of ${shards}: stop a holder and put the shard's folder back, or accept the loss there with \`starling repair --accept\``;
}

/** What the shards of a node have in common. */
export interface ShardParts extends Pick<ReplicaOptions, "gossipedAddress" | "gossipedLoss" | "attribute" | "tuning"> {
  /** The settings, with one shard's share of the memory budget. */
  readonly config: Config;
  readonly env: Env;
  readonly everywhere: Replica;
  /** The chunks of `everywhere`. */
  readonly chunks: Chunks;
  readonly plane: Pick<PlaneApi, "state" | "onChange" | "propose" | "preview" | "read"> &
    Pick<Agreement, "keep"> &
    SoleHolderOptions["plane"];
  readonly policies: Policies;
  readonly engines: Engines | undefined;
  /** Does gossip report this node as alive? */
  readonly isAlive: (node: NodeId) => boolean;
  readonly onFailure: (reason: string) => void;
}

/** `left`: the holder table no longer lists this node, but the shard's folder still exists. */
export type Role = "coming" | "holds" | "going" | "left";

export function roleIn(holders: Holders | undefined, node: string): Role {
  if (holders?.change?.node === node) return holders.change.kind;
  return holders?.holds.includes(node) ? "holds" : "left";
}

interface Opened {
  readonly config: Config;
  readonly store: Store;
  readonly replica: Replica;
  readonly bucketKeys: BucketKeys;
  readonly closers: Closer[];
}

/** One shard at this node: a replica in a folder of its own, with everything that a replica needs around it. */
export class HeldShard {
  readonly shard: Shard;
  readonly config: Config;
  /** The underlying store, below the layer that decrypts encrypted buckets. */
  readonly store: Store;
  readonly replica: Replica;
  readonly bucketKeys: BucketKeys;
  readonly documents: Documents;
  readonly hub: Hub;
  readonly chunks: Chunks;
  readonly others: OtherHolders;
  readonly synced: SyncedHolder;
  /** False if the folder was created when the shard was opened this time. */
  readonly folderExisted: boolean;
  readonly load: ShardLoad = new ShardLoad();
  /** Run in reverse order when the shard closes. */
  readonly closers: Closer[];
  readonly #parts: ShardParts;
  readonly #endListeners = new Set<() => void>();
  role: Role = "coming";
  /** The number of admitted requests that have no response yet. */
  busy = 0;
  /** When the newest backup of this shard was made, as of this node's last check. */
  backedUpMs: number | null = null;
  /** The name of the key that encrypted that backup. */
  backupKeyName: string | undefined;
  /** Feeds that other nodes read from this replica, and could read from another holder instead. */
  readonly feeds: Set<Pick<Channel, "close">> = new Set();
  /** Live objects whose bytes are missing from that backup. */
  backupMissingObjects = 0;
  #isComplete: boolean;
  #isEnded = false;
  #wasLost = false;
  #followed: ControlState | null = null;

  /** Rejects with InputError `wrong-shard` if the folder has the data of another shard. */
  static async open(parts: ShardParts, shard: Shard, state: ControlState): Promise<HeldShard> {
    const closers: Closer[] = [];
    try {
      const opened = await openReplica(parts, shard, state, closers);
      const held = new HeldShard(parts, shard, opened);
      await held.#checkFolderIdentity(state);
      held.follow(parts.plane.state ?? state);
      await held.chunks.open();
      closers.push(parts.everywhere.peerListener.passTo(shard.number, held.replica.peerListener));
      closers.push(() => held.replica.passSharesBeforeStop());
      held.replica.start();
      return held;
    } catch (error) {
      await closeAll(closers.reverse(), [error]);
      throw error;
    }
  }

  private constructor(parts: ShardParts, shard: Shard, { config, store, replica, bucketKeys, closers }: Opened) {
    const { env, plane, policies, engines } = parts;
    this.#parts = parts;
    this.shard = shard;
    this.config = config;
    this.store = store;
    this.replica = replica;
    this.bucketKeys = bucketKeys;
    this.closers = closers;
    this.#isComplete = replica.remembered.get(WHOLE_NOTE) === "yes";
    this.others = new OtherHolders(replica, parts.isAlive, () => this.#isComplete);
    this.synced = new SyncedHolder(replica, env.clock);
    this.folderExisted = replica.remembered.has(SHARD_NOTE);
    const sole = new SoleHolder({ plane, shard, owners: replica.owners, follow: (state) => this.follow(state) });
    if (this.folderExisted) replica.owners.mayBeMore = () => sole.isInDoubt();
    const resolver = new ConflictResolver({ replica, policies, env });
    closers.push(() => resolver.stop());
    ({ documents: this.documents, hub: this.hub } = openEditing({ config, env, replica, engines }, closers));
    const blobs = env.disk.openBlobs(folderOf(config, shard.name));
    const shardEnv = { ...env, log: env.log.child({ shard: shard.name }) };
    this.chunks = openChunks({ config, env: shardEnv, replica, blobs, everywhere: parts.chunks }, closers);
  }

  async #checkFolderIdentity(state: ControlState): Promise<void> {
    const { replica, shard, config } = this;
    const [tag, storedTag] = [folderTagOf(config, shard), replica.remembered.get(SHARD_NOTE)];
    if (storedTag !== undefined && storedTag !== tag)
      throw new InputError(
        "wrong-shard",
        `${folderOf(config, shard.name)} has the data of another shard (${storedTag}): move that folder away, and this node copies the shard again`,
      );
    if (storedTag === undefined && !(await replica.remember(SHARD_NOTE, tag))) throw diskFullError(shard);
    if (holdersOf(state, shard)?.unopened?.includes(replica.node) && !(await this.markComplete()))
      throw diskFullError(shard);
    this.bucketKeys.serve(replica, keysOf(this.#parts.plane, shard.home, this.closers));
  }

  /** False until this folder has received a complete replica of the shard. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** Records that the replica is complete. Resolves with false if the disk is too full to store that. */
  async markComplete(): Promise<boolean> {
    this.#isComplete ||= await this.replica.remember(WHOLE_NOTE, "yes");
    this.#updateServing();
    return this.#isComplete;
  }

  /** True if all holders, including this node, have lost their folders of the shard. The shard then serves nothing until
   *  an operator puts a folder back, or accepts the loss with `markComplete`. By then this node has whatever the other
   *  holders have left. */
  get isLost(): boolean {
    if (this.#isComplete || this.role === "coming" || this.role === "left") return false;
    const { owners, readiness } = this.replica;
    return owners.others.length === 0 || (this.others.areAllIncomplete && readiness.isCaughtUp());
  }

  /** Reports a loss to the log and to clients. To be called periodically while the replica is incomplete. */
  checkLoss(): void {
    const { isLost, shard, config } = this;
    if (isLost && !this.#wasLost)
      this.#parts.env.log.error("shard.lost", {
        shard: shard.name,
        folder: folderOf(config, shard.name),
        detail: lossText(shard.name),
      });
    this.#wasLost = isLost;
    this.#updateServing();
  }

  /** Whether this replica accepts requests. After a start, it may still be behind. */
  get isServing(): boolean {
    return !this.#isEnded && this.replica.owners.notServing === null;
  }

  get isReady(): boolean {
    return this.isServing && this.replica.readiness.check().ready;
  }

  /** True if the replica is ready, and has no part of an atomic batch. */
  get isWhole(): boolean {
    return this.isServing && this.replica.readiness.check(true).ready;
  }

  /** True if the replica is whole and not degraded. Requests go to a holder that is not fit only if no holder is. */
  get isFit(): boolean {
    return this.isWhole && this.replica.degradation === null;
  }

  /** Calls `listener` when this node permanently stops serving the shard. A stream that stayed open would miss all later changes. */
  onEnd(listener: () => void): () => void {
    if (this.#isEnded) listener();
    else this.#endListeners.add(listener);
    return () => void this.#endListeners.delete(listener);
  }

  /** A replica with a full disk gets no more changes. The readers of its feeds reconnect to another holder. */
  endFeedsIfStale(): void {
    if (this.replica.degradation !== "disk-full") return;
    for (const feed of this.feeds) feed.close(`the disk of ${this.replica.node} is full`);
  }

  /** Applies a control plane state. The role `left` is final: if the holder table lists this node again, the shard is reopened. */
  follow(state: ControlState): void {
    if (state === this.#followed) return;
    const { owners, node } = this.replica;
    const { env, config } = this.#parts;
    const holders = holdersOf(state, this.shard);
    if (state.buckets !== this.#followed?.buckets) owners.ttls = ttlsOf(state);
    owners.requiredFields = requiredFieldsOf(state);
    this.#followed = state;
    if (this.role !== "left") this.role = roleIn(holders, node);
    owners.past = state;
    owners.fence = fenceOf(state, { sha256: env.sha256, salt: config.cluster.salt }, this.shard);
    // A former holder that starts with an outdated holder table still requests the entries that it is missing.
    owners.maySendTo = (other) => mayHaveData(state, this.shard, other);
    owners.isLeft = this.role === "left";
    owners.awaitsFormerOwner = holders?.former !== undefined;
    const next = ownersAmong(state, holders?.holds ?? [], config.cluster);
    if (!isSame(next, owners.all)) owners.set(next);
    this.#updateServing();
    if (this.role === "left") this.#end();
  }

  /** Stops accepting writes and entries from peers, so that the shard's current data is all that it must hand over. */
  freeze(): void {
    this.replica.owners.refusesEntries = true;
    this.#updateServing();
  }

  #updateServing(): void {
    const { name } = this.shard;
    const { owners } = this.replica;
    if (owners.refusesEntries) owners.notServing = `this node no longer holds shard ${name}: try again`;
    else if (this.#wasLost && !this.#isComplete) owners.notServing = lossText(name);
    else if (this.role === "coming" || !this.#isComplete)
      owners.notServing = `this node is still copying shard ${name}`;
    else owners.notServing = null;
  }

  #end(): void {
    this.#isEnded = true;
    const listeners = [...this.#endListeners];
    this.#endListeners.clear();
    for (const listener of listeners) listener();
  }

  close(): Promise<void> {
    this.#end();
    return closeAll(this.closers.splice(0).reverse());
  }
}

function diskFullError({ name }: Shard): InputError {
  return new InputError("disk-full", `there is not enough disk space to create shard ${name}`);
}

async function openReplica(parts: ShardParts, shard: Shard, state: ControlState, closers: Closer[]): Promise<Opened> {
  const { everywhere, tuning, policies, gossipedAddress, gossipedLoss, attribute } = parts;
  const env = { ...parts.env, log: parts.env.log.child({ shard: shard.name }) };
  const { replication, cluster } = parts.config;
  const slower = { syncIntervalMs: { get: () => SYNC_INTERVAL_FACTOR * replication.syncIntervalMs } };
  const config: Config = { ...parts.config, replication: Object.create(replication, slower) };
  const folder = folderOf(config, shard.name);
  const onFailure = (reason: string): void => parts.onFailure(`shard ${shard.name} in ${folder}: ${reason}`);
  const owners = new ReplicaSet(config.node.id, ownersAmong(state, holdersOf(state, shard)?.holds ?? [], cluster));
  owners.notServing = `this node is opening shard ${shard.name}`;
  const store = new DeltaRowStore(await env.disk.openStore(folder, "shard"), sizesOf(env));
  closers.push(() => store.close());
  const bucketKeys = new BucketKeys(env, onFailure);
  const replica = await Replica.open({
    config,
    owners,
    policies,
    env,
    gossipedAddress,
    gossipedLoss,
    attribute,
    onFailure,
    store: bucketKeys.over(store),
    tuning: { ...tuning, layout: layoutOfShard(everywhere.layout) },
    shard: { number: shard.number, ofNode: everywhere.ofNode },
  });
  closers.push(() => replica.stop());
  closers.push(() => bucketKeys.stop());
  return { config, store, replica, bucketKeys, closers };
}

function mayHaveData(state: ControlState, shard: Shard, node: string): boolean {
  const [home, holders, member] = [state.homes.get(shard.home), holdersOf(state, shard), state.members.get(node)];
  if (!home || !holders) return false;
  return nodesOf(holders).includes(node) || (member !== undefined && isInside(home, member.region));
}
