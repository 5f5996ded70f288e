import { decodeEntry } from "../../../../crdt/index.ts";
import { DEFAULT_KEY, hasDerivedKey } from "../../../core/metadata/default-key.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { decodeStateTransfer } from "../../../core/metadata/state-transfer.ts";
import { InputError } from "../../../kernel/assert.ts";
import { nodeOfActor } from "../../../kernel/ids.ts";
import { LAYOUT } from "../../../replica/replica.ts";
import { makeConfig } from "../../../runtime/config/config.ts";
import { resolveSettings } from "../../../runtime/config/resolve.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { BUCKET_KEY } from "../../../storage/blobs/manifest.ts";
import { keptIn } from "../../control-plane/state-cache.ts";
import { allShards, EVERYWHERE } from "../../placement/shard-map.ts";
import type { Archive } from "../archive/archive.ts";
import type { Chain } from "../archive/chain.ts";
import { type Offered, offer } from "./backfill.ts";
import { BucketLocations, type ReplicaShortfall, type ShardPlan } from "./bucket-locations.ts";
import { makeData } from "./data.ts";
import {
  type DirectoryOptions,
  makeDirectory,
  makeShard,
  type RestoredDirectory,
  type RestoredShard,
} from "./directory.ts";
import { type Choice, type ClusterPlan, planCluster, planShards } from "./homes.ts";
import { holderOf, type ObjectRecord, restoreChunks, type SendRequest } from "./objects.ts";
import { type Plan, planOf, stateIn } from "./plan.ts";
import { type PrivateNode, type StartNode, startPrivately } from "./private-node.ts";
import { scratchEnv } from "./scratch-env.ts";

// The entry point of restores, which hides archives, plans and temporary nodes from the CLI.

/** Records of one bucket whose keys begin with the prefix. */
export interface Scope {
  readonly bucket: string;
  readonly prefix: string;
}

/** A bucket's settings, as `GET /v1/buckets/{bucket}` shows them. The version is 0 if it has none. */
export interface BucketView {
  readonly bucket: string;
  readonly version: number;
  readonly [setting: string]: unknown;
}

/** Records as they were at an earlier time. */
export interface Past {
  /** False if the bucket had no settings, and occurs in no row and no change of the files that were read. */
  readonly isKnown: boolean;
  readonly settings: BucketView;
  /** The exported line of the record that marks the bucket as an object bucket, whatever the prefix; null if there was none. */
  readonly bucketLine: string | null;
  /** Nodes whose clocks were marked as suspect when they wrote to the bucket: the times of these writes may be wrong. */
  readonly suspects: readonly string[];
  /** The records that refer to chunks. */
  readonly objects: readonly ObjectRecord[];
  /** Returns the lines of an export of these records, in the order of their keys. */
  lines(): AsyncGenerator<string>;
  stop(): Promise<void>;
}

/** What `starling restore` does with the files of backups. */
export class BackupRestorer {
  readonly #env: Env;
  readonly #start: StartNode;

  constructor(env: Env, start: StartNode) {
    this.#env = env;
    this.#start = start;
  }

  /** What a command needs to encrypt chunks. */
  get env(): Pick<Env, "aead" | "timers"> {
    return this.#env;
  }

  /** The plan for a whole cluster. */
  async plan(archive: Archive, atMs: number, choice: Choice = { region: "" }): Promise<ClusterPlan> {
    return (await BucketLocations.of(archive, atMs)).planned((locations) => planCluster(locations, choice));
  }

  /** Why the newest data can't be restored even if all files are intact; null if it can. */
  async whyNotRestorable(archive: Archive): Promise<string | null> {
    try {
      const locations = await BucketLocations.of(archive, Number.POSITIVE_INFINITY);
      await locations.planned((locations) =>
        locations.plans([EVERYWHERE, ...locations.needed(allShards(locations.state))]),
      );
      return null;
    } catch (error) {
      if (error instanceof InputError) return error.message;
      throw error;
    }
  }

