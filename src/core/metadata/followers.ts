import type { z } from "zod";
import { certificateSchema, count, newMemberSchema, timeMs } from "./schemas.ts";

// Followers: edge nodes with a read-only copy of the data that has no home. They have a table of their own, so that no rule about
// members waits for one.

export const FOLLOWERS_LEVEL = 4;
/** Each follower keeps a link to each owner that it reaches. */
export const FOLLOWERS_MAX = 512;

export const newFollowerSchema = newMemberSchema.pick({ id: true, region: true });

export const followerSchema = newFollowerSchema.extend({
  joinedAtMs: timeMs,
  /** The version of the state in which it joined. A follower that replaces it under the same id has another. */
  version: count,
  certificate: certificateSchema.exactOptional(),
});
export type Follower = z.infer<typeof followerSchema>;
