import { Moved } from "../../cluster/placement/rpc/shard-rpc.ts";
import { EVERYWHERE, type Shard } from "../../cluster/placement/shard-map.ts";
import { needsLevel } from "../../core/metadata/state.ts";
import type { Context } from "../context.ts";
import type { RouteOptions, Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";

// Routing of calls that need exactly one shard: those about one key, and atomic batches. Nodes of earlier releases take such calls only as
// whole HTTP requests.

/** From this feature level on, all holders know the operations for them. */
const REMOTE_RECORDS_LEVEL = 4;

/** Runs the operation on the shard that `find` returns. If the bucket has just moved, it runs on the new one. */
export function atOneShard<I, O>(
  router: Router,
  find: () => Shard,
  op: ShardOp<I, O>,
  context: Context,
  input: I,
  options?: RouteOptions,
): Promise<O> {
  const isHere = (shard: Shard): boolean =>
    shard.number === EVERYWHERE.number || router.placement.shards.find(shard.number)?.isReady === true;
  const first = find();
  if (isHere(first)) return router.one(first, op, context, input, options);
  const send = async (shard: Shard): Promise<O> => {
    if (!isHere(shard))
      needsLevel(router.everywhere.plane.state, REMOTE_RECORDS_LEVEL, "records in a shard of other nodes");
    const session = (await router.sessions.shortened(context.session)) ?? context.session;
    return router.one(shard, op, { ...context, session }, input, options);
  };
  return send(first).catch((error: unknown) => (error instanceof Moved ? send(find()) : Promise.reject(error)));
}
