import { nameOfHome } from "../../../core/metadata/generations.ts";
import { withKeysFollowing } from "../../../core/metadata/home-commands.ts";
import { type Holders, homeOf, isInside, SHARDS_OF_NODE_MAX } from "../../../core/metadata/homes.ts";
import { generationsOf } from "../../../core/metadata/resharding.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { InputError } from "../../../kernel/assert.ts";
import { allShards, EVERYWHERE, type Shard, shardsOf } from "../../placement/shard-map.ts";
import { shardsText } from "../archive/shards.ts";
import type { BucketLocations, ShardPlan } from "./bucket-locations.ts";
import { originOf } from "./next-step.ts";
import { changedEntries, type Interval } from "./uncertain-config.ts";

// Decides which shards a restore puts on a node, and computes the homes of the new cluster. Pure, apart from reading the plans.

/** The operator's choice of shards. Shards are written as `eu`, `eu.3` or `eu.0-7`, separated by commas. */
export interface Choice {
  /** The region of the node that gets the data. */
  readonly region: string;
  /** Shards that other nodes will get with `restore --shards`. Until then, the cluster refuses requests for them. */
  readonly later?: string | undefined;
  /** Shards that begin empty. */
  readonly without?: string | undefined;
}

/** What a restore of a whole cluster reads. */
export interface ClusterPlan extends ShardPlan {
  /** The shards that the first node holds. */
  readonly shards: readonly ShardPlan[];
  readonly later: readonly Shard[];
  readonly without: readonly Shard[];
  /** The plan reflects revoked rights up to this time. `newestMs` may be far earlier: it is set by the shard whose backups end first. */
  readonly configuredMs: number;
  /** Whether the old cluster refused clients without a token; null if its backups don't say. */
  readonly requiresToken: boolean | null;
  /** Entries of the configuration that changed between the backups around the moment. The plan has them as they were before. */
  readonly unsure: (Interval & { readonly entries: readonly string[] }) | null;
}

/** Throws InputError unless the new cluster gets all data, except for the shards that `choice` excludes. */
export async function planCluster(locations: BucketLocations, choice: Choice): Promise<ClusterPlan> {
  const { state } = locations;
  const without = locations.needed(shardsNamed(state, choice.without ?? ""));
  const isIn = (some: readonly Shard[], { number }: Shard): boolean => some.some((shard) => shard.number === number);
  const later = locations.needed(shardsNamed(state, choice.later ?? "")).filter((shard) => !isIn(without, shard));
  const held = locations.needed(allShards(state)).filter((shard) => !isIn(without, shard) && !isIn(later, shard));
  const advice = (names: string): string =>
    `add --later ${names}, and bring these shards to another node with \`starling restore --shards\``;
  requireFit(state, held, choice.region, advice);
  const [everywhere, ...shards] = await locations.plans([EVERYWHERE, ...held]).catch((error: unknown) => {
    if (!(error instanceof InputError && error.slug === "backup-lacks-shards")) throw error;
    throw new InputError(
      error.slug,
      `${error.message}. If these backups are lost, add --without to start the shards empty`,
    );
  });
  const newestMs = Math.min(...[everywhere, ...shards].flatMap((plan) => plan?.newestMs ?? []));
  const interval = await locations.configurationsAround();
  const entries = interval ? changedEntries(interval) : [];
  const unsure = interval && entries.length > 0 ? { fromMs: interval.fromMs, toMs: interval.toMs, entries } : null;
  return {
    ...(everywhere as ShardPlan),
    newestMs,
    configuredMs: locations.configuredMs,
    requiresToken: locations.requiresToken,
    shards,
    later,
    without,
    unsure,
  };
}

/** The plans of the shards that `planCluster` has left for later. */
export function planShards(locations: BucketLocations, names: string, region: string): Promise<ShardPlan[]> {
  const shards = shardsNamed(locations.state, names);
  if (shards.length === 0) throw new InputError("bad-shards", "name a home or shards, such as eu, eu.3 or eu.0-7");
  const needed = locations.needed(shards);
  if (needed.length === 0)
    throw new InputError(
      "bad-shards",
      `no bucket lived in ${shardsText(shards)} at that time, so these shards need no restore`,
    );
  requireFit(locations.state, needed, region, (some) => `bring ${some} to another node`);
  return locations.plans(needed);
}

