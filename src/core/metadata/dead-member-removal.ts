import { nameOfHome } from "./generations.ts";
import { mayLoseQuorumWrites, type SyncedAmong } from "./quorum-overlap.ts";
import { type Decision, isResponsive, type Situation, silentMs } from "./raft-roles.ts";
import type { Member } from "./schemas.ts";
import { ownersOf, sorted } from "./state.ts";

// Removes members that have been unreachable for `removeAfterMs`, one at a time (autopilot.ts). A removed node shuts down when it comes
// back, so no member is removed while the cause may be a network partition:
// - More than half of all members must be reachable, and at least one in each region.
// - As many live owners of the data must remain as the cluster requires.
// - The reachable holders must have all writes to the member's shards that were confirmed at `w=quorum`.
// - A member in maintenance stays, because its downtime was announced. A voter is removed only after another member has replaced it.

/** The number of replicas that a removal must leave, if the cluster has that many nodes. */
const REPLICAS = 3;

/** Returns null if automatic removal is off, or if all members are reachable. */
export function removeLost(situation: Situation): Decision | null {
  const { state } = situation;
  const { removeAfterMs, deadAfterMs } = state.autopilot;
  if (removeAfterMs === undefined) return null;
  const [longest] = sorted(state.members)
    .filter((member) => member.state !== "maintenance" && !isReachable(situation, member))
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
  const reachable = members.filter((member) => isReachable(situation, member));
  if (2 * reachable.length <= members.length)
    return `only ${reachable.length} of ${members.length} members are reachable, which may be a network partition`;
  const regions = new Set(reachable.map(({ region }) => region));
  const silent = members.find(
    ({ region, state: memberState }) => memberState !== "maintenance" && !regions.has(region),
  );
  if (silent) return `no member in region ${silent.region} is reachable, which may be a network partition`;
  if (role === "voter" || group.configuration.incoming.has(id)) return "it still votes, and nobody can take its place";
  const answering = (holds: readonly string[], shard: number): SyncedAmong[] =>
    reachable.filter((member) => holds.includes(member.id)).map((member) => situation.syncedAmong(member.id, shard));
  const atRisk = sorted(state.homes).find((home) =>
    home.holders.some(
      ({ holds }, index) => holds.includes(id) && mayLoseQuorumWrites(holds, answering(holds, home.first + index)),
    ),
  );
  if (atRisk)
    return `the other holders of home ${nameOfHome(atRisk.home)} may be missing writes that were confirmed at w=quorum`;
  const owners = ownersOf(state);
  const living = owners.filter((owner) => reachable.some((member) => member.id === owner)).length;
  const wanted = Math.max(Math.min(REPLICAS, owners.length), state.placement.minOwners ?? 0);
  return living < wanted ? `only ${living} live nodes have the data, and ${wanted} are required` : null;
}

function isReachable({ group, gossipStatus, nowMs }: Situation, { id }: Readonly<Member>): boolean {
  return isResponsive(group, id, nowMs) || gossipStatus.get(id)?.isAlive === true;
}

/** For how long this leader is sure that the member was unreachable for all nodes. Gossip forgets dead members after a day. */
function silenceOf({ group, gossipStatus, nowMs }: Situation, { id }: Readonly<Member>): number {
  return Math.min(silentMs(group, id, nowMs), nowMs - (gossipStatus.get(id)?.sinceMs ?? group.leaderSinceMs));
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
