import { compareText } from "../../kernel/bytes.ts";
import type { CommandOf } from "./commands.ts";
import { nameOfHome } from "./generations.ts";
import {
  FORMER_HOLDERS_MAX,
  formerSince,
  type Holders,
  type Home,
  isInside,
  nodesOf,
  SHARDS_OF_NODE_MAX,
  shardsByNode,
} from "./homes.ts";
import { hadRule } from "./old-levels.ts";
import { withNewcomer, withoutAsked, withoutNewcomers } from "./rebalance-commands.ts";
import { isPlacing } from "./rebalancing.ts";
import { refuse } from "./refusals.ts";
import type { ControlState } from "./state.ts";

// Commands that change the holders of a shard. The balancer begins each change, and the joining or leaving node completes it.

export type Step = CommandOf<"change-holders">["steps"][number];
type Homes = ControlState["homes"];

/** Applies all steps, or none. */
export function changeHolders(
  state: ControlState,
  command: CommandOf<"change-holders">,
  version: number,
): ControlState {
  let { homes } = state;
  const begun = { since: version, atMs: command.atMs };
  for (const step of command.steps) {
    const next = withHolders(homes, step.shard, (holders, home) => applyStep(state, home, holders, step, begun));
    homes = next ?? refuse("no-such-home", `no home has a shard with the number ${step.shard}`);
  }
  if (homes === state.homes) return state;
  const joining = command.steps.flatMap(({ step, shard, node }) => (step === "come" ? [{ shard, to: node }] : []));
  // A holder that the balancer replaced gets its share of the shards again if it comes back.
  const givenUp = command.steps.flatMap(({ step, node }) => (step === "give-up" ? [node] : []));
  return givenUp.reduce(withNewcomer, withoutAsked(withHomes(state, homes, version), joining));
}

interface ChangeStart {
  readonly since: number;
  readonly atMs: number;
}

function applyStep(
  state: ControlState,
  home: Readonly<Home>,
  holders: Holders,
  step: Step,
  begun: ChangeStart,
): Holders {
  const { node } = step;
  const { change, ...unchanged } = holders;
  const shard = `${home.home}.${step.shard - home.first}`;
  if (step.step === "cancel") return change?.node === node ? unchanged : holders;
  if (step.step === "come") {
    const member =
      state.members.get(node) ?? refuse("unknown-node", `${node} is not a member, so it can't hold a shard`);
    if (!isInside(home, member.region))
      refuse(
        "outside-home",
        `${node} is in region ${member.region}, which is not a region of home ${nameOfHome(home.home)}`,
      );
    if (holders.awaitsRestore) refuse("wrong-state", `shard ${shard} waits for \`starling restore --shards\``);
    if (holders.holds.includes(node)) refuse("wrong-state", `${node} holds shard ${shard} already`);
  } else if (!holders.holds.includes(node)) refuse("wrong-state", `${node} doesn't hold shard ${shard}`);
  else if (holders.holds.length === 1)
    refuse("too-few-copies", `${node} has the last copy of shard ${shard}: add another holder first`);
  if (step.step === "give-up") return asFormer(state, holders, node, begun.since);
  if (change) refuse("wrong-state", `${change.node} is still ${change.kind} at shard ${shard}: one change at a time`);
  const cause = step.cause && { cause: step.cause };
  if (step.step !== "come") return { ...unchanged, change: { kind: "going", node, since: begun.since, ...cause } };
  return { ...unchanged, change: { kind: "coming", node, instead: step.instead, ...begun, ...cause } };
}

/** Ignores reports that the holder table no longer expects: a change may have been cancelled while the report was in flight. */
export function reportHolder(state: ControlState, command: CommandOf<"holder-report">, version: number): ControlState {
  const { member } = command;
  let { homes } = state;
  const { region = "" } = state.members.get(member) ?? {};
  const withFolder = (holders: Holders, home: Readonly<Home>): Holders =>
    holders.awaitsRestore && isInside(home, region) ? { holds: [member] } : markOpened(holders, member);
  for (const shard of command.opened) homes = withHolders(homes, shard, withFolder) ?? homes;
  for (const { shard, since } of command.done)
    homes = withHolders(homes, shard, (holders) => completeChange(state, holders, member, since, version)) ?? homes;
  return homes === state.homes ? state : withHomes(state, homes, version);
}

