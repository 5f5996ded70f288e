import { homesOfKey } from "../../../core/metadata/home-commands.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import { isVacant } from "../../../core/metadata/resharding.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { InputError, present } from "../../../kernel/assert.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import { EVERYWHERE, type Shard, shardsOfBucket } from "../../placement/shard-map.ts";
import { defaultKeyOf } from "../../placement/shards/bucket-keys.ts";
import { layoutOfShard } from "../../placement/shards/folders.ts";
import { type Archive, type ShardBackups, timeOfManifest } from "../archive/archive.ts";
import { chainFor, newestConfigured } from "../archive/chain.ts";
import { decodeControl } from "../archive/contents.ts";
import { type Shortfall, shortfallOf } from "../archive/coverage.ts";
import type { StoredManifest } from "../archive/manifest.ts";
import type { WithTable } from "../archive/runs.ts";
import { isNewer, lackingText } from "../archive/shards.ts";
import { RefusedMoment, withWorkingTime } from "./other-moments.ts";
import { type DatedPlan, type Plan, planRestore, type RestoreSource, stateIn } from "./plan.ts";
import { chainBefore, firstReturn } from "./returned-buckets.ts";
import { type ConfigInterval, type UncertainSettings, unsureSettings } from "./uncertain-config.ts";

// Reconstructs the placement of buckets at a point in time, so that a restore reads each from the right shards.

/** What a restore reads for one replica. */
export interface ShardPlan extends DatedPlan {
  readonly shard: Shard;
  /** Buckets that live elsewhere, but of which a move may have left records here. A node would mistake those records
   *  for acknowledged writes, and merge them with the bucket's records. */
  readonly leftovers: ReadonlySet<string>;
  /** Nodes whose writes from before the restore time may be missing from the backups. */
  readonly unheard: Shortfall["without"];
  /** Only in the plans for one bucket. */
  readonly unsureSettings?: UncertainSettings | null;
}

/** A replica whose backups may be missing writes from before the restore time. */
export interface ReplicaShortfall extends Shortfall {
  readonly replica: string;
  readonly isShard: boolean;
}

interface Backup {
  readonly archive: Archive;
  readonly manifest: StoredManifest;
}

interface DatedState {
  readonly state: ControlState;
  /** The time of a backup that has this state. */
  readonly atMs: number;
}

/** Where buckets lived at the restore time (`atMs`), according to the backups of all replicas. Each replica is backed up on its own
 *  schedule, so a new home or a move may be recorded in the backups of only one replica. */
export class BucketLocations {
  readonly atMs: number;
  /** The newest configuration up to the restore time. */
  readonly state: ControlState;
  /** The first configuration after the restore time. Null if no later backup exists, if a backup was made at exactly that time, or if
   *  the cluster has no homes. */
  readonly next: DatedState | null;
  readonly newest: ControlState;
  /** The time of the last backup that has the newest configuration. */
  readonly configuredMs: number;
  readonly #stateMs: number;
  readonly #archive: Archive;
  /** Kept, so that each table of runs is read once. */
  readonly #shardArchives = new Map<number, Archive>();
  readonly #manifests: readonly WithTable<StoredManifest>[];
  readonly #shardBackups: readonly ShardBackups[];

  /** Throws InputError `before-first-backup`, and for a manifest that is damaged. @param atMs Infinity: the newest data */
  static async of(archive: Archive, atMs: number): Promise<BucketLocations> {
    const [manifests, shardBackups] = [await archive.manifests(atMs), await archive.shards()];
    const ofShards = await mapConcurrently(shardBackups, (shard) =>
      backupsAround(archive.ofShard(shard), shard.names, atMs),
    );
    const own = (manifest: StoredManifest | undefined): Backup[] => (manifest ? [{ archive, manifest }] : []);
    const ownNewest = own(manifests[newestConfigured(manifests)]);
    const ownBefore = Number.isFinite(atMs) ? own(manifests.findLast((manifest) => manifest.atMs <= atMs)) : ownNewest;
    // `chainFor` throws here, with an error that names the first backup.
    if (ownBefore.length === 0) chainFor(manifests, atMs);
    const shards = ofShards.flat();
    const then = newestOf([...ownBefore, ...shards.filter(({ manifest }) => manifest.atMs <= atMs)]);
    const [next] = [...manifests.flatMap(own), ...shards]
      .filter(({ manifest }) => manifest.atMs >= atMs && !isNewer(then.manifest, manifest))
      .sort((a, b) => a.manifest.atMs - b.manifest.atMs);
    const isBetween = next && next.manifest.atMs > atMs && (next.manifest.homes ?? then.manifest.homes) !== undefined;
    return new BucketLocations(
      { archive, atMs, manifests, found: shardBackups },
      await readState(then),
      isBetween ? await readState(next) : null,
      await readState(newestOf([...ownNewest, ...shards])),
    );
  }

