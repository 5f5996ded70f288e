import type { z } from "zod";
import { certificateSchema, count, newMemberSchema, timeMs } from "./schemas.ts";

// Followers: edge nodes with a read-only replica of `everywhere`. They have their own table in the state, so that no rule about members
// waits for a follower.

/** Each follower keeps a link to each owner that it reaches. */
export const FOLLOWERS_MAX = 512;

export const newFollowerSchema = newMemberSchema.pick({ id: true, region: true });

export const followerSchema = newFollowerSchema.extend({
  joinedAtMs: timeMs,
  /** The version of the state in which the follower joined. A replacement with the same id has a different version. */
  version: count,
  certificate: certificateSchema.exactOptional(),
});
export type Follower = z.infer<typeof followerSchema>;
