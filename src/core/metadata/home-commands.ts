import { compareText } from "../../kernel/bytes.ts";
import type { CommandOf } from "./commands.ts";
import { nameOfHome } from "./generations.ts";
import { withHomes } from "./holder-commands.ts";
import {
  EVERYWHERE_NAME,
  HOMES_MAX,
  type Holders,
  type Home,
  type HomeSettings,
  homeOf,
  isInside,
  SHARD_NUMBER_MAX,
  SHARDS_MAX,
  SHORT_SHARD_NUMBER_MAX,
} from "./homes.ts";
import { isSameGrouping } from "./key-groups.ts";
import { hadRule } from "./old-levels.ts";
import { refuse } from "./refusals.ts";
import { generationsOf, homeNamed, reshardingOf } from "./resharding.ts";
import type { BucketKey } from "./schemas.ts";
import { type ControlState, sorted } from "./state.ts";

// Commands that make, change and remove homes. The functions work like those of member-commands.ts.

export function setHome(state: ControlState, command: CommandOf<"set-home">, version: number): ControlState {
  const { home: name, settings } = command;
  const old = homeNamed(state, name);
  if (reshardingOf(state, name) && (settings === null || String(settings.buckets) !== String(old?.buckets)))
    refuse("home-reshards", `home ${name} is being resharded: it keeps its buckets until that has ended`);
  if (settings === null) {
    if (!old) refuse("no-such-home", `there is no home ${name}: see \`starling home ls\``);
    mustBeUnreferenced(state, old.home);
    const others = new Map([...state.homes].filter(([id]) => id !== old.home));
    return remapped(withHomes(state, others, version), version);
  }
  mustBeValid(state, name, settings);
  if (old && (settings.shards !== old.shards || !isSameGrouping(settings, old)))
    refuse(
      "home-fixed",
      isSameGrouping(settings, old)
        ? `the shards of home ${name} can't change without a resharding`
        : `\`${settings.together === old.together ? "segment" : "together"}\` of home ${name} can't change, because it determines each key's shard: create another home, and move the buckets there`,
    );
  const homes = old
    ? withSettings(state, name, settings, version)
    : new Map(state.homes).set(name, newGeneration(state, command, settings, version));
  return remapped(withHomes(state, homes, version), version);
}

/** The homes after a change of one home's settings. During a resharding, both of its generations get the change. */
export function withSettings(
  state: ControlState,
  name: string,
  settings: HomeSettings,
  version: number,
): ControlState["homes"] {
  const homes = new Map(state.homes);
  for (const old of generationsOf(state, name)) {
    const { buckets } = reshardingOf(state, name) ? old : settings;
    // A node outside the new regions never creates a folder, so its join would never finish.
    const holders = old.holders.map(withoutComing(old, settings));
    homes.set(old.home, { ...old, ...settings, buckets, shards: old.shards, holders, version });
  }
  return homes;
}

export function setRouting(state: ControlState, { reads }: CommandOf<"set-routing">): ControlState {
  const sharding = state.sharding ?? refuse("no-such-home", "there is no home, so every node serves all reads itself");
  return { ...state, sharding: { ...sharding, reads } };
}

function mustBeUnreferenced({ pins, moves }: ControlState, name: string): void {
  const move = sorted(moves).find(({ from, to }) => from === name || to === name);
  if (move)
    refuse(
      "home-in-use",
      `bucket ${move.bucket} is moving from ${nameOfHome(move.from)} to ${nameOfHome(move.to)}: wait, or cancel the move`,
    );
  const pin = sorted(pins).find(({ home }) => home === name);
  if (pin)
    refuse("home-in-use", `bucket ${pin.bucket} was moved to home ${nameOfHome(name)}: move it to another home first`);
}

