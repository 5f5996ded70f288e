import { present } from "../../kernel/assert.ts";
import { compareText, fromHex } from "../../kernel/bytes.ts";
import { equalMacs } from "../../kernel/mac.ts";
import type { CommandOf } from "./commands.ts";
import { withoutNode } from "./holder-commands.ts";
import { hadRule } from "./old-levels.ts";
import { withNewcomer } from "./rebalance-commands.ts";
import { Refusal, refuse } from "./refusals.ts";
import { type Departure, obstaclesTo } from "./removal-checks.ts";
import { MAX, type Member, type NewMember, type Removed } from "./schemas.ts";
import {
  AUTOPILOT_DEFAULTS,
  behind,
  type ControlState,
  type FormerMembers,
  ownersOf,
  sorted,
  votersFor,
  votersWanted,
} from "./state.ts";
import { rankedBySpread } from "./voter-ranking.ts";

// Commands that bootstrap a cluster and manage its members. Each function takes a state and returns the next state, whose version the
// caller sets. It returns the same state if there is nothing to change, or throws a Refusal.

export function bootstrapState({ cluster, partitionBits, founders, atMs }: CommandOf<"init">): ControlState {
  let state: ControlState = {
    version: 0,
    cluster,
    founding: founderOf(founders).instance ?? "",
    partitionBits,
    // The highest level that all founders support.
    featureLevel: Math.min(...founders.map(({ protocol }) => protocol.max)),
    members: new Map(),
    followers: new Map(),
    removed: { ids: new Map(), floorMs: 0 },
    placement: { kind: "everywhere", minOwners: null },
    homes: new Map(),
    pins: new Map(),
    moves: new Map(),
    buckets: new Map(),
    policies: new Map(),
    tables: new Map(),
    joinTokens: new Map(),
    roles: new Map(),
    apiTokens: new Map(),
    issuers: new Map(),
    keys: new Map(),
    bucketKeys: new Map(),
    limits: new Map(),
    endedRuns: new Map(),
    texts: new Map(),
    schemas: new Map(),
    autopilot: AUTOPILOT_DEFAULTS,
  };
  const voters = firstVoters(founders);
  for (const founder of [...founders].sort((a, b) => compareText(a.id, b.id))) {
    if (state.members.has(founder.id))
      refuse("node-exists", `${founder.id} is listed twice: each founder needs its own id`);
    checkAddressesFree(state, founder);
    checkProtocol(state, founder);
    const role = voters.has(founder.id) ? "voter" : "learner";
    state = withMember(state, { ...founder, ...NEWCOMER, state: "active", role, joinedAtMs: atMs, actorsAfterMs: 0 });
  }
  return state;
}

/** The founder that writes the group's first entry. */
function founderOf(founders: CommandOf<"init">["founders"]): CommandOf<"init">["founders"][number] {
  const claimed = founders.filter(({ instance }) => instance !== null);
  const [first] = claimed;
  if (!first || claimed.length > 1)
    refuse(
      "bad-founder",
      `${claimed.length} founders name an instance, but only the one that writes the first log entry must`,
    );
  return first;
}

/** The first voters: the founder that writes the first entry (it is the group alone until the others claim their logs), and those
 *  that spread the votes best. */
function firstVoters(founders: CommandOf<"init">["founders"]): ReadonlySet<string> {
  const voters: NewMember[] = [founderOf(founders)];
  const wanted = votersFor(founders.length, AUTOPILOT_DEFAULTS.votersMax);
  while (voters.length < wanted) {
    const others = founders.filter((founder) => !voters.includes(founder));
    voters.push(present(rankedBySpread(others, voters)[0], "fewer voters are wanted than there are founders"));
  }
  return new Set(voters.map(({ id }) => id));
}

const NEWCOMER = { state: "joining", afterDrain: null } as const;

