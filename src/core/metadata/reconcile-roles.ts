import type { GroupChange, MemberChange } from "../raft/configuration.ts";
import { answers, type Decision, isLevel, roleIn, type Situation, slackOf } from "./raft-roles.ts";
import { sorted } from "./state.ts";

// Brings the Raft group to the committed roles, one change at a time. Each change is made only if Raft itself shows that the
// group can decide both before and after it. A committed role may have to wait for that; it never costs the group its quorum. A
// member that claimed another log has no role from then on (member-commands.ts). The group removes it before it returns with the new log,
// because Raft would otherwise use what it knew about the old one.

/** The next step that brings the group to the roles; null if nothing is possible or necessary. */
export function reconcileRoles(situation: Situation): Decision | null {
  return handOver(situation) ?? followLearners(situation) ?? followVoters(situation);
}

/** A leader that will soon lose its vote, or that takes no traffic, first hands over the leadership. */
function handOver({ state, group, nowMs }: Situation): Decision | null {
  const self = state.members.get(group.self);
  if (self && self.role === "voter" && (self.state === "active" || self.state === "joining")) return null;
  const heir = sorted(state.members).find(
    ({ id, role, state: its }) =>
      id !== group.self &&
      role === "voter" &&
      (its === "active" || its === "joining") &&
      group.configuration.incoming.has(id) &&
      answers(group, id, nowMs) &&
      isLevel(group, id),
  );
  if (!heir) return null;
  const cause = !self ? "no longer a member" : self.role === "voter" ? self.state : "no longer to vote";
  return { kind: "transfer", to: heir.id, why: `${group.self} leads and is ${cause}: ${heir.id} takes over` };
}

function followLearners({ state, group }: Situation): Decision | null {
  const { incoming, learners } = group.configuration;
  const gone = [...learners].sort().find((id) => roleIn(state, id) === "none");
  if (gone !== undefined)
    return change([{ kind: "remove", id: gone }], `${gone} shall no longer listen to the group's log`);
  const missing = sorted(state.members).filter(
    ({ id }) => roleIn(state, id) !== "none" && !incoming.has(id) && !learners.has(id),
  );
  if (missing.length === 0) return null;
  const names = missing.map(({ id }) => id).join(", ");
  return change(
    missing.map(({ id }): MemberChange => ({ kind: "learner", id })),
    `${names} ${missing.length === 1 ? "listens" : "listen"} to the group's log from now on`,
  );
}

/** Adds all members that are ready at once: while there are two voters, the loss of either would end all changes. */
function followVoters(situation: Situation): Decision | null {
  const { state, group } = situation;
  const { incoming } = group.configuration;
  const coming = sorted(state.members).filter(({ id, role }) => role === "voter" && !incoming.has(id));
  const going = [...incoming].sort().filter((id) => roleIn(state, id) !== "voter");
  const ready = coming.map(({ id }) => id).filter((id) => answers(group, id, situation.nowMs) && isLevel(group, id));
  // The leader itself goes last: it hands over to who has come.
  const leaves = going.find((id) => id !== group.self);
  if (ready.length > 0) {
    const come = ready.map((id): MemberChange => ({ kind: "voter", id }));
    const [has, votes] = ready.length === 1 ? ["has", "votes"] : ["have", "vote"];
    return leaves === undefined
      ? ifDecidable(situation, come, `${ready.join(", ")} ${has} caught up and ${votes}`)
      : ifDecidable(
          situation,
          [...come, departure(situation, leaves)],
          `${ready.join(", ")} ${votes} instead of ${leaves}`,
        );
  }
  // Who goes waits for who comes in its place.
  if (leaves === undefined || coming.length > 0) return null;
  return ifDecidable(situation, [departure(situation, leaves)], `${leaves} no longer votes`);
}

function departure({ state }: Situation, id: string): MemberChange {
  return { kind: roleIn(state, id) === "learner" ? "learner" : "remove", id };
}

function ifDecidable(situation: Situation, changes: readonly MemberChange[], why: string): Decision | null {
  const { group, nowMs } = situation;
  const voters = [...group.configuration.incoming];
  return slackOf(group, voters, nowMs) >= 0 && slackOf(group, votersAfter(voters, changes), nowMs) >= 0
    ? change(changes, why)
    : null;
}

function votersAfter(voters: readonly string[], changes: readonly MemberChange[]): string[] {
  const left = voters.filter((voter) => !changes.some(({ id }) => id === voter));
  return [...left, ...changes.filter(({ kind }) => kind === "voter").map(({ id }) => id)];
}

function change(changes: readonly MemberChange[], why: string): Decision {
  const wanted: GroupChange = { transition: "auto", changes };
  return { kind: "group", change: wanted, why };
}
