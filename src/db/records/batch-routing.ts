import { z } from "@hono/zod-openapi";
import { Moved } from "../../../../cluster/placement/rpc/shard-rpc.ts";
import { EVERYWHERE, type Shard } from "../../../../cluster/placement/shard-map.ts";
import { InputError, present } from "../../../../core/kernel/assert.ts";
import type { ProblemError } from "../../../../core/kernel/problem-error.ts";
import { notMetAt, spreadOf } from "../../../../db/consistency/durability.ts";
import { sessionOf } from "../../../../db/consistency/session.ts";
import { joinSeen } from "../../../../db/consistency/tokens.ts";
import { checkBucket, checkKey } from "../../../../db/keys.ts";
import { mustBeTogether } from "../../../../db/records/colocation.ts";
import { asRefusal, isWorthRepeating, type Refusal, seenFrom, unsettledText } from "../../../../db/router/fan-out.ts";
import { RawJson, toJson, type View } from "../../../../db/values/json.ts";
import { type Api, addSession, addSessionOfShards } from "../../handler/api.ts";
import { type BatchItem, batchSchema } from "../../handler/schemas.ts";
import { type Batch, batchHeaders, batchResponse, problemResult, readBatch, runBatch } from "../../records/batch.ts";
import { answerAny, checkSeenBatch } from "../../records/seen-batch.ts";
import { contextOf } from "../../request/context.ts";
import { flagOf, type HttpRequest, parseQuery } from "../../request/request.ts";
import { type Addressed, type Answer, callWith } from "../carried.ts";
import { sendWhole } from "../keys.ts";
import type { ShardCalls } from "../shard-calls.ts";
import { askPart, type PartCall } from "./parts.ts";
import { joinSpreads, spreadSchema } from "./receipts.ts";

// `POST /v1/batch` in a cluster with homes: each replica gets its items.

/** Up to this many replicas may each fill an answer with values. More replicas share that room, so that memory has a limit. */
const FULL_PARTS = 4;

const question = z.object({ items: batchSchema.shape.items, numbers: z.array(z.int()), valueBytes: z.int() });
const wait = z.object({
  level: z.object({ name: z.string(), timeoutMs: z.int() }),
  isMet: z.boolean(),
  wrote: z.string(),
  spread: spreadSchema,
});
/** Results travel as JSON text, so that each digit of a number stays. */
const answer = z.object({ results: z.array(z.string()), seen: z.string(), waits: z.array(wait) });
type Said = z.infer<typeof answer>;

export const BATCH_PART: PartCall<z.infer<typeof question>, Said> = {
  name: "batch-part",
  question,
  answer,
  async run(api, call, part) {
    const { results, seen, waits } = await runBatch(api, call, { ...part, query: parseQuery(call.search) });
    return {
      results: results.map(toJson),
      seen: unsettledText(api, joinSeen(seen)),
      waits: waits.map(({ level: { name, timeoutMs }, isMet, wrote }) => ({
        ...{ level: { name, timeoutMs }, isMet },
        ...{ wrote: unsettledText(api, wrote), spread: spreadOf(api, wrote) },
      })),
    };
  },
};

/** Items of one replica, by their numbers in the client's request. */
interface Part {
  readonly shard: Shard;
  readonly numbers: number[];
}

interface Done {
  readonly numbers: readonly number[];
  readonly said: Said | Refusal;
}

export async function batchInHomes(calls: ShardCalls, asked: Addressed): Promise<Answer> {
  const { api } = calls;
  const { call } = asked;
  const batch = await readBatch(api, call);
  if (batch.terms) checkSeenBatch(batch, batch.terms);
  const parts = cut(calls, call, batch, [...batch.items.keys()]);
  if (parts.every(({ shard }) => shard === EVERYWHERE)) return answerAny(api, call, batch);
  for (const { shard } of parts) calls.router.mustBeAllowed(shard, call);
  if (flagOf(batch.query, "atomic")) return sendAtomic(calls, asked, batch);
  const before = sessionOf(api, contextOf(call));
  const done = await sendParts(calls, call, batch, parts, true);
  const refusals = done.flatMap(({ said }) => (said instanceof Error ? [said] : []));
  // All replicas have refused for one reason, such as a bad parameter: that is the answer, as it is without homes.
  if (refusals.length === done.length && new Set(refusals.map(({ slug }) => slug)).size === 1) throw refusals[0];
  // A read that hasn't met its session or its level is asked again as a whole, maybe at another node.
  const unmet = refusals.find((refusal) => !isWorthRepeating(refusal));
  if (unmet && batch.items.every(({ action }) => action === "get")) throw unmet;
  const answers = done.flatMap(({ said }) => (said instanceof Error ? [] : [said]));
  const headers = batchHeaders(api, call, batch);
  const seen = answers.flatMap((said) => seenFrom(said.seen));
  // A client that asks for `w=node` wants to wait for no other node.
  if (batch.query.get("w") === "node") addSession(api, headers, before, seen);
  else await addSessionOfShards(api, headers, before, seen);
  return batchResponse(call, headers, resultsOf(done), lateIn(api, answers));
}