  private constructor(
    given: {
      archive: Archive;
      atMs: number;
      manifests: readonly WithTable<StoredManifest>[];
      found: readonly ShardBackups[];
    },
    then: DatedState,
    next: DatedState | null,
    newest: DatedState,
  ) {
    this.atMs = given.atMs;
    this.#archive = given.archive;
    this.#manifests = given.manifests;
    this.#shardBackups = given.found;
    this.state = then.state;
    this.#stateMs = then.atMs;
    this.next = next;
    this.newest = newest.state;
    this.configuredMs = newest.atMs;
  }

  /** Makes a plan for the restore time. If planning fails in a cluster that has resharded, the error suggests a time that works. */
  async planned<T>(plan: (locations: BucketLocations) => Promise<T>): Promise<T> {
    try {
      return await plan(this);
    } catch (error) {
      if (!this.newest.sharding?.reshardings) throw error;
      const earlier = this.#manifests.filter(({ atMs }) => atMs < this.atMs);
      throw await withWorkingTime(error, earlier, async (atMs) => plan(await BucketLocations.of(this.#archive, atMs)));
    }
  }

  /** True if some node required tokens at the restore time or later. Null if the backup of that time doesn't say. */
  get requiresToken(): boolean | null {
    const earlier = this.#manifests.filter(({ atMs }) => atMs <= this.atMs);
    const lastOfNodes = new Map(earlier.map((manifest) => [manifest.node, manifest]));
    const relevant = [...lastOfNodes.values(), ...this.#manifests.slice(earlier.length)];
    return relevant.some(({ requiresToken }) => requiresToken) || (earlier.at(-1)?.requiresToken ?? null);
  }

  /** Filters out the shards of a vacant generation, which start empty. */
  needed(shards: readonly Shard[]): Shard[] {
    return shards.filter(({ home }) => !isVacant(this.state, home));
  }

  /** Returns the shards that have no backup. */
  withoutBackup(shards: readonly Shard[]): Shard[] {
    const backedUp = new Set([EVERYWHERE, ...this.#shardBackups].map(({ number }) => number));
    return shards.filter(({ number }) => !backedUp.has(number));
  }

  archiveOf(shard: Shard): RestoreSource & Pick<Archive, "manifests"> {
    if (shard.number !== EVERYWHERE.number) {
      const ofShard = this.#shardArchives.get(shard.number) ?? this.#archive.ofShard(shard);
      this.#shardArchives.set(shard.number, ofShard);
      return ofShard;
    }
    const archive = this.#archive;
    return {
      get: (file) => archive.get(file),
      getChunk: (name) => archive.getChunk(name),
      chunkName: (hash) => archive.chunkName(hash),
      manifests: async () => [...this.#manifests],
    };
  }

  /** The plans for the replicas in which the bucket lived. Throws InputError unless they have all its records of that time. */
  async plansOfBucket(bucket: string): Promise<ShardPlan[]> {
    const plans = await this.plans(shardsOfBucket(this.state, bucket), bucket);
    const interval = await this.configurationsAround();
    const unsure = interval && unsureSettings(interval, bucket);
    // A bucket that was created shortly before that time has its settings only in the next backup.
    const { buckets } = interval && unsure?.knownBy === "later" ? interval.after : this.state;
    return plans.map((plan) => ({ ...plan, unsureSettings: unsure, state: { ...plan.state, buckets } }));
  }

  /** The configurations before and after the restore time; null if a backup was made at exactly that time, or none later. */
  async configurationsAround(): Promise<ConfigInterval | null> {
    const manifest = this.#manifests.find(({ atMs }) => atMs >= this.atMs);
    if (!manifest || manifest.atMs === this.atMs) return null;
    const { state: after, atMs: toMs } = await readState({ archive: this.#archive, manifest });
    return after.version > this.state.version ? { before: this.state, after, fromMs: this.#stateMs, toMs } : null;
  }

  /** The bucket's replicas whose backups may be missing writes from before the restore time. */
  async shortfalls(bucket: string): Promise<ReplicaShortfall[]> {
    const perShard = await mapConcurrently(shardsOfBucket(this.state, bucket), async (shard) => {
      const shortfall = shortfallOf(await this.archiveOf(shard).manifests(this.atMs), this.atMs);
      return shortfall ? [{ ...shortfall, replica: shard.name, isShard: shard.number !== EVERYWHERE.number }] : [];
    });
    return perShard.flat();
  }

  /** Throws InputError unless these replicas can be restored completely. @param bucket if set, only this bucket is needed */
  async plans(shards: readonly Shard[], bucket: string | null = null): Promise<ShardPlan[]> {
    this.#requireKnownHomes(shards, bucket);
    const missing = this.withoutBackup(shards);
    if (missing.length > 0) throw new InputError("backup-lacks-shards", lackingText(missing));
    const plans: ShardPlan[] = [];
    for (const shard of shards) plans.push(await this.#plan(shard, bucket));
    return plans;
  }

  /** Throws if a bucket changed its home between the backups around the restore time, because no backup records when it did. The wrong
   *  home would have only some of its records, or none. Moves between other homes don't affect these shards. */
  #requireKnownHomes(shards: readonly Shard[], bucket: string | null): void {
    const { state, next } = this;
    if (next === null) return;
    // Restoring `everywhere` also restores the configuration of all homes.
    const firsts = new Set(shards.map(({ number, index }) => number - index));
    const isSelected = (first: number): boolean => firsts.has(first) || firsts.has(EVERYWHERE.number);
    const moved = movedBetween(state, next.state, bucket).find((bucket) =>
      [state, next.state].some((then) => isSelected(firstOf(then, bucket))),
    );
    const areSame = prefixesOf(state, isSelected) === prefixesOf(next.state, isSelected);
    if (moved === undefined && (bucket !== null || areSame)) return;
    throw new RefusedMoment(
      `${moved === undefined ? "the homes have changed" : `bucket ${moved} got another home`} between the backups of ` +
        `${timeText(this.#stateMs)} and ${timeText(next.atMs)}, and no backup says when`,
      "pass one of these two times to --at. If backups between them are in another place, add it with --from",
      [this.#stateMs, next.atMs],
    );
  }

  async #plan(shard: Shard, bucket: string | null): Promise<ShardPlan> {
    const { state, newest, atMs } = this;
    const isShard = shard.number !== EVERYWHERE.number;
    const plan = await planRestore(this.archiveOf(shard), atMs).catch((error: unknown) => {
      throw isShard && error instanceof InputError
        ? new InputError(error.slug, `shard ${shard.name}: ${error.message}`)
        : error;
    });
    const shortfall = shortfallOf(await this.archiveOf(shard).manifests(atMs), Math.min(atMs, plan.newestMs));
    const unheard = shortfall?.without.filter(({ isLinked, behindEntries }) => !isLinked || behindEntries) ?? [];
    if (!newest.sharding) return { ...plan, shard, leftovers: new Set(), unheard };
    const isOlder = plan.newest.founding === state.founding && plan.newest.version < state.version;
    const movedHere = (isOlder ? movedBetween(plan.newest, state, bucket) : []).find(
      (moving) => firstOf(state, moving) === shard.number - shard.index,
    );
    // A resharding removes its pins when it finishes, and its moves leave the history some time later.
    if (movedHere !== undefined || (isOlder && isVacant(plan.newest, shard.home)))
      throw new RefusedMoment(
        `${movedHere === undefined ? "a bucket" : `bucket ${movedHere}`} has moved to ${shard.home} after the last backup of ${shard.name}, which may lack its records`,
        `--at ${timeText(plan.newestMs)} gives the data from before the move`,
        [plan.newestMs],
      );
    const layout = isShard ? layoutOfShard(plan.layout) : plan.layout;
    const moved = [plan.newest, state, this.next?.state ?? state].flatMap(movedIn);
    const leftovers = new Set(moved.filter((moving) => firstOf(state, moving) !== shard.number - shard.index));
    const bucketReturn = firstReturn(this, shard.home, bucket);
    const chain = bucketReturn
      ? chainBefore(bucketReturn, plan.chain, await this.archiveOf(shard).manifests(atMs), atMs)
      : plan.chain;
    return {
      ...plan,
      chain,
      shard,
      leftovers,
      unheard,
      state,
      newest,
      layout,
      bucketKeys: keysFor(shard, plan, newest),
    };
  }
}

/** A shard's last backup up to this time, the first one after it, and the newest one. */
function backupsAround(archive: Archive, names: readonly string[], atMs: number): Promise<Backup[]> {
  const last = names.findLastIndex((name) => timeOfManifest(name) <= atMs);
  const wanted = new Set([names[last], names[last + 1], names.at(-1)].flatMap((name) => name ?? []));
  return Promise.all([...wanted].map(async (name) => ({ archive, manifest: await archive.manifest(name) })));
}

/** The backup with the newest configuration. If two have the same configuration, the later backup wins. */
function newestOf(all: readonly Backup[]): Backup {
  const isLater = ({ manifest: a }: Backup, { manifest: b }: Backup): boolean =>
    a.configuration?.version === b.configuration?.version && a.atMs > b.atMs;
  return all.reduce((best, backup) =>
    isNewer(backup.manifest, best.manifest) || isLater(backup, best) ? backup : best,
  );
}

async function readState({ archive, manifest }: Backup): Promise<DatedState> {
  const file = manifest.files.find(({ kind }) => kind === "control");
  const { state } = decodeControl(
    await archive.get(present(file, "each manifest names a file with the configuration")),
  );
  return { state: stateIn(state), atMs: manifest.atMs };
}

/** The buckets that lived in a plan's home but don't live there in the new cluster, or the reverse. Their records would end up in neither
 *  home, because each restore skips the buckets that lived elsewhere at its own restore time. */
export function misplacedBuckets({ state, shard }: ShardPlan, restored: ControlState): string[] {
  const isHere = (bucket: string): boolean =>
    [state, restored].some((candidate) => firstOf(candidate, bucket) === shard.number - shard.index);
  return [...new Set(movedBetween(state, restored, null).filter(isHere))];
}

/** The number of the first shard of the bucket's home. Unlike the home's name, it is never used again. */
function firstOf(state: ControlState, bucket: string): number {
  return homeOf(state, bucket)?.first ?? EVERYWHERE.number;
}

function movedIn({ pins, endedMoves = [] }: ControlState): string[] {
  return [...pins.keys(), ...endedMoves.map(({ bucket }) => bucket)];
}

/** @param only null: all buckets that have ever moved */
function movedBetween(a: ControlState, b: ControlState, only: string | null): string[] {
  const buckets = only === null ? [a, b].flatMap(movedIn) : [only];
  return buckets.filter((bucket) => firstOf(a, bucket) !== firstOf(b, bucket));
}

/** The prefixes that decide which buckets belong to these homes: their own prefixes, and longer prefixes of other homes that overlap. */
function prefixesOf(state: ControlState, isSelected: (first: number) => boolean): string {
  const homes = sorted(state.homes).filter(({ home }) => !isVacant(state, home));
  const own = homes.flatMap(({ first, buckets }) => (isSelected(first) ? buckets : []));
  const deciding = homes.flatMap(({ first, buckets }) => {
    const prefixes = buckets.filter((prefix) => own.some((ownPrefix) => prefix.startsWith(ownPrefix)));
    return isSelected(first) || prefixes.length > 0 ? [[first, prefixes.toSorted()]] : [];
  });
  return JSON.stringify(deciding);
}

/** A key may have been created, rewrapped, destroyed or released after this replica's last backup. @param stored that backup */
function keysFor({ home }: Shard, stored: Pick<Plan, "bucketKeys" | "newest">, newest: ControlState): string | null {
  const keys = new Map(
    (JSON.parse(stored.bucketKeys ?? "[]") as { readonly bucket: string }[]).map((key) => [key.bucket, key]),
  );
  if ((newest.keyReleases?.revision ?? 0) > (stored.newest.keyReleases?.revision ?? 0))
    for (const bucket of keys.keys()) if (!newest.bucketKeys.has(bucket)) keys.delete(bucket);
  for (const key of newest.bucketKeys.values()) {
    const { bucket, fingerprint, wrapped } = key;
    const newer = { ...keys.get(bucket), bucket, fingerprint, wrapped };
    if (keys.has(bucket) || homesOfKey(key).includes(home)) keys.set(bucket, newer);
  }
  const defaultKey = defaultKeyOf(newest);
  if (defaultKey) keys.set(defaultKey.bucket, defaultKey);
  return keys.size === 0 ? null : JSON.stringify([...keys.values()]);
}

function timeText(ms: number): string {
  return new Date(ms).toISOString();
}