function mustBeValid(state: ControlState, name: string, { buckets, regions, together, segment }: HomeSettings): void {
  if (segment !== undefined && together === null)
    refuse("bad-home", "`segment` needs `together`, the text that separates the segments of a key, such as /");
  if (new Set(regions.map(({ region }) => region)).size < regions.length)
    refuse("bad-home", "a region is named twice: name each region once");
  for (const other of sorted(state.homes)) {
    const same = nameOfHome(other.home) === name ? undefined : other.buckets.find((prefix) => buckets.includes(prefix));
    if (same !== undefined)
      refuse("prefix-taken", `home ${nameOfHome(other.home)} has the buckets that begin with ${same}`);
  }
}

function withoutComing(old: HomeSettings, settings: HomeSettings): (holders: Holders) => Holders {
  const isSmaller = old.regions.some(({ region }) => !isInside(settings, region));
  return ({ change, ...rest }) => (change && !(isSmaller && change.kind === "coming") ? { ...rest, change } : rest);
}

export function newGeneration(
  state: ControlState,
  command: Pick<CommandOf<"set-home">, "home" | "holders" | "publicHash">,
  settings: HomeSettings,
  version: number,
): Home {
  const first = (state.sharding?.made ?? 0) + 1;
  const shards = [...state.homes.values()].reduce((sum, home) => sum + home.shards, settings.shards);
  if (state.homes.size >= HOMES_MAX) refuse("table-full", `there are at most ${HOMES_MAX} homes: remove one first`);
  if (shards > SHARDS_MAX) refuse("table-full", `all homes together have at most ${SHARDS_MAX} shards: ask for fewer`);
  const last = first + settings.shards - 1;
  if (last > SHORT_SHARD_NUMBER_MAX && !hadRule(state, "longShardNumbers"))
    refuse("table-full", `a cluster can create at most ${SHORT_SHARD_NUMBER_MAX} shards`);
  if (last > SHARD_NUMBER_MAX)
    refuse("table-full", `a cluster can create at most ${SHARD_NUMBER_MAX} shards: use an existing home`);
  if (command.holders.length !== settings.shards || command.holders.some((nodes) => nodes.length === 0))
    refuse("bad-home", `each of the ${settings.shards} shards of a new home needs a holder`);
  for (const node of command.holders.flat()) {
    const member =
      state.members.get(node) ?? refuse("unknown-node", `${node} is not a member, so it can't hold a shard`);
    if (!isInside(settings, member.region))
      refuse("outside-home", `${node} is in region ${member.region}, which is not a region of home ${command.home}`);
  }
  const holders = command.holders.map((nodes): Holders => {
    const holds = [...new Set(nodes)].sort(compareText);
    return { holds, unopened: holds };
  });
  const { home, publicHash } = command;
  return { ...settings, home, version, first, holders, ...(publicHash && { publicHash }) };
}

/** Updates the map version and the homes of bucket keys, after a change that may have given buckets another home. */
export function remapped(state: ControlState, version: number): ControlState {
  const { made = 0 } = state.sharding ?? {};
  return { ...withKeysFollowing(state), sharding: { ...state.sharding, made, version, mapVersion: version } };
}

/** The state in which each encryption key lists the home of its bucket, and the home to which the bucket is moving. */
export function withKeysFollowing(state: ControlState): ControlState {
  const bucketKeys = new Map([...state.bucketKeys].map(([bucket, key]) => [bucket, withCurrentHomes(state, key)]));
  return { ...state, bucketKeys };
}

/** A replica keeps the key of a bucket that moved away, because peers compare how many keys they have.
 *  So a key lists every home that its bucket has had. */
function withCurrentHomes(state: ControlState, key: Readonly<BucketKey>): Readonly<BucketKey> {
  const known = homesOfKey(key).filter((home) => home === EVERYWHERE_NAME || state.homes.has(home));
  const now = homeOf(state, key.bucket)?.home ?? EVERYWHERE_NAME;
  const homes = [...new Set([...known, now, state.moves.get(key.bucket)?.to ?? now])];
  return key.homes === undefined && homes.length === 1 ? key : { ...key, homes };
}

/** The homes whose holders need this key. */
export function homesOfKey({ homes = [EVERYWHERE_NAME] }: Pick<BucketKey, "homes">): readonly string[] {
  return homes;
}
