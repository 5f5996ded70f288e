import { nameOfHome } from "../../../core/metadata/generations.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import { hiddenIn, type Move } from "../../../core/metadata/moves.ts";
import { isClosed } from "../../../core/metadata/resharding.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { type CarriedWrite, Unavailable, type WriteRequest } from "../../../replica/api.ts";
import { type Hashing, type Shard, shardOfKey } from "../shard-map.ts";

// A write fence: the last check that a write has reached the replica in which its key lives.

/** Lets a replica refuse each write that belongs to another one, and each write to a bucket that is closed for its move. Requests are
 *  routed before they come here, so this catches the writes that were under way when a bucket got its home, and any way of writing that
 *  forgets to route. */
export function fenceOf(state: ControlState, hashing: Hashing, shard: Shard): ((request: WriteRequest) => void) | null {
  if (state.homes.size === 0 && shard.number === 0) return null;
  return (request) => {
    const { bucket, carried } = request;
    const move = state.moves.get(bucket);
    if (carried && carried.attempt !== null) return mustBeOfMove(move, carried, shard);
    const right = shardOfKey(state, hashing, request);
    const isRight = right.number === shard.number;
    if (carried?.isRemoval) {
      if (!isRight && !(move && hiddenIn(move) === shard.home)) return;
      throw new Unavailable("moved", `the records of bucket ${bucket} in ${shard.name} are no strays`);
    }
    if (isRight && isClosed(state, bucket))
      throw new Unavailable(
        "bucket-closed",
        `bucket ${bucket} is moving to ${move?.to ?? "other shards"} just now: try again`,
      );
    if (isRight) return;
    const where = homeOf(state, bucket) ? `in home ${nameOfHome(right.home)}` : "on every node";
    throw new Unavailable("moved", `bucket ${bucket} lives ${where}, and this write came to ${shard.name}: try again`);
  };
}

/** A move writes only to the copy that clients don't see: it fills that copy before the switch, and empties it afterwards. */
function mustBeOfMove(move: Move | undefined, { attempt, isRemoval = false }: CarriedWrite, { home }: Shard): void {
  const isEmptying = move?.phase === "clearing" || move?.phase === "cancelling";
  if (move?.attempt === attempt && hiddenIn(move) === home && isRemoval === isEmptying) return;
  throw new Unavailable("moved", "the move has gone on since this write was sent");
}
