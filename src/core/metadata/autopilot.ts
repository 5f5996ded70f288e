import { removeLost } from "./dead-member-removal.ts";
import {
  answers,
  type Decision,
  isLevel,
  type MemberCommand,
  roleIn,
  type Situation,
  silentMs,
  slackOf,
} from "./raft-roles.ts";
import { reconcileRoles } from "./reconcile-roles.ts";
import type { Member } from "./schemas.ts";
import { sorted, votersFor, votersWanted } from "./state.ts";
import { rankedBySpread } from "./voter-ranking.ts";

// Chooses the voters (after Consul's autopilot). The leader calls `advise` regularly and carries out the one step that it
// returns. The steps first bring the Raft group to the committed roles, then end joins, then choose better roles if autopilot is
// switched on. The last step removes members that are lost (dead-member-removal.ts).
//
// Gossip is hearsay (I11): it chooses among candidates and may delay a step. Whatever gossip says, these promises hold as long as
// every member that answered Raft's leader within ANSWER_MS is alive:
// - A voter that answers is never replaced as dead.
// - A change of the group is proposed only while a majority of its voters answers, and if a majority of the voters after it does.
// - A chosen role adds at most one voter and removes at most one. The voters that answer never tolerate fewer failures afterwards
//   than before (or than the right number of voters for this number of nodes tolerates at its best).
// - A member gets no role while its log isn't known (it has no instance), or while the group still has it from before it lost its
//   role: its log may have been lost with the role.

/** Most members that follow the log without voting, ready to take over. Autopilot releases further ones. */
const STANDBY_MAX = 2;

export function advise(situation: Situation): Decision {
  const { state, group } = situation;
  if (group.configuration.outgoing.size > 0) return nothing("a change of the group is under way");
  const step = reconcileRoles(situation);
  if (step) return step;
  if (!state.autopilot.on) return nothing("autopilot is off: roles change by command only");
  const waits = waitingFor(situation);
  return (
    replaceDead(situation) ??
    (waits ? nothing(waits) : (chooseRoles(situation) ?? removeLost(situation) ?? nothing(calm(situation))))
  );
}

function chooseRoles(situation: Situation): Decision | null {
  return replaceDraining(situation) ?? changeNumber(situation) ?? spread(situation) ?? release(situation);
}

// ---- voters that have to go

function replaceDead(situation: Situation): Decision | null {
  const { state, group, nowMs } = situation;
  const { incoming } = group.configuration;
  const allDead = wanted(situation).filter((member) => isDead(situation, member));
  const dead = allDead.find(({ id }) => !incoming.has(id)) ?? allDead[0];
  if (!dead) return null;
  const seconds = Math.floor(silentMs(group, dead.id, nowMs) / 1000);
  const cause = `voter ${dead.id} is dead (silent for ${seconds} s, ${Math.floor(state.autopilot.deadAfterMs / 1000)} s are the limit)`;
  const step = replace(situation, dead, cause);
  if (step) return step;
  // It died before it came: the group is as it was.
  if (!incoming.has(dead.id) && wanted(situation).length > 1)
    return demote(situation, dead.id, `${cause} and never came to vote: it no longer shall`);
  // Where others drain or are gone, fewer voters may do: then nobody has to.
  const fewer = waitingFor(situation) ? null : changeNumber(situation);
  return fewer ?? nothing(`${cause}, but nobody can take its place`);
}

/** True if Raft's leader hears nothing from the member and gossip doesn't contradict. Members in maintenance are never dead:
 *  their silence was announced. */
function isDead({ state, group, hearsay, nowMs }: Situation, { id, state: its }: Readonly<Member>): boolean {
  const { deadAfterMs } = state.autopilot;
  const told = hearsay.get(id) ?? { isAlive: false, sinceMs: group.leaderSinceMs };
  return (
    its !== "maintenance" &&
    !answers(group, id, nowMs) &&
    silentMs(group, id, nowMs) >= deadAfterMs &&
    !told.isAlive &&
    nowMs - told.sinceMs >= deadAfterMs
  );
}

function replaceDraining(situation: Situation): Decision | null {
  const leaver = wanted(situation).find(({ state }) => state === "draining");
  return leaver ? replace(situation, leaver, `voter ${leaver.id} drains`) : null;
}

/** Replaces a voter by the best candidate that is ready. If none is ready, returns a step that prepares one; null if there is no
 *  candidate. */
function replace(situation: Situation, out: Readonly<Member>, cause: string): Decision | null {
  const [best] = ranked(situation, ready(situation), out.id);
  if (!best) return prepare(situation, cause, out.id);
  if (!keepsSlack(situation, best.id, out.id))
    return nothing(`${cause}: ${best.id} can't take its place before more voters answer`);
  return promote(situation, best.id, out.id, `${cause}: ${best.id} is well and has caught up, and votes instead`);
}