/** The items that each replica would refuse stay at this node. */
function cut(calls: ShardCalls, call: HttpRequest, { items }: Batch, numbers: readonly number[]): Part[] {
  const parts = new Map<number, Part>();
  for (const number of numbers) {
    const item = present(items[number], "the number is that of an item");
    const shard = isSound(calls.api, call, item) ? calls.placement.shardOf(item) : EVERYWHERE;
    const part = parts.get(shard.number) ?? { shard, numbers: [] };
    parts.set(shard.number, part);
    part.numbers.push(number);
  }
  return [...parts.values()];
}

function isSound({ config }: Api, { caller }: HttpRequest, { action, bucket, key }: BatchItem): boolean {
  try {
    checkKey(key, config.limits.keyBytes);
    return caller.mayRecord(action === "get" ? "read" : "write", checkBucket(bucket), key);
  } catch (error) {
    if (error instanceof InputError) return false; // the replica says why
    throw error;
  }
}

function sendAtomic(calls: ShardCalls, asked: Addressed, { items, terms }: Batch): Promise<Answer> {
  const keys = items.filter((item) => isSound(calls.api, asked.call, item));
  const find = (): Shard => {
    mustBeTogether(calls.api, "the keys of an atomic batch", keys);
    return calls.placement.shardOf(present(keys[0], "an item is in a home"));
  };
  return sendWhole(
    calls,
    { ...asked, call: callWith(asked.call, { body: JSON.stringify({ ...terms, items }) }) },
    find,
  );
}

/** @param mayCutAgain true if items whose bucket has just moved may go to their new shards */
async function sendParts(
  calls: ShardCalls,
  call: HttpRequest,
  batch: Batch,
  parts: readonly Part[],
  mayCutAgain: boolean,
): Promise<Done[]> {
  const valueBytes = Math.ceil(batch.valueBytes * Math.min(1, FULL_PARTS / parts.length));
  const send = async ({ shard, numbers }: Part): Promise<Done[]> => {
    const items = numbers.flatMap((number) => batch.items[number] ?? []);
    const mayRepeat = call.headers.has("idempotency-key") || items.every(({ action }) => action === "get");
    const question = { items, numbers, valueBytes };
    const said = await askPart(calls, BATCH_PART, { shard, call, question, mayRepeat }).catch(asRefusal);
    if (!(said instanceof Moved && mayCutAgain)) return [{ numbers, said }];
    return sendParts(calls, call, { ...batch, valueBytes }, cut(calls, call, batch, numbers), false);
  };
  return (await Promise.all(parts.map(send))).flat();
}

function resultsOf(done: readonly Done[]): View[] {
  const results: View[] = [];
  for (const { numbers, said } of done)
    for (const [i, number] of numbers.entries())
      results[number] =
        said instanceof Error ? problemResult(said) : new RawJson(present(said.results[i], "each item has a result"));
  return results;
}

/** The 504 for the first level that some shard has not met. It covers the writes of all shards that waited for this level. */
function lateIn(api: Api, answers: readonly Said[]): ProblemError | undefined {
  const waits = answers.flatMap((said) => said.waits);
  const level = waits.find(({ isMet }) => !isMet)?.level;
  if (!level) return undefined;
  const same = waits.filter((one) => one.level.name === level.name);
  const wrote = joinSeen(same.flatMap((one) => seenFrom(one.wrote)));
  const receipt = api.tokens.receipt(wrote, api.env.clock.wallMs());
  return notMetAt(api, level, joinSpreads(same.map(({ spread }) => spread)), receipt);
}
