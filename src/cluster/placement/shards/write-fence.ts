import { nameOfHome } from "../../../core/metadata/generations.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import { hiddenIn, type Move } from "../../../core/metadata/moves.ts";
import { isClosed } from "../../../core/metadata/resharding.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { type MigrationWrite, Unavailable, type Write } from "../../../replica/api.ts";
import { type Hashing, type Shard, shardOfKey } from "../shard-map.ts";

// A write fence: the last check that a write has reached the replica in which its key lives.

/** Makes a replica refuse writes that belong to another replica, and writes to a bucket that is closed for a move. Requests are routed
 *  before they get here, so the fence catches writes that were in flight when a bucket got its home, and any write path that forgets to
 *  route. */
export function fenceOf(state: ControlState, hashing: Hashing, shard: Shard): ((request: Write) => void) | null {
  if (state.homes.size === 0 && shard.number === 0) return null;
  return (request) => {
    const { bucket } = request;
    const migration = request.kind === "migration" ? request : null;
    const move = state.moves.get(bucket);
    if (migration && migration.attempt !== null) return checkBelongsToMove(move, migration, shard);
    const expectedShard = shardOfKey(state, hashing, request);
    const isExpectedShard = expectedShard.number === shard.number;
    if (migration?.isRemoval) {
      if (!isExpectedShard && !(move && hiddenIn(move) === shard.home)) return;
      throw new Unavailable("moved", `the records of bucket ${bucket} in ${shard.name} are still in use`);
    }
    if (isExpectedShard && isClosed(state, bucket))
      throw new Unavailable(
        "bucket-closed",
        `bucket ${bucket} is moving to ${move?.to ?? "other shards"} just now: try again`,
      );
    if (isExpectedShard) return;
    const where = homeOf(state, bucket) ? `in home ${nameOfHome(expectedShard.home)}` : "on every node";
    throw new Unavailable("moved", `bucket ${bucket} lives ${where}, and this write came to ${shard.name}: try again`);
  };
}

/** A move writes only to the replica that clients don't see: it fills the target before the switch, and empties the source afterwards. */
function checkBelongsToMove(move: Move | undefined, { attempt, isRemoval }: MigrationWrite, { home }: Shard): void {
  const isEmptying = move?.phase === "clearing" || move?.phase === "cancelling";
  if (move?.attempt === attempt && hiddenIn(move) === home && isRemoval === isEmptying) return;
  throw new Unavailable("moved", "the move has advanced since this write was sent");
}