// ---- how many vote, and where

function changeNumber(situation: Situation): Decision | null {
  const { state } = situation;
  const voters = wanted(situation);
  const nodes = [...state.members.values()].filter((member) => member.state !== "draining").length;
  const target = votersFor(nodes, state.autopilot.votersMax);
  if (voters.length > target) return shrink(situation, voters, target);
  if (voters.length === target) return null;
  const cause = `${nodes} nodes should have ${target} voters and have ${voters.length}`;
  const candidates = ranked(situation, ready(situation));
  const [best] = candidates;
  // An even number tolerates no more than the odd one below it: from an odd one, two must be ready to come.
  const needed = voters.length % 2 === 1 ? 2 : 1;
  if (!best || candidates.length < needed) return prepare(situation, cause);
  if (!keepsSlack(situation, best.id, null)) return nothing(`${cause}: no more come before more voters answer`);
  return promote(situation, best.id, null, `${cause}: ${best.id} is well and has caught up, and votes`);
}

function shrink(situation: Situation, voters: readonly Readonly<Member>[], target: number): Decision | null {
  const { group } = situation;
  const others = voters.filter(({ id }) => id !== group.self);
  const leavers = [
    others.find(({ state }) => state === "draining"),
    // Who answers may be needed until the silent no longer count.
    others.find(({ id }) => !answers(group, id, situation.nowMs)),
    ranked(situation, others).at(-1),
  ];
  const last = leavers.find((one) => one && keepsSlack(situation, null, one.id, (target - 1) / 2));
  if (!last) return null;
  const why = `${target} voters are enough for these nodes, there are ${voters.length}: ${last.id} no longer votes`;
  return demote(situation, last.id, why);
}

/** Moves a vote to a region that has at least two voters fewer than another one; then does the same for zones in a region. */
function spread(situation: Situation): Decision | null {
  const voters = wanted(situation);
  if (!voters.every(({ id }) => answers(situation.group, id, situation.nowMs))) return null;
  const crowd = voters.filter(({ id }) => id !== situation.group.self);
  for (const one of ranked(situation, eligible(situation)))
    for (const voter of ranked(situation, crowd).reverse()) {
      if (!isBetterSpread(voters, voter, one)) continue;
      const [there, here] = one.region === voter.region ? [zoneOf(one), zoneOf(voter)] : [one.region, voter.region];
      const cause = `${there} has fewer voters than ${here}`;
      if (!isReady(situation, one)) return prepareOne(situation, one, cause);
      if (!keepsSlack(situation, one.id, voter.id)) return null;
      return promote(situation, one.id, voter.id, `${cause}: ${one.id} votes instead of ${voter.id}`);
    }
  return null;
}

function isBetterSpread(voters: readonly Readonly<Member>[], out: Readonly<Member>, one: Readonly<Member>): boolean {
  const isOther = out.region !== one.region;
  const among = isOther ? voters : voters.filter(({ region }) => region === one.region);
  const place = (member: Readonly<Member>): string => (isOther ? member.region : member.zone);
  const inPlaceOf = (member: Readonly<Member>): number =>
    among.filter((voter) => place(voter) === place(member)).length;
  return inPlaceOf(out) - inPlaceOf(one) >= 2;
}

function release(situation: Situation): Decision | null {
  const standby = sorted(situation.state.members).filter(({ role }) => role === "learner");
  // The silent first: who is well would be called back to take their place.
  const silent = standby.find(({ id }) => !answers(situation.group, id, situation.nowMs));
  const spare = standby.length > STANDBY_MAX ? (silent ?? ranked(situation, standby).at(-1)) : undefined;
  const idle = standby.find(({ state }) => state === "draining") ?? spare;
  if (!idle) return null;
  const why = `${idle.id} isn't needed as a candidate: it reads the configuration like any member`;
  return demote(situation, idle.id, why);
}

// ---- candidates

/** Members that may become voters and that gossip calls alive. Leaves out members whose log isn't known, and members that the
 *  group has to remove first: their role doesn't tell whether they gave up their vote or lost it with their log. */
function eligible({ state, group, hearsay }: Situation): Readonly<Member>[] {
  const { incoming, learners } = group.configuration;
  return sorted(state.members).filter(
    ({ id, role, instance, state: its }) =>
      role !== "voter" &&
      instance !== null &&
      (role === "learner" || !(incoming.has(id) || learners.has(id))) &&
      (its === "active" || its === "joining") &&
      hearsay.get(id)?.isAlive === true,
  );
}

