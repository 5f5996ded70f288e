import { z } from "zod";
import { author, bucketName, count, reasonText, timeMs } from "./schemas.ts";

// The state of buckets that are being dropped, or were dropped recently.

export const DROPS_MAX = 16;
/** How many finished drops are kept, for clients that ask how a drop ended. */
export const ENDED_DROPS_MAX = 32;
/** The space in the state for all drops at their limits. */
export const DROPS_BYTES_MAX: number = 2 ** 16;

const commonFields = {
  bucket: bucketName,
  /** The version in which the drop began, which identifies the drop. */
  since: count,
  startedAtMs: timeMs,
};

/** The deletions of the bucket's records get this author and this reason. */
export const dropSchema = z.strictObject({ ...commonFields, by: author, reason: reasonText.nullable() });
export type Drop = z.infer<typeof dropSchema>;

export const endedDropSchema = z.strictObject({
  ...commonFields,
  outcome: z.enum(["done", "cancelled"]),
  endedAtMs: timeMs,
});
export type EndedDrop = z.infer<typeof endedDropSchema>;

export function dropOf(state: { readonly drops?: readonly Drop[] } | null, bucket: string): Drop | undefined {
  return state?.drops?.find((drop) => drop.bucket === bucket);
}