function join(state: ControlState, command: CommandOf<"join">, version: number): ControlState {
  const { member, replace, atMs, by } = command;
  mustBeCluster(state, command.cluster);
  const joinTokens = redeemed(state, command, member.region);
  if (state.followers.has(member.id))
    refuse("node-exists", `${member.id} is a follower: choose another id, or remove it before it joins as a member`);
  if (state.members.has(member.id) && replace?.id !== member.id)
    refuse(
      "node-exists",
      `${member.id} is a member already: choose another id, or pass --replace ${member.id} if it is dead`,
    );
  const former = state.removed.ids.get(member.id);
  if (former && replace?.id !== member.id) refuse("node-removed", removedSentence(former));
  if (replace) checkReplaceable(state, replace, atMs);
  const left =
    replace && state.members.has(replace.id)
      ? withoutMember(state, replace.id, "replaced", { by, atMs }, version)
      : state;
  checkAddressesFree(left, member);
  checkProtocol(left, member);
  if (left.members.size >= MAX.members) refuse("table-full", `a cluster has at most ${MAX.members} members`);
  // The group may still contain the previous node with this id, which had another log. The new node gets no role until the group has
  // removed the old one (autopilot.ts). Once former members have been evicted from `removed`, any id may be such an id.
  const mayBeInGroup = left.removed.ids.has(member.id) || left.removed.floorMs > 0;
  const isWanted = votersWanted(left).length < votersFor(left.members.size + 1, left.autopilot.votersMax);
  return withMember(
    { ...left, joinTokens, removed: withoutFormerMember(left.removed, member.id) },
    {
      ...member,
      ...NEWCOMER,
      role: isWanted && !mayBeInGroup ? "learner" : "none",
      instance: null,
      joinedAtMs: atMs,
      actorsAfterMs: left.removed.ids.get(member.id)?.atMs ?? left.removed.floorMs,
    },
  );
}

export function removedSentence({ id, how, by }: Removed): string {
  return `${id} was a member and is no longer (${how}, by ${by}): join under another id, or start with empty data and pass --replace ${id}`;
}

/** The join tokens after one use of the presented token. An unknown token and a wrong secret get the same refusal. */
export function redeemed(
  state: ControlState,
  { token: id, tokenHash, atMs }: Pick<CommandOf<"join">, "token" | "tokenHash" | "atMs">,
  region: string,
): ControlState["joinTokens"] {
  const token = state.joinTokens.get(id);
  if (!token || !equalMacs(fromHex(token.hash), fromHex(tokenHash)))
    refuse("bad-token", "no such join token: make one with `starling token create --join` on a member");
  if (token.expiresAtMs <= atMs) refuse("token-expired", `join token ${id} has expired: make a new one on a member`);
  if (token.usesLeft === 0)
    refuse("token-used", `join token ${id} is used up: make a new one for each node that joins`);
  if (token.region !== null && token.region !== region)
    refuse(
      "token-region",
      `join token ${id} is for region ${token.region}, but the node is in ${region}: make another token`,
    );
  return new Map(state.joinTokens).set(id, { ...token, usesLeft: token.usesLeft - 1 });
}

function checkReplaceable(
  state: ControlState,
  { id, heardAtMs }: { id: string; heardAtMs: number },
  atMs: number,
): void {
  if (!state.members.has(id) && !state.removed.ids.has(id))
    refuse("unknown-node", `there is no ${id} to replace: join without --replace`);
  if (!state.members.has(id)) return;
  if (atMs - heardAtMs < state.autopilot.deadAfterMs)
    refuse(
      "node-lives",
      `${id} was last seen ${Math.max(0, Math.floor((atMs - heardAtMs) / 1000))} s ago: stop it, or drain it instead of replacing it`,
    );
  checkMayLeave(state, "remove", id, { lastNode: true });
}

function activate(state: ControlState, { member: id }: CommandOf<"activate">): ControlState {
  const member = memberOf(state, id);
  if (member.state === "active") return state;
  mustBe(member, ["joining"], "only a joining member becomes active");
  checkOwnerLimit(state);
  return withMember(withNewcomer(state, id), { ...member, state: "active" });
}