  /** One plan for each replica in which the bucket lived at that time. */
  async planBucket(archive: Archive, atMs: number, bucket: string): Promise<ShardPlan[]> {
    return (await BucketLocations.of(archive, atMs)).planned((locations) => locations.plansOfBucket(bucket));
  }

  /** The bucket's replicas whose backups may be missing writes from before `atMs`. */
  async shortfalls(archive: Archive, atMs: number, bucket: string): Promise<ReplicaShortfall[]> {
    return (await BucketLocations.of(archive, atMs)).shortfalls(bucket);
  }

  /** @param region the region of the node that gets these shards */
  async planShards(archive: Archive, atMs: number, names: string, region: string): Promise<ShardPlan[]> {
    return planShards(await BucketLocations.of(archive, atMs), names, region);
  }

  /** The committed state that a node has saved in its data directory; null if there is none. The node may be running. */
  async savedState(dataDir: string): Promise<ControlState | null> {
    const kept = keptIn((await this.#env.disk.peekSettings?.(dataDir)) ?? new Map());
    return kept && stateIn(decodeStateTransfer(kept).state);
  }

  shard(plan: ShardPlan, config: Config, reopens: boolean): Promise<RestoredShard> {
    return makeShard(plan, { config, env: this.#env }, reopens);
  }

  /** `lacking` lists the objects with a chunk that is missing or damaged in the archive. They don't block the rest of the restore. */
  async directory(
    plan: ClusterPlan,
    config: Config,
    options: DirectoryOptions,
  ): Promise<RestoredDirectory & { readonly lacking: readonly ObjectRecord[] }> {
    const restored = await makeDirectory(plan, { config, env: this.#env }, options);
    const blobs = this.#env.disk.openBlobs(config.node.dataDir);
    const lacking = await restoreChunks(restored.objects, () => blobs);
    return { ...restored, lacking: lacking.concat(restored.shards.flatMap((shard) => shard.lacking)) };
  }

  /** Sends the running cluster the chunks of these records, before the records are written. Returns the records with missing chunks. */
  chunks(objects: readonly ObjectRecord[], send: SendRequest): Promise<ObjectRecord[]> {
    return restoreChunks(objects, (object) => holderOf(object, send));
  }

  offer(archive: Archive, send: SendRequest): Promise<Offered> {
    return offer(archive, send);
  }

  /** Rebuilds the data that a chain describes, and returns the digest of each partition. Needs no bucket keys.
   *  @param dataDir an empty directory for the data. The caller removes it */
  async digests(archive: Archive, chain: Chain, dataDir: string): Promise<readonly string[]> {
    const plan = await planOf(archive, chain);
    const target = { config: configFor(dataDir, plan), env: scratchEnv(this.#env) };
    const { partitions } = await makeData(plan, target, { withoutSecrets: true });
    return partitions.map(({ digest }) => digest);
  }

  /** Reads one replica's records of a bucket as of the plan's time, through a node that only this process can reach.
   *  @param dataDir an empty directory for the node's data. The caller removes it */
  async past(plan: Plan, { bucket, prefix }: Scope, dataDir: string): Promise<Past> {
    const env = { ...scratchEnv(this.#env), ...readOnlyKeys(this.#env) };
    const config = configFor(dataDir, plan);
    const suspects = new Set<string>();
    let isKnown = plan.state.buckets.has(bucket);
    const onRow = (row: { readonly bucket: string }): void => {
      isKnown ||= row.bucket === bucket;
    };
    const onEntry = ({ body }: { readonly body: Uint8Array }): void => {
      const entry = decodeEntry(body);
      onRow(entry);
      if (entry.bucket === bucket && entry.stamp.suspect) suspects.add(nodeOfActor(entry.actor));
    };
    const options = { only: { bucket, prefix }, onRow, onEntry, ranksOldNodes: true };
    const restored = await makeDirectory(onlyKeyOf(plan, bucket), { config, env }, options);
    const node = await startPrivately(config, withFrozenClock(env, plan), this.#start);
    const description = await describeBucket(node, bucket).catch(async (error: unknown) => {
      await node.stop();
      throw error;
    });
    return {
      ...description,
      isKnown,
      suspects: [...suspects].sort(),
      objects: restored.objects.filter((object) => object.bucket === bucket && object.key.startsWith(prefix)),
      lines: () => linesOf(node.send(`/v1/export?${new URLSearchParams({ bucket, prefix })}`)),
      stop: () => node.stop(),
    };
  }
}

async function describeBucket(node: PrivateNode, bucket: string): Promise<Pick<Past, "settings" | "bucketLine">> {
  const response = await node.send(`/v1/buckets/${encodeURIComponent(bucket)}`);
  // The node refuses only invalid names, so this bucket can't have existed.
  if (!response.ok) return { settings: { bucket, version: 0 }, bucketLine: null };
  const settings = (await response.json()) as BucketView;
  const exported = await node.send(`/v1/export?${new URLSearchParams({ bucket, prefix: BUCKET_KEY })}`);
  const [line = ""] = (await exported.text()).split("\n");
  return { settings, bucketLine: exported.ok && line !== "" ? line : null };
}

/** The configuration of a node that serves nobody. */
export function configFor(dataDir: string, { salt }: Pick<Plan, "salt">): Config {
  const listeners = (["client", "gossip", "peer"] as const).map((name) => [`${name}.bind`, "127.0.0.1:0"] as const);
  // Only this process can reach the node, and it has no token, even if the backup has an issuer.
  const flags = new Map([["node.data_dir", dataDir] as const, ["security.clients", "open"] as const, ...listeners]);
  const own = { id: "restore", salt, name: "restore", role: "founder", seeds: [], label: "" } as const;
  return makeConfig(resolveSettings({ environment: new Map(), flags }).values, own);
}

/** An Env whose wall clock is frozen at the restore time, so that records that have expired since then are still visible. */
function withFrozenClock(env: Env, { atMs, newestMs }: Plan & { readonly newestMs?: number }): Env {
  const wallMs = Math.min(Number.isFinite(atMs) ? atMs : (newestMs ?? atMs), env.clock.wallMs());
  return { ...env, clock: { monotonicMs: () => env.clock.monotonicMs(), wallMs: () => wallMs } };
}

/** Read-only wrapping keys: inspecting a backup must never destroy a bucket's key. */
function readOnlyKeys({ wrappingKeys }: Env): Pick<Env, "wrappingKeys"> {
  return wrappingKeys
    ? { wrappingKeys: { find: (bucket) => wrappingKeys.find(bucket), destroy: async () => null } }
    : {};
}

/** The keys of other encrypted buckets aren't needed. Neither are tables and texts, which the node would keep in plain files. */
function onlyKeyOf(plan: Plan, bucket: string): Plan {
  const own = [...plan.newest.bucketKeys].filter(([name]) => name === bucket);
  const keys = JSON.parse(plan.bucketKeys ?? "[]") as readonly { readonly bucket: string }[];
  const { defaultKey: _, ...withoutDefault } = plan.newest;
  const [needed, newest] = hasDerivedKey(plan.newest, bucket) ? [DEFAULT_KEY, plan.newest] : [bucket, withoutDefault];
  const known = keys.map((key) => (key.bucket === needed ? key : { ...key, wrapped: null }));
  const { archive, chain, atMs, salt, hasChunks = false, regions = new Map() } = plan;
  const state = { ...plan.state, tables: new Map(), texts: new Map() };
  return {
    archive,
    chain,
    atMs,
    salt,
    state,
    hasChunks,
    regions,
    // The temporary node keeps the records in its main store, even if they come from a shard.
    layout: { ...plan.layout, leafBits: LAYOUT.leafBits },
    newest: { ...newest, bucketKeys: new Map(own) },
    bucketKeys: known.length === 0 ? null : JSON.stringify(known),
  };
}

async function* linesOf(request: Promise<Response>): AsyncGenerator<string> {
  const response = await request;
  if (!response.ok) throw new Error(`the restored data can't be read: ${await response.text()}`);
  let rest = "";
  const decoder = new TextDecoder();
  for await (const part of response.body ?? []) {
    const lines = (rest + decoder.decode(part, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}
