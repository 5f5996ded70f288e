import { z } from "zod";
import { generationId } from "./generations.ts";
import { bucketName, count, name, timeMs } from "./schemas.ts";

// Buckets that move to another home, or have moved. From feature level 3 on.

/** Operators may run so many moves, and a resharding as many more. */
export const MOVES_MAX = 8;
/** So many moves are remembered after their end, for those who ask how they ended. */
export const ENDED_MOVES_MAX = 32;
export const PINS_MAX = 4_096;
/** So many pins fit in one command. */
export const PINS_AT_ONCE = 1_024;
/** Room in the state for all pins and moves at their limits. */
export const MOVES_BYTES_MAX: number = 2 ** 20;

/** The home of one bucket by its exact name, whatever the prefixes of homes say. `home` may be `everywhere`. */
export const pinSchema = z.strictObject({ bucket: bucketName, home: generationId });
export type Pin = z.infer<typeof pinSchema>;

/** `preparing`: the new home gets ready. `copying`: clients still use the old home. `closing`: they read there, and nobody writes.
 *  `clearing`: they use the new home, and the old one deletes its copy. `cancelling`: they use the old home, and the new one deletes its
 *  copy. */
export const PHASES = ["preparing", "copying", "closing", "clearing", "cancelling"] as const;
export type Phase = (typeof PHASES)[number];

const begun = {
  bucket: bucketName,
  from: generationId,
  to: generationId,
  /** The version in which the move began. It tells this move from any other of its bucket. */
  since: count,
  startedAtMs: timeMs,
};

export const moveSchema = z.strictObject({
  ...begun,
  phase: z.enum(PHASES),
  /** The version in which the phase began. */
  phaseSince: count,
  /** The node that leads the work: a holder of the new home. Null until one has taken it. */
  coordinator: name.nullable(),
  /** The version in which the coordinator took the work. Writes and reports of an earlier attempt count for nothing. */
  attempt: count,
  isPaused: z.boolean(),
  /** A move of a resharding has done its part for the closing or the switch, and waits for its group. */
  isReady: z.literal(true).exactOptional(),
});
export type Move = z.infer<typeof moveSchema>;

export const endedMoveSchema = z.strictObject({ ...begun, outcome: z.enum(["done", "cancelled"]), endedAtMs: timeMs });
export type EndedMove = z.infer<typeof endedMoveSchema>;

/** The home that has a copy of the bucket which clients must not see; null if there is none. */
export function hiddenIn({ phase, from, to }: Move): string | null {
  if (phase === "preparing") return null;
  return phase === "clearing" ? from : to;
}