function updateMember(state: ControlState, command: CommandOf<"update-member">): ControlState {
  const { addresses, protocol, weight, zone, instance } = command;
  const before = memberOf(state, command.member);
  const role = roleAfterClaim(state, before, instance);
  const member = { ...before, addresses, protocol, weight, zone, instance, role };
  checkAddressesFree(state, member);
  checkProtocol(state, member);
  return withMember(state, member);
}

/** A new log has neither the votes nor the entries of the previous log. So its node leaves the group, and returns like a new member. */
function roleAfterClaim(state: ControlState, { id, role, instance }: Readonly<Member>, next: string): Member["role"] {
  const holder = sorted(state.members).find((other) => other.id !== id && other.instance === next);
  if (holder) refuse("instance-taken", `${holder.id} has this instance: a copied directory? Start ${id} with its own`);
  if (instance === null || instance === next) return role;
  if (isOnlyVoter(state, id))
    refuse(
      "last-voter",
      `${id} was the only voter, so the cluster needs its Raft log: restore it, or run \`starling recover\``,
    );
  return "none";
}

function leave(state: ControlState, command: CommandOf<"leave">, version: number): ControlState {
  mustBeCluster(state, command.cluster);
  const member = memberOf(state, command.member);
  checkMayLeave(state, "leave", member.id);
  return withoutMember(state, member.id, member.afterDrain === "remove" ? "decommissioned" : "left", command, version);
}

function drain(state: ControlState, { member, fewerCopies }: CommandOf<"drain">): ControlState {
  return draining(state, fewerCopies ? "shrink" : "drain", member, "leave");
}

function decommission(state: ControlState, { member, cluster }: CommandOf<"decommission">): ControlState {
  mustBeCluster(state, cluster);
  return draining(state, "decommission", member, "remove");
}

function draining(state: ControlState, going: Departure, id: string, afterDrain: "leave" | "remove"): ControlState {
  const member = memberOf(state, id);
  if (member.state === "draining")
    return member.afterDrain === afterDrain ? state : withMember(state, { ...member, afterDrain });
  mustBe(member, ["active", "maintenance"], "it owns nothing yet: let it leave");
  checkMayLeave(state, going, id);
  return withMember(state, { ...member, state: "draining", afterDrain });
}

function drainCancel(state: ControlState, { member: id }: CommandOf<"drain-cancel">): ControlState {
  const member = memberOf(state, id);
  mustBe(member, ["draining"], "there is no drain to cancel");
  checkOwnerLimit(state);
  return withMember(withNewcomer(state, id), { ...member, state: "active", afterDrain: null });
}

function maintenance(state: ControlState, { member: id, on }: CommandOf<"maintenance">): ControlState {
  const member = memberOf(state, id);
  mustBe(member, ["active", "maintenance"], "maintenance is for active members");
  const next = on ? "maintenance" : "active";
  return member.state === next ? state : withMember(state, { ...member, state: next });
}

function remove(state: ControlState, command: CommandOf<"remove">, version: number): ControlState {
  mustBeCluster(state, command.cluster);
  const member = memberOf(state, command.member);
  checkMayLeave(state, "remove", member.id);
  return withoutMember(state, member.id, "removed", command, version);
}

function raiseIncarnation(state: ControlState, command: CommandOf<"raise-incarnation">): ControlState {
  const { incarnation, voters, instance } = command;
  if (incarnation <= state.cluster.incarnation)
    refuse("bad-incarnation", `the cluster's incarnation is ${state.cluster.incarnation} already: take a higher one`);
  for (const id of voters)
    mustBe(memberOf(state, id), ["active", "maintenance", "joining"], "a draining member can't vote");
  if (!voters.includes(command.member))
    refuse("bad-voters", `${command.member} recovers the cluster and starts the new group: list it among the voters`);
  const holder = sorted(state.members).find((other) => other.instance === instance);
  if (holder) refuse("instance-taken", `${holder.id} has this instance: the new group's log needs one of its own`);
  const members = new Map(state.members);
  for (const member of members.values()) {
    const role = voters.includes(member.id) ? "voter" : member.role === "voter" ? "none" : member.role;
    members.set(member.id, { ...member, role, instance: member.id === command.member ? instance : null });
  }
  return { ...state, members, cluster: { ...state.cluster, incarnation } };
}

