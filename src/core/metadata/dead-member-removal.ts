import { nameOfHome } from "./generations.ts";
import { mayLoseQuorumWrites } from "./quorum-overlap.ts";
import { answers, type Decision, type Situation, silentMs } from "./raft-roles.ts";
import type { Member } from "./schemas.ts";
import { ownersOf, sorted } from "./state.ts";

// Removes members that have been silent for `removeAfterMs`, one at a time (autopilot.ts). A removed node ends when it comes back. So
// nobody is removed while the silence may be a cut:
// - More than half of all members must be heard, and at least one in each region.
// - As many living nodes as the cluster wants must be left that hold the data.
// - The holders that are heard must have all writes to its shards that were confirmed at `w=quorum`.
// - A member in maintenance stays, because its silence was announced. A voter goes only after another member votes in its place.

/** Copies of the data that a removal must leave, if the cluster has as many nodes. */
const COPIES = 3;

/** Returns null if the cluster doesn't want this, or if everybody is heard. */
export function removeLost(situation: Situation): Decision | null {
  const { state } = situation;
  const { removeAfterMs, deadAfterMs } = state.autopilot;
  if (removeAfterMs === undefined) return null;
  const [longest] = sorted(state.members)
    .filter((member) => member.state !== "maintenance" && !isHeard(situation, member))
    .map((member) => ({ member, forMs: silenceOf(situation, member) }))
    .sort((a, b) => b.forMs - a.forMs);
  if (!longest || longest.forMs < deadAfterMs) return null;
  const { member, forMs } = longest;
  const cause = `${member.id} has been silent for ${durationText(forMs)}`;
  if (forMs < removeAfterMs) return nothing(`${cause}, and is removed after ${durationText(removeAfterMs)}`);
  const obstacle = whyNotToRemove(situation, member);
  if (obstacle !== null) return nothing(`${cause}, but isn't removed: ${obstacle}`);
  return {
    kind: "command",
    command: { kind: "remove", member: member.id, cluster: state.cluster.name },
    ifVersion: state.version,
    why: `${cause}: it is removed`,
  };
}

function whyNotToRemove(situation: Situation, { id, role }: Readonly<Member>): string | null {
  const { state, group } = situation;
  const members = sorted(state.members);
  const heard = members.filter((one) => isHeard(situation, one));
  if (2 * heard.length <= members.length)
    return `only ${heard.length} of ${members.length} members are heard, which may be a cut`;
  const regions = new Set(heard.map(({ region }) => region));
  const silent = members.find(({ region, state: its }) => its !== "maintenance" && !regions.has(region));
  if (silent) return `nobody in region ${silent.region} is heard, which may be a cut`;
  if (role === "voter" || group.configuration.incoming.has(id)) return "it still votes, and nobody can take its place";
  const answering = (holds: readonly string[]): number => heard.filter((one) => holds.includes(one.id)).length;
  const atRisk = sorted(state.homes).find((home) =>
    home.holders.some(({ holds }) => holds.includes(id) && mayLoseQuorumWrites(home, holds.length, answering(holds))),
  );
  if (atRisk)
    return `the other holders of home ${nameOfHome(atRisk.home)} may lack writes that were confirmed at w=quorum`;
  const owners = ownersOf(state);
  const living = owners.filter((owner) => heard.some((one) => one.id === owner)).length;
  const wanted = Math.max(Math.min(COPIES, owners.length), state.placement.minOwners ?? 0);
  return living < wanted ? `only ${living} living nodes have the data, and ${wanted} should` : null;
}

function isHeard({ group, hearsay, nowMs }: Situation, { id }: Readonly<Member>): boolean {
  return answers(group, id, nowMs) || hearsay.get(id)?.isAlive === true;
}

/** How long this leader can be sure that nobody has heard of the member. Gossip forgets the dead after a day. */
function silenceOf({ group, hearsay, nowMs }: Situation, { id }: Readonly<Member>): number {
  return Math.min(silentMs(group, id, nowMs), nowMs - (hearsay.get(id)?.sinceMs ?? group.leaderSinceMs));
}

const HOUR_MS = 3_600_000;

function durationText(ms: number): string {
  const hours = Math.floor(ms / HOUR_MS);
  if (hours < 1) return `${Math.floor(ms / 60_000)} minutes`;
  return hours < 48 ? `${hours} hours` : `${Math.floor(hours / 24)} days`;
}

function nothing(why: string): Decision {
  return { kind: "nothing", why };
}
