import { z } from "zod";
import { bucketName, count, name, timeMs } from "./schemas.ts";

// Buckets that move to another home, or have moved. From feature level 3 on.

export const MOVES_MAX = 8;
export const PINS_MAX = 4_096;
/** Room in the state for all pins and moves at their limits. */
export const MOVES_BYTES_MAX: number = 2 ** 20;

/** The home of one bucket by its exact name, whatever the prefixes of homes say. `home` may be `everywhere`. */
export const pinSchema = z.strictObject({ bucket: bucketName, home: name });
export type Pin = z.infer<typeof pinSchema>;

/** `copying`: clients use the old home. `closing`: they read there, and nobody writes. `clearing`: they use the new home, and the old one
 *  deletes its copy. `cancelling`: they use the old home, and the new one deletes its copy. */
export const PHASES = ["copying", "closing", "clearing", "cancelling"] as const;
export type Phase = (typeof PHASES)[number];

export const moveSchema = z.strictObject({
  bucket: bucketName,
  from: name,
  to: name,
  /** The version in which the move began. It tells this move from an earlier one of the same bucket. */
  since: count,
  startedAtMs: timeMs,
  phase: z.enum(PHASES),
  /** The version in which the phase began. A report counts only for the attempt that it names. */
  attempt: count,
  isPaused: z.boolean(),
});
export type Move = z.infer<typeof moveSchema>;
