import { homeOf } from "../../control/homes.ts";
import type { ControlState } from "../../control/state.ts";
import { Unavailable, type WriteRequest } from "../../replication/api.ts";
import { type Hashing, type Shard, shardOfKey } from "../map.ts";

/** Lets a replica refuse each write that belongs to another one. Requests are routed before they come here, so this catches the writes
 *  that were under way when a bucket got its home, and any way of writing that forgets to route. */
export function fenceOf(state: ControlState, hashing: Hashing, shard: Shard): ((request: WriteRequest) => void) | null {
  if (state.homes.size === 0 && shard.number === 0) return null;
  return (request) => {
    const right = shardOfKey(state, hashing, request);
    if (right.number === shard.number) return;
    const { bucket } = request;
    const where = homeOf(state, bucket) ? `in home ${right.home}` : "on every node";
    throw new Unavailable("moved", `bucket ${bucket} lives ${where}, and this write came to ${shard.name}: try again`);
  };
}
