import { type Context, LEVEL_MS, mustBeTogether, NoMemory, problemOf, type Router } from "../../db/api.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { type Call, type Outcome, type ProgramRequest, placesOf, type ShardCalls } from "./plans.ts";
import { errorReply } from "./refusals.ts";
import type { Reply } from "./replies.ts";
import { PROGRAM, READS, WRITES } from "./shard-ops.ts";

// Sends calls to the shards of their keys, and puts the replies back in order.

/** A move closes a bucket for a moment, and other work may take the memory. Clients of Redis don't retry, so the node does,
 *  this often and for up to LEVEL_MS. */
const RETRY_MS = 50;
const WHILE_MOVING: ReadonlySet<string | undefined> = new Set(["bucket-closed", "moved"]);

export interface Calls extends ShardCalls {
  readonly isWrite: boolean;
}

/** Resolves with a reply for each call; if reads have large replies, only for the first ones. Rejects if the calls are atomic and none was applied, or if that is unknown. */
export function route(router: Router, context: Context, request: Calls): Promise<Reply[]> {
  if (request.isAtomic) return retrying(router, () => sendToOneShard(router, context, request));
  return perShard(router, request, (part) =>
    // After a move, the keys of one part may be in several shards.
    retrying(router, () => sendToOneShard(router, context, part)).catch((error: unknown) => {
      if (problemOf(error)?.problem.type === "apart") return route(router, context, part);
      const reply = errorReply(error, router.everywhere.env);
      return part.calls.map(() => reply);
    }),
  );
}

/** Null if a watched key has changed. Rejects if nothing was written for another reason, or if that is unknown. */
export function routeProgram(router: Router, context: Context, request: ProgramRequest): Promise<Outcome[] | null> {
  const { everywhere } = router;
  const keys = placesOf(request);
  return retrying(router, () => {
    const shard = router.shardOf(keys[0]);
    mustBeTogether(everywhere, "the keys of a transaction, a script, a WATCH or a RENAME", keys);
    return router.one(shard, PROGRAM, context, request);
  });
}

function perShard(router: Router, request: Calls, send: (part: Calls) => Promise<Reply[]>): Promise<Reply[]> {
  const { bucket, calls } = request;
  if (calls.length === 1 || !router.everywhere.plane.state?.homes.size) return send(request);
  const parts = new Map<number, number[]>();
  for (const [at, { key }] of calls.entries()) {
    const { number } = router.shardOf({ bucket, key });
    parts.set(number, [...(parts.get(number) ?? []), at]);
  }
  const replies: (Reply | undefined)[] = calls.map(() => undefined);
  const sendPart = async (places: readonly number[]): Promise<void> => {
    const received = await send({ ...request, calls: places.map((at) => calls[at] as Call) });
    for (const [i, at] of places.entries()) replies[at] = received[i];
  };
  const untilGap = (): Reply[] => replies.slice(0, [...replies, undefined].indexOf(undefined)) as Reply[];
  return Promise.all([...parts.values()].map(sendPart)).then(untilGap);
}

function sendToOneShard(router: Router, context: Context, request: Calls): Promise<Reply[]> {
  const { everywhere } = router;
  const { bucket, calls, isWrite } = request;
  const shard = router.shardOf({ bucket, key: calls[0]?.key ?? "" });
  if (router.everywhere.plane.state?.homes.size) {
    const keys = calls.map(({ key }) => ({ bucket, key }));
    mustBeTogether(everywhere, "the keys of a transaction or an MSET", keys);
  }
  return router.one(shard, isWrite ? WRITES : READS, context, request);
}

async function retrying<T>(router: Router, attempt: () => Promise<T>): Promise<T> {
  const { clock, timers } = router.everywhere.env;
  for (let untilMs: number | undefined; ;) {
    try {
      return await attempt();
    } catch (error) {
      const isBrief = error instanceof NoMemory || WHILE_MOVING.has(problemOf(error)?.problem.type);
      untilMs ??= clock.monotonicMs() + LEVEL_MS;
      if (clock.monotonicMs() >= untilMs || !isBrief) throw error;
      await sleep(timers, RETRY_MS);
    }
  }
}