function markOpened(holders: Holders, node: string): Holders {
  if (!holders.unopened?.includes(node)) return holders;
  const { unopened, ...rest } = holders;
  const left = unopened.filter((id) => id !== node);
  return left.length > 0 ? { ...rest, unopened: left } : rest;
}

function completeChange(state: ControlState, holders: Holders, node: string, since: number, version: number): Holders {
  const { change, ...unchanged } = holders;
  if (change?.node !== node || change.since !== since)
    return formerSince(holders, node) === since ? withoutFormer(holders, node) : holders;
  // The others may have been removed by force meanwhile.
  if (change.kind === "going")
    return unchanged.holds.length === 1 ? unchanged : asFormer(state, holders, node, version);
  const holds = [...unchanged.holds, node].sort(compareText);
  const { instead, cause, atMs } = change;
  const joined = {
    ...withoutFormer(unchanged, node),
    holds,
    ...(isPlacing(cause) && { placed: { node, cause, atMs } }),
  };
  if (instead === null || !unchanged.holds.includes(instead)) return joined;
  return { ...joined, change: { kind: "going", node: instead, since: version, ...(cause && { cause }) } };
}

function withoutHolder(holders: Holders, node: string): Holders {
  const { change, placed, ...others } = markOpened(holders, node);
  const rest = placed && placed.node !== node ? { ...others, placed } : others;
  const holds = rest.holds.filter((id) => id !== node);
  // If another holder is lost, a pending departure is cancelled, and the balancer decides again.
  return change?.kind === "coming" && change.node !== node ? { ...rest, holds, change } : { ...rest, holds };
}

/** Removes a holder that stays a member. Behind a network partition, it may still continue the sum of a counter that
 *  the others have deleted. So nothing is stable for them until it returns (replica/stability/stability.ts). */
function asFormer(state: ControlState, holders: Holders, node: string, since: number): Holders {
  const rest = withoutHolder(holders, node);
  if (!hadRule(state, "formerHolders")) return rest;
  return { ...rest, former: [...(rest.former ?? []), { node, since }].slice(-FORMER_HOLDERS_MAX) };
}

function withoutFormer(holders: Holders, node: string): Holders {
  const { former = [], ...rest } = holders;
  const left = former.filter((entry) => entry.node !== node);
  if (left.length === former.length) return holders;
  return left.length > 0 ? { ...rest, former: left } : rest;
}

/** Removes a former member from all holders. A shard whose last replica was on that node has no holder afterwards. */
export function withoutNode(before: ControlState, node: string, version: number): ControlState {
  const state = withoutNewcomers(before, [node]);
  const isListed = (holders: Holders): boolean =>
    nodesOf(holders).includes(node) || formerSince(holders, node) !== undefined;
  if (![...state.homes.values()].some(({ holders }) => holders.some(isListed))) return state;
  const left = (holders: Holders): Holders =>
    withoutFormer(nodesOf(holders).includes(node) ? withoutHolder(holders, node) : holders, node);
  const homes = [...state.homes].map(([name, home]) => [name, { ...home, holders: home.holders.map(left) }] as const);
  return withHomes(state, new Map(homes), version);
}

/** Returns the same table if the holders stay the same, and null if there is no such shard. */
function withHolders(
  homes: Homes,
  shard: number,
  change: (holders: Holders, home: Readonly<Home>) => Holders,
): Homes | null {
  for (const home of homes.values()) {
    const before = home.holders[shard - home.first];
    if (!before) continue;
    const after = change(before, home);
    if (after === before) return homes;
    return new Map(homes).set(home.home, { ...home, holders: home.holders.with(shard - home.first, after) });
  }
  return null;
}

/** The state with these homes. Refuses them if a node would have too many shards. */
export function withHomes(state: ControlState, homes: Homes, version: number): ControlState {
  const full = [...shardsByNode({ ...state, homes })].filter(([, shards]) => shards > SHARDS_OF_NODE_MAX);
  const [node] = full.map(([id]) => id).sort(compareText);
  if (node !== undefined)
    refuse(
      "table-full",
      `${node} would hold more than ${SHARDS_OF_NODE_MAX} shards: ask for fewer shards or copies, or add nodes`,
    );
  const numbers = [...homes.values()].map(({ first, shards }) => first + shards - 1);
  const made = Math.max(state.sharding?.made ?? 0, ...numbers);
  return { ...state, homes, sharding: { mapVersion: version, ...state.sharding, made, version } };
}
