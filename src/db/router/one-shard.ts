import { EVERYWHERE, type Shard } from "../../cluster/placement/shard-map.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { checkBucket, checkKey } from "../keys.ts";
import { type RouteOptions, type Router, retryIfMoved } from "./router.ts";
import type { ShardOp } from "./shard-op.ts";

// Routing of calls that need exactly one shard: those about one key, and atomic batches.

/** Runs the operation on the shard that `find` returns. If the bucket has just moved, it runs on the new one. */
export function atOneShard<I, O>(
  router: Router,
  find: () => Shard,
  op: ShardOp<I, O>,
  context: Context,
  input: I,
  options?: RouteOptions,
): Promise<O> {
  const isHere = (shard: Shard): boolean => shard.number === EVERYWHERE.number || router.fitHere(shard) !== undefined;
  const first = find();
  if (isHere(first)) return router.one(first, op, context, input, options);
  const send = async (shard: Shard): Promise<O> => {
    const session = (await router.sessions.shortened(context.session)) ?? context.session;
    return router.one(shard, op, { ...context, session }, input, options);
  };
  return retryIfMoved(() => send(find()));
}

/** Checks the key and the caller's right, and runs the operation on the key's shard. */
export function atKey<I extends RowKey, O>(router: Router, op: ShardOp<I, O>, context: Context, input: I): Promise<O> {
  return rejecting(() => {
    checkBucket(input.bucket);
    checkKey(input.key, router.everywhere.config.limits.keyBytes);
    // The holder checks this, too. A caller without the right must not learn where the bucket lives.
    context.caller.mustRecord(op.isRead ? "read" : "write", input.bucket, input.key);
    return atOneShard(router, () => router.shardOf(input), op, context, input);
  });
}

/** Turns a throw into a rejection. Unlike an async function it adds no promise. */
export function rejecting<T>(run: () => Promise<T>): Promise<T> {
  try {
    return run();
  } catch (error) {
    return Promise.reject(error);
  }
}