function finalize(state: ControlState, { featureLevel, atMs }: CommandOf<"finalize">): ControlState {
  if (featureLevel <= state.featureLevel)
    refuse(
      "bad-level",
      `the feature level is ${state.featureLevel} already, and never goes back: \`starling upgrade check\` says what members know`,
    );
  const late = behind(state, featureLevel);
  if (late.length > 0)
    refuse("protocol-mismatch", `not all members know level ${featureLevel}: upgrade ${listIds(late)}`);
  return {
    ...state,
    featureLevel,
    ...(hadRule({ featureLevel }, "folds") && { foldsSinceMs: state.foldsSinceMs ?? atMs }),
  };
}

function listIds(members: readonly Readonly<Member>[]): string {
  const ids = members.slice(0, 5).map(({ id }) => id);
  return ids.join(", ") + (members.length > 5 ? ` and ${members.length - 5} others` : "");
}

function promote(state: ControlState, { member: id, to, instead }: CommandOf<"promote">): ControlState {
  const member = memberOf(state, id);
  mustBe(member, ["active", "joining"], "it can't take part in the Raft group now");
  if (member.role === to && instead === null) return state;
  if (member.role === "voter") refuse("wrong-state", `${id} is a voter already`);
  if (member.instance === null)
    refuse(
      "no-instance",
      `${id} has not claimed its log yet: start it, and wait until it has received the cluster's state`,
    );
  if (to === "learner") return withMember(state, { ...member, role: "learner" });
  const replacedVoter = instead === null ? null : memberOf(state, instead);
  if (replacedVoter && replacedVoter.role !== "voter")
    refuse("wrong-state", `${replacedVoter.id} is not a voter, so it has no vote to hand over`);
  const { votersMax } = state.autopilot;
  if (!replacedVoter && votersWanted(state).length >= votersMax)
    refuse("too-many-voters", `there are at most ${votersMax} voters: name the voter that ${id} replaces`);
  const next = replacedVoter ? withMember(state, { ...replacedVoter, role: "none" }) : state;
  return withMember(next, { ...member, role: "voter" });
}

function demote(state: ControlState, { member: id, to }: CommandOf<"demote">): ControlState {
  const member = memberOf(state, id);
  if (member.role === to) return state;
  if (member.role === "none") refuse("wrong-state", `${id} is not in the Raft group: promote it to learner instead`);
  if (isOnlyVoter(state, id)) refuse("last-voter", `${id} is the only voter: promote another member first`);
  return withMember(state, { ...member, role: to });
}

export const MEMBER_COMMANDS = {
  join,
  activate,
  "update-member": updateMember,
  leave,
  drain,
  "drain-cancel": drainCancel,
  maintenance,
  decommission,
  remove,
  "raise-incarnation": raiseIncarnation,
  finalize,
  promote,
  demote,
};

// ---- helpers

function memberOf({ members, followers }: ControlState, id: string): Readonly<Member> {
  if (followers.has(id))
    refuse(
      "wrong-state",
      `${id} is a follower, and owns nothing: stop it at any time, or run \`starling cluster remove ${id}\``,
    );
  return members.get(id) ?? refuse("unknown-node", `${id} is not a member: see \`starling cluster peers\``);
}

function isOnlyVoter(state: ControlState, id: string): boolean {
  const voters = votersWanted(state);
  return voters.length === 1 && voters[0] === id;
}

function withMember(state: ControlState, member: Readonly<Member>): ControlState {
  return { ...state, members: new Map(state.members).set(member.id, member) };
}

function mustBe(member: Readonly<Member>, states: readonly Member["state"][], otherwise: string): void {
  if (!states.includes(member.state)) refuse("wrong-state", `${member.id} is ${member.state}: ${otherwise}`);
}

