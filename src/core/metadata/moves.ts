import { z } from "zod";
import { generationId } from "./generations.ts";
import { bucketName, count, name, timeMs } from "./schemas.ts";

// The state of buckets that are moving to another home, or have moved.

/** How many moves operators may run at once. A resharding may run as many again. */
export const MOVES_MAX = 8;
/** How many finished moves are kept, for clients that ask how a move ended. */
export const ENDED_MOVES_MAX = 32;
export const PINS_MAX = 4_096;
/** How many pins fit in one command. */
export const PINS_AT_ONCE = 1_024;
/** The space in the state for all pins and moves at their limits. */
export const MOVES_BYTES_MAX: number = 2 ** 20;

/** The home of one bucket by its exact name, whatever the prefixes of homes say. `home` may be `everywhere`. */
export const pinSchema = z.strictObject({ bucket: bucketName, home: generationId });
export type Pin = z.infer<typeof pinSchema>;

/** `preparing`: the new home gets ready. `copying`: clients still use the old home. `closing`: they read there, and
 *  nobody writes. `clearing`: they use the new home, and the old one deletes the bucket's records. `cancelling`: they
 *  use the old home, and the new one deletes the migrated records. */
export const PHASES = ["preparing", "copying", "closing", "clearing", "cancelling"] as const;
export type Phase = (typeof PHASES)[number];

const commonFields = {
  bucket: bucketName,
  from: generationId,
  to: generationId,
  /** The version in which the move began, which distinguishes it from other moves of the bucket. */
  since: count,
  startedAtMs: timeMs,
};

export const moveSchema = z.strictObject({
  ...commonFields,
  phase: z.enum(PHASES),
  /** The version in which the phase began. */
  phaseSince: count,
  /** The node that leads the move: a holder of the new home. Null until a holder has taken it. */
  coordinator: name.nullable(),
  /** The version in which the coordinator took the move. Writes and reports of an earlier attempt are refused. */
  attempt: count,
  isPaused: z.boolean(),
  /** A move of a resharding has done its part for the closing or the switch, and waits for its group. */
  isReady: z.literal(true).exactOptional(),
});
export type Move = z.infer<typeof moveSchema>;

export const endedMoveSchema = z.strictObject({
  ...commonFields,
  outcome: z.enum(["done", "cancelled"]),
  endedAtMs: timeMs,
});
export type EndedMove = z.infer<typeof endedMoveSchema>;

/** When the bucket's last move ended, or a later time if that move is forgotten. Infinity during a move; zero if it has never moved. */
export function lastMoveMsOf(
  {
    moves,
    endedMoves = [],
  }: { readonly moves: ReadonlyMap<string, unknown>; readonly endedMoves?: readonly EndedMove[] },
  bucket: string,
): number {
  if (moves.has(bucket)) return Number.POSITIVE_INFINITY;
  const last = endedMoves.findLast((move) => move.bucket === bucket && move.outcome === "done");
  return (last ?? (endedMoves.length === ENDED_MOVES_MAX ? endedMoves[0] : undefined))?.endedAtMs ?? 0;
}

/** The home that has records of the bucket which clients must not see; null if there is none. */
export function hiddenIn({ phase, from, to }: Move): string | null {
  if (phase === "preparing") return null;
  return phase === "clearing" ? from : to;
}
