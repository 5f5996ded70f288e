import { present } from "../../kernel/assert.ts";
import type { CommandOf } from "./commands.ts";
import { isWithinHome, nameOfHome } from "./generations.ts";
import { withHomes } from "./holder-commands.ts";
import { newGeneration, remapped } from "./home-commands.ts";
import { type Home, homeOf, RETIRED_MAX, type Resharding, type Sharding } from "./homes.ts";
import { groupingOf } from "./key-groups.ts";
import { beginMove, cancelMove, mustBeChecked } from "./move-commands.ts";
import { PINS_MAX } from "./moves.ts";
import { refuse } from "./refusals.ts";
import { bucketsPinnedTo, homeNamed, moveGroup } from "./resharding.ts";
import { type ControlState, sorted } from "./state.ts";

// Commands that change a home's number of shards. An operator begins or reverses a resharding, and the leader drives it to completion.

type Report = CommandOf<"reshard-report">;

export function reshard(state: ControlState, command: CommandOf<"reshard">, version: number): ControlState {
  const { home: name, shards, atMs } = command;
  const old = homeNamed(state, name) ?? refuse("no-such-home", `there is no home ${name}: see \`starling home ls\``);
  if (shards === old.shards) return state;
  const { resharding, reshardings = 0 } = shardingOf(state);
  if (resharding) return reverse(state, resharding, command, version);
  if (old.holders.some(({ awaitsRestore }) => awaitsRestore))
    refuse("wrong-state", `shards of home ${name} wait for \`starling restore --shards\``);
  const { regions, outside } = old;
  const to = `${name}_${reshardings + 1}`;
  const made = { home: to, holders: command.holders, ...(shards > 1 && { publicHash: true as const }) };
  const next = newGeneration(state, made, { buckets: [], regions, shards, outside, ...groupingOf(old) }, version);
  const withBoth = withHomes(state, new Map(state.homes).set(to, next), version);
  const begun = { from: old.home, to, since: version, startedAtMs: atMs };
  return withSharding(withBoth, { resharding: begun, reshardings: reshardings + 1 });
}

/** A reversal is an ordinary resharding between the same generations, in the opposite direction. */
function reverse(
  state: ControlState,
  { from, to }: Resharding,
  { home: name, shards, atMs }: CommandOf<"reshard">,
  version: number,
): ControlState {
  const old = generation(state, from);
  if (name !== nameOfHome(from) || shards !== old.shards)
    refuse(
      "home-reshards",
      `home ${nameOfHome(from)} is changing from ${old.shards} to ${generation(state, to).shards} shards, and a cluster has one resharding at a time: wait, or go back with \`starling home set ${nameOfHome(from)} --shards ${old.shards}\``,
    );
  const cancelled = moveGroup(state).reduce((next, move) => cancelMove(next, move, atMs, version), state);
  const next = withHomes(cancelled, new Map(state.homes).set(from, { ...old, version }), version);
  return withSharding(next, { resharding: { from: to, to: from, since: version, startedAtMs: atMs } });
}

export function reportResharding(state: ControlState, command: Report, version: number): ControlState {
  const resharding = state.sharding?.resharding;
  if (resharding?.since !== command.since)
    refuse("wrong-state", "the resharding has ended or turned back since this report was made");
  const { isClosed, ...open } = resharding;
  const inOld = command.buckets.filter((bucket) => homeOf(state, bucket)?.home === resharding.from);
  switch (command.step) {
    case "pin":
      return pinBuckets(state, inOld, resharding);
    case "move":
      if (sorted(state.moves).some((move) => isWithinHome(move) && move.phase === "closing"))
        refuse("wrong-state", "other buckets of the home are closed for their switch");
      return inOld.reduce((next, bucket) => beginMove(next, bucket, resharding.to, command.atMs, version), state);
    // The new version of the holder table invalidates the scans of an earlier closing.
    case "close":
      return isClosed ? state : withSharding(state, { resharding: { ...open, isClosed: true }, version });
    case "reopen":
      return isClosed ? withSharding(state, { resharding: open }) : state;
    case "switch":
      if (!isClosed) refuse("wrong-state", "new buckets may have been written since the members were asked");
      mustBeChecked(state, command.checked);
      return withPrefixesSwitched(withSharding(state, { resharding: open }), open, version);
    case "retire":
      mustBeChecked(state, command.checked);
      return retired(state, resharding, command.atMs, version);
  }
}

function pinBuckets(state: ControlState, buckets: readonly string[], { from }: Resharding): ControlState {
  const pins = new Map(state.pins);
  for (const bucket of buckets) pins.set(bucket, { bucket, home: from });
  if (pins.size > PINS_MAX) refuse("table-full", tooManyBuckets(nameOfHome(from)));
  return pins.size === state.pins.size ? state : { ...state, pins };
}

export function tooManyBuckets(home: string): string {
  return `a resharding supports at most ${PINS_MAX} buckets, counting those of home ${home} and all buckets that were moved`;
}

function withPrefixesSwitched(state: ControlState, { from, to }: Resharding, version: number): ControlState {
  const [old, next] = [generation(state, from), generation(state, to)];
  const homes = new Map(state.homes)
    .set(from, { ...old, buckets: [] })
    .set(to, { ...next, buckets: [...next.buckets, ...old.buckets] });
  return remapped({ ...state, homes }, version);
}

function retired(state: ControlState, { from, to }: Resharding, atMs: number, version: number): ControlState {
  const old = generation(state, from);
  const isMoving = sorted(state.moves).some((move) => move.from === from || move.to === from);
  if (old.buckets.length > 0 || isMoving || bucketsPinnedTo(state, from).length > 0)
    refuse("home-in-use", `the old shards of home ${nameOfHome(from)} still have buckets`);
  const [homes, pins] = [new Map(state.homes), new Map(state.pins)];
  homes.delete(from);
  for (const { bucket, home } of state.pins.values()) {
    if ((home !== from && home !== to) || state.moves.has(bucket)) continue;
    if (homeOf({ homes }, bucket)?.home === to) pins.delete(bucket);
    else pins.set(bucket, { bucket, home: to });
  }
  const { resharding: _, retired: earlier = [], ...rest } = shardingOf(state);
  const sharding = { ...rest, retired: [...earlier, { first: old.first, atMs }].slice(-RETIRED_MAX) };
  return remapped({ ...state, homes, pins, sharding }, version);
}

function generation({ homes }: ControlState, id: string): Readonly<Home> {
  return present(homes.get(id), "both generations exist until the resharding ends");
}

function shardingOf({ sharding }: ControlState): Readonly<Sharding> {
  return present(sharding, "the cluster has a home");
}

function withSharding(state: ControlState, changes: Partial<Sharding>): ControlState {
  return { ...state, sharding: { ...shardingOf(state), ...changes } };
}
