import type { Channel, Message } from "../../runtime/transport/channels.ts";
import type { DatabaseDeps } from "../deps.ts";

// An owner's side of what followers forward. It refuses before anything has happened, so that the follower can ask the next owner.

export type FollowerHandler = (channel: Channel, first: Message, followerRegion: string) => Promise<void>;

export function serveFollowers(
  { placement, plane, replica }: Pick<DatabaseDeps, "placement" | "plane" | "replica">,
  kind: string,
  handler: FollowerHandler,
): void {
  placement?.links.serve(kind, async (channel, first, from) => {
    const follower = plane.state?.followers.get(from);
    if (!follower) return channel.refuse("it knows no such follower");
    // A write must replace what its client has read at the follower, and an owner that catches up may lack that.
    if (!replica.readiness.check().ready || !replica.owners.regions.has(replica.node))
      return channel.refuse("it is not ready");
    return handler(channel, first, follower.region);
  });
}