function requireFit(
  state: ControlState,
  shards: readonly Shard[],
  region: string,
  advice: (names: string) => string,
): void {
  const outside = sorted(state.homes).filter(
    (home) => !isInside(home, region) && shards.some((shard) => shard.home === home.home),
  );
  const [first] = outside;
  if (first)
    throw new InputError(
      "outside-home",
      `this node's region is ${region}, and the data of home ${nameOfHome(first.home)} stays in ${first.regions.map((entry) => entry.region).join(", ")}: ` +
        `restore on a node there (node.region), or ${advice(outside.map(({ home }) => home).join(","))}`,
    );
  if (shards.length > SHARDS_OF_NODE_MAX)
    throw new InputError(
      "table-full",
      `a node holds at most ${SHARDS_OF_NODE_MAX} shards, and these are ${shards.length}: ` +
        advice(shardsText(shards.slice(SHARDS_OF_NODE_MAX)).replaceAll(" ", "")),
    );
}

/** Parses a list of homes and shards. Returns the shards sorted by number. */
function shardsNamed({ homes }: ControlState, names: string): Shard[] {
  const named = (name: string): Shard[] => {
    const [, text = name, from, to = from] = /^(.+)\.(\d+)(?:-(\d+))?$/.exec(name) ?? [];
    const generations = generationsOf({ homes }, text);
    if (from === undefined && generations.length > 0) return generations.flatMap(shardsOf);
    const home = homes.get(text) ?? (generations.length === 1 ? generations[0] : undefined);
    const [first, last] = [Number(from ?? 0), Number(to ?? (home?.shards ?? 0) - 1)];
    if (home && first <= last && last < home.shards) return shardsOf(home).slice(first, last + 1);
    const known = sorted(homes).map((generation) => shardsText(shardsOf(generation)));
    throw new InputError(
      "bad-shards",
      `the cluster had no ${name} at that time. Its shards: ${known.join(", ") || "none"}`,
    );
  };
  const all = names.split(/[\s,]+/).flatMap((name) => (name === "" ? [] : named(name)));
  return [...new Map(all.map((shard) => [shard.number, shard])).values()].sort((a, b) => a.number - b.number);
}

type HomesPlan = Pick<ClusterPlan, "state" | "newest" | "later" | "atMs"> & {
  readonly shards: readonly Pick<ShardPlan, "shard">[];
};

/** The first state of the new cluster with the homes of the old one. Shards keep their numbers, so that later restores can find them.
 *  The balancer gives each shard more holders as nodes join. */
export function withHomesOf(bootstrapped: ControlState, plan: HomesPlan, node: string): ControlState {
  const { state: old, newest } = plan;
  if (!old.sharding || old.homes.size === 0) return bootstrapped;
  const { version } = bootstrapped;
  const [held, later] = [plan.shards.map(({ shard }) => shard), plan.later].map((all) =>
    all.map(({ number }) => number),
  );
  const holdersOf = (number: number): Holders =>
    held?.includes(number) ? { holds: [node] } : { holds: [], ...(later?.includes(number) && { awaitsRestore: true }) };
  const homes = [...old.homes].map(
    ([name, home]) =>
      [name, { ...home, version, holders: home.holders.map((_, i) => holdersOf(home.first + i)) }] as const,
  );
  // Moves are not resumed, so a bucket that was about to move needs no pin.
  const pins = [...old.pins].filter(([bucket]) => homeOf(old, bucket) !== homeOf({ homes: old.homes }, bucket));
  const keys = [...bootstrapped.bucketKeys].map(([bucket, key]) => {
    const { homes: named } = newest.bucketKeys.get(bucket) ?? {};
    return [bucket, { ...key, ...(named && { homes: named }) }] as const;
  });
  const { halt: _halt, newcomers: _newcomers, asked: _asked, ...kept } = old.sharding;
  const { resharding } = kept;
  const resumed = resharding && {
    resharding: { from: resharding.from, to: resharding.to, startedAtMs: resharding.startedAtMs, since: version },
  };
  const sharding = { ...kept, ...resumed, version, mapVersion: version };
  const tables = { homes: new Map(homes), pins: new Map(pins), bucketKeys: new Map(keys) };
  return withKeysFollowing({ ...bootstrapped, ...tables, sharding, restoredFrom: originOf(plan) });
}
