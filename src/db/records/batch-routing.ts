import { Moved } from "../../cluster/placement/rpc/shard-rpc.ts";
import { EVERYWHERE, type Shard } from "../../cluster/placement/shard-map.ts";
import { InputError, present } from "../../kernel/assert.ts";
import type { ProblemError } from "../../kernel/problem-error.ts";
import type { PartitionSeen } from "../../replica/api.ts";
import { durabilityStatusOf, notMet, notMetAt } from "../consistency/durability.ts";
import { sessionAfter, sessionOf, sessionPart } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import { checkBucket, checkKey } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import { asRefusal, isWorthRepeating, type Refusal } from "../router/fan-out.ts";
import { atOneShard } from "../router/one-shard.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { joinSeen } from "../tokens/join-seen.ts";
import { renumbered, SHARD_PARTITIONS } from "../tokens/vector-codec.ts";
import type { View } from "../values/json.ts";
import {
  BATCH_VALUE_BYTES,
  type Batch,
  type BatchItem,
  type BatchOutcome,
  type BatchPart,
  type BatchResult,
  problemResult,
  runBatch,
  tooManyItems,
} from "./batch.ts";
import { weighBatch } from "./batch-weight.ts";
import { BATCH_CODEC, type PartResult } from "./codecs.ts";
import { mustBeTogether } from "./colocation.ts";
import { checkEditBatch, isEditBatch, runEditBatch } from "./edits/batch.ts";
import { joinSpreads } from "./receipts.ts";
import { checkSeenBatch, runSeenBatch, seenTermsOf } from "./seen-batch.ts";

// Scatter-gather for batches: each replica gets its items, and their results are put back in order. A batch that has only data without a
// home is one part, with nothing to join.

/** Up to this many replicas may each return a full response of values. More replicas share that budget, which bounds memory. */
const FULL_PARTS = 4;

export const BATCH_PART: ShardOp<BatchPart, PartResult> = {
  name: "batch-part",
  isRead: false,
  codec: BATCH_CODEC,
  async run(local, context, part) {
    const { results, seen, waits, isLate, refusal } = await runCharged(local, context, part);
    // Writes that every holder has need no waiting. The partitions of the other writes are numbered as in tokens.
    const unsettled = (all: readonly PartitionSeen[]): PartitionSeen[] =>
      renumbered(local.replica.notEverywhere(all), local.shard.number * SHARD_PARTITIONS);
    return {
      results,
      seen: sessionPart(local, seen),
      waits: waits.map(({ level: { name, timeoutMs }, isMet, wrote }) => ({
        level: { name, timeoutMs },
        isMet,
        wrote: unsettled(wrote),
        spread: durabilityStatusOf(local, wrote),
      })),
      isLate,
      refusal,
    };
  },
  refusalIn: ({ refusal }) => refusal,
};

/** The name is part of the protocol between nodes. */
export const ATOMIC_BATCH: ShardOp<BatchPart, PartResult> = { ...BATCH_PART, name: "atomic-batch" };

/** A part from another node takes this node's memory, like a request from a client. */
async function runCharged(local: LocalShard, context: Context, part: BatchPart): Promise<BatchOutcome> {
  if (context.budget) return runPart(local, context, part);
  const budget = local.requestMemory.forRequest();
  try {
    budget.charge(weighBatch(part));
    return await runPart(local, { ...context, budget }, part);
  } finally {
    budget.release();
  }
}

function runPart(local: LocalShard, context: Context, part: BatchPart): Promise<BatchOutcome> {
  if (isEditBatch(part)) return runEditBatch(local, context, part);
  const terms = seenTermsOf(part);
  return terms ? runSeenBatch(local, context, part, terms) : runBatch(local, context, part);
}

/** A batch whose keys are all in this replica. */
export async function batchAt(local: LocalShard, context: Context, batch: Batch): Promise<BatchResult> {
  const { results, before, seen, waits, isLate } = await runPart(local, context, {
    ...batch,
    valueBytes: BATCH_VALUE_BYTES,
  });
  const late = waits.find(({ isMet }) => !isMet);
  const unmet = late && notMet(local, late.level, late.wrote);
  return {
    results,
    unmet,
    isLate,
    session: sessionAfter(local, before, seen),
    dependsOnSession: before.length > 0,
  };
}

/** Items of one replica, by their numbers in the batch. */
interface Part {
  readonly shard: Shard;
  readonly numbers: number[];
}

interface PartResponse {
  readonly numbers: readonly number[];
  readonly response: PartResult | Refusal;
}

export async function routeBatch(router: Router, context: Context, batch: Batch): Promise<BatchResult> {
  const { everywhere } = router;
  const { batchItems } = everywhere.config.limits;
  if (batch.items.length > batchItems) throw tooManyItems(batchItems);
  const parts = plan(router, context, batch);
  if (parts.every(({ shard }) => shard === EVERYWHERE)) return batchAt(everywhere, context, batch);
  const priorSession = sessionOf(everywhere, context);
  const fullBatch = { ...batch, valueBytes: BATCH_VALUE_BYTES };
  const done = await (batch.isAtomic
    ? sendAtomic(router, context, fullBatch)
    : sendParts(router, context, fullBatch, parts, true));
  const refusals = done.flatMap(({ response }) => (response instanceof Error ? [response] : []));
  // If all replicas refused for the same reason, such as a bad parameter, that error is the response, as it is without homes.
  if (refusals.length === done.length && new Set(refusals.map(({ slug }) => slug)).size === 1) throw refusals[0];
  // A read-only batch that missed its session or its level fails as a whole, so that the client retries it, perhaps at another node.
  const unread = refusals.find((refusal) => !isWorthRepeating(refusal));
  if (unread && batch.items.every(({ action }) => action === "get")) throw unread;
  const responses = done.flatMap(({ response }) => (response instanceof Error ? [] : [response]));
  const seen = responses.flatMap((response) => response.seen);
  // A client that asks for `w=node` wants to wait for no other node.
  const session =
    context.writeLevel === "node"
      ? sessionAfter(everywhere, priorSession, seen)
      : await router.sessions.after(priorSession, seen);
  return {
    results: resultsOf(done),
    unmet: unmetIn(everywhere, responses),
    isLate: responses[0]?.isLate,
    session,
    dependsOnSession: priorSession.length > 0,
  };
}