/** Refuses one more owner if the cluster has the maximum. */
function checkOwnerLimit(state: ControlState): void {
  if (ownersOf(state).length >= MAX.owners)
    refuse("table-full", `a cluster has at most ${MAX.owners} nodes that own data: let another one leave first`);
}

export function mustBeCluster({ cluster }: ControlState, name: string): void {
  if (cluster.name !== name)
    refuse("wrong-cluster", `this is cluster ${cluster.name}, not ${name}: check the address that you used`);
}

function checkMayLeave(state: ControlState, going: Departure, id: string, ignore: { lastNode?: boolean } = {}): void {
  const [first] = obstaclesTo(going, state, id).filter(({ slug }) => !(ignore.lastNode && slug === "last-node"));
  if (first) throw new Refusal(first.slug, first.message);
}

function checkAddressesFree({ members }: ControlState, { id, addresses }: NewMember): void {
  for (const other of sorted(members))
    for (const use of ["client", "gossip", "peer"] as const)
      if (other.id !== id && addresses[use] !== null && other.addresses[use] === addresses[use])
        refuse(
          "address-taken",
          `${other.id} has the ${use} address ${addresses[use]}: give ${id} one of its own, with ${use}.bind or ${use}.advertise`,
        );
}

function checkProtocol({ featureLevel }: ControlState, { id, protocol }: NewMember): void {
  if (protocol.min > featureLevel || protocol.max < featureLevel)
    refuse(
      "protocol-mismatch",
      `${id} supports feature levels ${protocol.min} to ${protocol.max}, but the cluster is at ${featureLevel}: run a version that supports it`,
    );
}

function withoutMember(
  before: ControlState,
  id: string,
  how: Removed["how"],
  { by, atMs }: { readonly by: string; readonly atMs: number },
  version: number,
): ControlState {
  const state = withoutNode(before, id, version);
  const members = new Map(state.members);
  members.delete(id);
  const region = hadRule(state, "formerMemberRegions") ? state.members.get(id)?.region : undefined;
  return {
    ...state,
    members,
    removed: withFormerMember(state.removed, { id, how, by, atMs, version, ...(region && { region }) }),
  };
}

export function withFormerMember(removed: FormerMembers, former: Removed): FormerMembers {
  const ids = new Map(removed.ids).set(former.id, former);
  if (ids.size <= MAX.removed) return { ...removed, ids };
  const oldest = present(
    [...ids.values()].sort((a, b) => a.version - b.version)[0],
    "a full table has an oldest entry",
  );
  return withoutFormerMember({ ...removed, ids }, oldest.id, oldest.atMs);
}

function withoutFormerMember({ ids, floorMs }: FormerMembers, id: string, atMs = 0): FormerMembers {
  const left = new Map(ids);
  left.delete(id);
  return { ids: left, floorMs: Math.max(floorMs, atMs) };
}

/** Keeps one record per node, however often the node restarted: the time before which its runs have ended only grows. */
export function endRuns(state: ControlState, command: CommandOf<"end-runs">, version: number): ControlState {
  const { node, beforeMs, sum, entries, isAnew } = command;
  const { members, removed, endedRuns } = state;
  const isKnown = (id: string): boolean => members.has(id) || removed.ids.has(id);
  if (!isKnown(node)) refuse("unknown-node", `${node} is neither a member nor a known former member`);
  const before = endedRuns.get(node);
  if (before && beforeMs <= before.beforeMs) return state;
  const edition = before && !isAnew ? before.edition : version;
  const next = new Map(endedRuns).set(node, { node, beforeMs, sum, entries, edition });
  // A restored cluster also has runs of nodes that were never its members; those are evicted first. A reader that returns with an older
  // token gets more changes than it needs from a node that was evicted here.
  const evictionOrder = [...sorted(next)].sort((a, b) => Number(isKnown(a.node)) - Number(isKnown(b.node)));
  const former = evictionOrder.find((runs) => !members.has(runs.node));
  if (next.size > MAX.endedRuns && former) next.delete(former.node);
  return { ...state, endedRuns: next };
}
