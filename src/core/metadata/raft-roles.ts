import type { Configuration, GroupChange } from "../raft/configuration.ts";
import type { SyncedAmong } from "./quorum-overlap.ts";
import type { Member } from "./schemas.ts";
import type { ControlState } from "./state.ts";

// The leader's view of the Raft group and of its fault tolerance, which autopilot and the checks of removals share.

/** What the leader knows about the Raft group from Raft's own messages. This is evidence, unlike gossip. All times are ms of the
 *  same clock as the `nowMs` that they are compared with. */
export interface GroupView {
  /** This node, which leads. */
  readonly self: string;
  readonly leaderSinceMs: number;
  readonly configuration: Configuration;
  readonly committed: number;
  readonly followers: ReadonlyMap<string, FollowerView>;
}

export interface FollowerView {
  /** The last index that is known to be in the follower's log. */
  readonly match: number;
  /** When the follower's last response arrived; null if none has since this node became leader. */
  readonly heardAtMs: number | null;
}

/** The role that a member should have in the group. A member without an instance has none, because its log is unknown. */
export function roleIn({ members }: ControlState, id: string): Member["role"] {
  const member = members.get(id);
  return member && member.instance !== null ? member.role : "none";
}

/** A member's liveness according to gossip, and since when (same clock as `nowMs`). */
export interface GossipStatus {
  readonly isAlive: boolean;
  readonly sinceMs: number;
}

/** Everything that the leader's decisions are based on. */
export interface Situation {
  readonly state: ControlState;
  readonly group: GroupView;
  readonly gossipStatus: ReadonlyMap<string, GossipStatus>;
  /** What a holder has last reported about a shard. */
  readonly syncedAmong: (node: string, shard: number) => SyncedAmong;
  readonly nowMs: number;
}

/** One step, and its reason. `command`: propose it with an envelope. `group`: propose it to Raft as a change of the group.
 *  `transfer`: hand over the leadership. */
export type Decision = (
  | {
      readonly kind: "command";
      readonly command: MemberCommand;
      /** The version of the state that the decision is based on. Propose the command with it as `ifVersion`: a member that claims
       *  another log in the meantime must not get the vote that was meant for its old log. */
      readonly ifVersion: number;
    }
  | { readonly kind: "group"; readonly change: GroupChange }
  | { readonly kind: "transfer"; readonly to: string }
  | { readonly kind: "nothing" }
) & { readonly why: string };

export type MemberCommand =
  | {
      readonly kind: "promote";
      readonly member: string;
      readonly to: "learner" | "voter";
      readonly instead: string | null;
    }
  | { readonly kind: "demote"; readonly member: string; readonly to: "none" }
  | { readonly kind: "remove"; readonly member: string; readonly cluster: string };

/** A follower that hasn't responded for this long counts as unresponsive. Heartbeats are sent every 100 ms, and in the geo profile ten
 *  times per election timeout. This is much longer than their interval and much shorter than `deadAfterMs`. */
export const ANSWER_MS = 3_000;

/** A follower that is missing at most this many entries has "caught up": the next append closes the gap. */
export const LAG_MAX = 64;

/** How long this leader has had no response from the member. A new leader counts from the start of its leadership. */
export function silentMs({ self, leaderSinceMs, followers }: GroupView, id: string, nowMs: number): number {
  return id === self ? 0 : nowMs - (followers.get(id)?.heardAtMs ?? leaderSinceMs);
}

export function isResponsive(group: GroupView, id: string, nowMs: number): boolean {
  if (id === group.self) return true;
  const heardAtMs = group.followers.get(id)?.heardAtMs;
  return heardAtMs !== undefined && heardAtMs !== null && nowMs - heardAtMs <= ANSWER_MS;
}

export function isCaughtUp(group: GroupView, id: string): boolean {
  return id === group.self || (group.followers.get(id)?.match ?? 0) + LAG_MAX >= group.committed;
}

/** How many of these voters may still fail before the group loses its quorum. Unresponsive voters count as failed. Negative if the group
 *  has no quorum now. */
export function faultToleranceOf(group: GroupView, voters: readonly string[], nowMs: number): number {
  const responsive = voters.filter((id) => isResponsive(group, id, nowMs)).length;
  return responsive - (Math.floor(voters.length / 2) + 1);
}