/** Splits a batch by shard. Throws if the batch violates its own `SeenTerms`, or has a bucket that this node must not serve. */
function plan(router: Router, context: Context, batch: Batch): Part[] {
  const terms = seenTermsOf(batch);
  if (isEditBatch(batch)) checkEditBatch(batch);
  else if (terms) checkSeenBatch(batch, terms);
  const numbers = [...batch.items.keys()];
  if (!router.everywhere.plane.state?.homes.size) return [{ shard: EVERYWHERE, numbers }];
  const parts = splitByShard(router, context, batch, numbers);
  for (const { shard } of parts) router.mustBeAllowed(shard, context);
  return parts;
}

/** The one shard of an atomic batch. Throws 400 `apart` if its keys are in several. */
export function shardOfAtomic(router: Router, context: Context, batch: Batch): Shard {
  const shard = plan(router, context, batch).find((part) => part.shard !== EVERYWHERE)?.shard ?? EVERYWHERE;
  const keys = batch.items.filter((item) => isValidItem(router.everywhere, context, item));
  mustBeTogether(router.everywhere, "the keys of an atomic batch", keys, context.idempotencyKey);
  return shard;
}

/** Groups items by shard. Items that any replica would refuse stay at this node. */
function splitByShard(router: Router, context: Context, { items }: Batch, numbers: readonly number[]): Part[] {
  const parts = new Map<number, Part>();
  for (const number of numbers) {
    const item = present(items[number], "the number is that of an item");
    const shard = isValidItem(router.everywhere, context, item) ? router.shardOf(item) : EVERYWHERE;
    const part = parts.get(shard.number) ?? { shard, numbers: [] };
    parts.set(shard.number, part);
    part.numbers.push(number);
  }
  return [...parts.values()];
}

function isValidItem({ config }: LocalShard, { caller }: Context, { action, bucket, key }: BatchItem): boolean {
  try {
    checkKey(key, config.limits.keyBytes);
    return caller.mayRecord(action === "get" ? "read" : "some write", checkBucket(bucket), key);
  } catch (error) {
    if (error instanceof InputError) return false; // the replica reports the reason
    throw error;
  }
}

function mayRepeat({ idempotencyKey }: Context, items: readonly BatchItem[]): boolean {
  return idempotencyKey !== undefined || items.every(({ action }) => action === "get");
}

async function sendAtomic(router: Router, context: Context, batch: BatchPart): Promise<PartResponse[]> {
  const numbers = [...batch.items.keys()];
  const find = (): Shard => shardOfAtomic(router, context, batch);
  const options = { mayRepeat: mayRepeat(context, batch.items) };
  return [{ numbers, response: await atOneShard(router, find, ATOMIC_BATCH, context, { ...batch, numbers }, options) }];
}

/** @param maySplitAgain true if items whose bucket has just moved may go to their new shards */
async function sendParts(
  router: Router,
  context: Context,
  batch: BatchPart,
  parts: readonly Part[],
  maySplitAgain: boolean,
): Promise<PartResponse[]> {
  const valueBytes = Math.ceil(batch.valueBytes * Math.min(1, FULL_PARTS / parts.length));
  const send = async ({ shard, numbers }: Part): Promise<PartResponse[]> => {
    const items = numbers.flatMap((number) => batch.items[number] ?? []);
    const part = { items, numbers, valueBytes, isMinimal: batch.isMinimal };
    const response = await router
      .one(shard, BATCH_PART, context, part, { mayRepeat: mayRepeat(context, items) })
      .catch(asRefusal);
    if (!(response instanceof Moved && maySplitAgain)) return [{ numbers, response }];
    return sendParts(router, context, { ...batch, valueBytes }, splitByShard(router, context, batch, numbers), false);
  };
  return (await Promise.all(parts.map(send))).flat();
}

function resultsOf(done: readonly PartResponse[]): View[] {
  const results: View[] = [];
  for (const { numbers, response } of done)
    for (const [i, number] of numbers.entries())
      results[number] =
        response instanceof Error ? problemResult(response) : present(response.results[i], "each item has a result");
  return results;
}

/** The 504 for the first level that some shard has not met. It covers the writes of all shards that waited for this level. */
function unmetIn(local: LocalShard, responses: readonly PartResult[]): ProblemError | undefined {
  const waits = responses.flatMap((response) => response.waits);
  const level = waits.find(({ isMet }) => !isMet)?.level;
  if (!level) return undefined;
  const same = waits.filter((wait) => wait.level.name === level.name);
  const wrote = joinSeen(same.flatMap((wait) => wait.wrote));
  const receipt = local.tokens.receipts.issue(wrote, local.env.clock.wallMs());
  return notMetAt(local, level, joinSpreads(same.map(({ spread }) => spread)), receipt);
}