function ready(situation: Situation): Readonly<Member>[] {
  return eligible(situation).filter((member) => isReady(situation, member));
}

/** True if the member has caught up, as Raft shows, and has been well for long enough, as gossip says. */
function isReady(situation: Situation, member: Readonly<Member>): boolean {
  const { group, nowMs } = situation;
  return (
    group.configuration.learners.has(member.id) &&
    answers(group, member.id, nowMs) &&
    isLevel(group, member.id) &&
    isStable(situation, member)
  );
}

function isStable({ state, hearsay, nowMs }: Situation, { id }: Readonly<Member>): boolean {
  const told = hearsay.get(id);
  return told?.isAlive === true && nowMs - told.sinceMs >= state.autopilot.stabiliseMs;
}

/** Sorts members, the best candidate first.
 *  @param without a voter that isn't counted because it goes */
function ranked(situation: Situation, members: readonly Readonly<Member>[], without?: string): Readonly<Member>[] {
  const voters = wanted(situation).filter(({ id }) => id !== without);
  return rankedBySpread(members, voters);
}

/** Prepares one candidate at a time. If one already follows the log and answers, waits for it. */
function prepare(situation: Situation, cause: string, without?: string): Decision | null {
  const { state, group, nowMs } = situation;
  const candidates = ranked(situation, eligible(situation), without);
  const listening = candidates.find(
    (one) =>
      one.role === "learner" &&
      silentMs(group, one.id, nowMs) < state.autopilot.deadAfterMs &&
      !isReady(situation, one),
  );
  const next = listening ?? candidates.find(({ role }) => role === "none");
  return next ? prepareOne(situation, next, cause) : null;
}

function prepareOne(situation: Situation, { id, role }: Readonly<Member>, cause: string): Decision {
  const { state } = situation;
  if (role === "none") {
    const why = `${cause}: ${id} listens to the log, to vote later`;
    return command(situation, { kind: "promote", member: id, to: "learner", instead: null }, why);
  }
  return nothing(`${cause}: waiting until ${id} has caught up and is well for ${state.autopilot.stabiliseMs / 1000} s`);
}

// ---- what they have in common

function wanted({ state }: Situation): Readonly<Member>[] {
  return sorted(state.members).filter(({ role }) => role === "voter");
}

/** True if the voters that answer will tolerate no fewer failures after the change than now, or at least `enough`. */
function keepsSlack({ group, nowMs }: Situation, comes: string | null, goes: string | null, enough?: number): boolean {
  const now = [...group.configuration.incoming];
  const then = [...now.filter((id) => id !== goes && id !== comes), ...(comes === null ? [] : [comes])];
  const slack = slackOf(group, now, nowMs);
  const least = enough === undefined ? slack : Math.min(slack, enough);
  return slack >= 0 && slackOf(group, then, nowMs) >= least;
}

/** What the group still lacks to match the roles. Until it matches them, autopilot chooses no roles except to replace the
 *  dead. */
function waitingFor({ state, group }: Situation): string | null {
  const { incoming } = group.configuration;
  const coming = votersWanted(state).filter((id) => !incoming.has(id));
  const going = [...incoming].filter((id) => roleIn(state, id) !== "voter").sort();
  const unclaimed = coming.filter((id) => state.members.get(id)?.instance === null);
  if (unclaimed.length > 0) return `waiting until ${unclaimed.join(", ")} has claimed its log, to vote`;
  if (coming.length > 0) return `waiting until ${coming.join(", ")} has caught up, to vote`;
  return going.length > 0 ? `${going.join(", ")} shall no longer vote, but the others would not be a quorum now` : null;
}

function calm(situation: Situation): string {
  const voters = wanted(situation);
  const regions = new Set(voters.map(({ region }) => region)).size;
  const silent = voters.filter(({ id }) => !answers(situation.group, id, situation.nowMs)).map(({ id }) => id);
  const trouble = silent.length > 0 ? `, no answer from ${silent.join(", ")}` : ", all answer";
  return `${voters.length} voters in ${regions} regions${trouble}: nothing to do`;
}

function zoneOf({ region, zone }: Readonly<Member>): string {
  return `zone ${JSON.stringify(zone)} of ${region}`;
}

function promote(situation: Situation, member: string, instead: string | null, why: string): Decision {
  return command(situation, { kind: "promote", member, to: "voter", instead }, why);
}

function demote(situation: Situation, member: string, why: string): Decision {
  return command(situation, { kind: "demote", member, to: "none" }, why);
}

function command({ state }: Situation, wish: MemberCommand, why: string): Decision {
  return { kind: "command", command: wish, ifVersion: state.version, why };
}

function nothing(why: string): Decision {
  return { kind: "nothing", why };
}
