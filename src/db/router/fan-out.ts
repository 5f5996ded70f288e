import { z } from "@hono/zod-openapi";
import { Moved } from "../../cluster/placement/rpc/shard-rpc.ts";
import { type Shard, shardsOfBucket } from "../../cluster/placement/shard-map.ts";
import { InputError, present } from "../../core/kernel/assert.ts";
import { EMPTY_BYTES, fromBase64Url, fromUtf8, Reader, toBase64Url, Writer } from "../../core/kernel/bytes.ts";
import { homeOf, isInside } from "../../core/metadata/homes.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { type PartitionSeen, Unavailable } from "../../replica/api.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import type { Api } from "../../api/http/handler/api.ts";
import { ProblemError, problemOf } from "../problems.ts";
import type { HttpRequest } from "../../api/http/request/request.ts";
import { readSeen, renumbered, SHARD_PARTITIONS, writeSeen } from "../consistency/vector-codec.ts";
import { JSON_TYPE } from "../values/values.ts";
import { type Answer, bufferResponse, callWith } from "../../api/http/homes/carried.ts";
import type { Asking, Handler, ShardCalls } from "../../api/http/homes/shard-calls.ts";

// How a node asks each shard for its part of a call about many records.

/** A call that only nodes make of a replica. The question and the answer are JSON. */
export interface PartCall<Question, Said> {
  readonly name: string;
  readonly question: z.ZodType<Question>;
  readonly answer: z.ZodType<Said>;
  /** @param call has the parameters, headers and rights of the client's call */
  run(api: Api, call: HttpRequest, question: Question): Promise<Said>;
}

export function handlerOf<Question, Said>(api: Api, part: PartCall<Question, Said>): Record<string, Handler> {
  const handler: Handler = async (call) => {
    const said = await part.run(api, call, parseBody(part.question, jsonOf(call.body)));
    return { status: 200, headers: { "content-type": JSON_TYPE }, body: JSON.stringify(said) };
  };
  return { [part.name]: handler };
}

export interface PartAsked<Question> extends Asking {
  readonly shard: Shard;
  readonly call: HttpRequest;
  readonly question: Question;
}

/** Rejects with the problem that the replica has answered, and with the errors of `ShardCalls.ask`. */
export async function askPart<Question, Said>(
  calls: ShardCalls,
  part: PartCall<Question, Said>,
  { shard, call, question, ...asking }: PartAsked<Question>,
): Promise<Said> {
  const own = callWith(call, { body: JSON.stringify(question) });
  return saidIn(part.answer, await calls.ask(shard, { call: own, route: part.name, named: "" }, asking));
}

const problemSchema = z.looseObject({ type: z.string(), detail: z.string() });

/** The JSON of a replica's answer. Throws the answer's problem, if it is one. */
export async function saidIn<Said>(schema: z.ZodType<Said>, answer: Answer): Promise<Said> {
  const { status, body } = await bufferResponse(answer);
  if (status < 400) return parseBody(schema, jsonOf(body));
  const { type, detail, title: _, status: __, instance: ___, ...members } = parseBody(problemSchema, jsonOf(body));
  throw new ProblemError(type, detail, { status, members });
}

function jsonOf(body: BufferedResponse["body"] | undefined): unknown {
  return JSON.parse(typeof body === "string" ? body : fromUtf8(body ?? EMPTY_BYTES));
}

/** An error that clients may see. */
export type Refusal = InputError | Unavailable;

/** For `catch`: returns a refusal, and throws any other error again. */
export function asRefusal(error: unknown): Refusal {
  if (error instanceof InputError || error instanceof Unavailable) return error;
  throw error;
}

/** True if the same call may succeed a moment later. */
export function isWorthRepeating(refusal: Refusal): boolean {
  return problemOf(refusal)?.problem.status === 503;
}

/** The 503 of a call that needs all of its shards.
 *  @param missing why each of these shards gave no answer, by its name */
export function shardsMissing(missing: ReadonlyMap<string, Refusal>, advice = ""): ProblemError {
  const names = [...missing.keys()].sort();
  const { slug, message } = present(missing.get(names[0] ?? ""), "a shard is missing");
  const more = names.length > 8 ? ` and ${names.length - 8} more` : "";
  const detail = `the answer needs ${names.length === 1 ? "shard" : "shards"} ${names.slice(0, 8).join(", ")}${more}`;
  return new ProblemError(slug, `${detail}: ${message}${advice}`, { status: 503, members: { missing: names } });
}

/** Asks all shards at once, and resolves with their answers in the same order. Rejects if one is missing. */
export async function fromEach<Said>(shards: readonly Shard[], ask: (shard: Shard) => Promise<Said>): Promise<Said[]> {
  const missing = new Map<string, Refusal>();
  const answers = await Promise.all(shards.map((shard) => ask(shard).catch(noteMissing(missing, shard))));
  if (missing.size > 0) throw shardsMissing(missing);
  return answers as Said[];
}

/** For `catch`: notes that a shard can't answer now, and throws any other error again. */
export function noteMissing(missing: Map<string, Refusal>, { name }: Shard): (error: unknown) => null {
  return (error) => {
    const refusal = asRefusal(error);
    if (refusal instanceof Moved || !isWorthRepeating(refusal)) throw refusal;
    missing.set(name, refusal);
    return null;
  };
}

/** While no holder answers, a long call asks again after 0.1 s, 0.2 s … 6.4 s, as it does when its own node can't write. */
const RETRIES = 7;
const RETRY_MS = 100;

/** Asks patiently, for calls that have done much already and can't cheaply begin again. Resolves with null, having done nothing, once
 *  buckets have other homes than in the state by which the shard was chosen. */
export async function unlessMoved<Said>(
  calls: ShardCalls,
  state: ControlState,
  ask: () => Promise<Said>,
): Promise<Said | null> {
  for (let attempt = 0; !hasMoved(calls, state); attempt++)
    try {
      return await ask();
    } catch (error) {
      const isAway = ["no-holder", "catching-up", "store-closed", "moved"].includes(asRefusal(error).slug);
      if (!isAway || attempt === RETRIES) throw error;
      if (hasMoved(calls, state)) break;
      await new Promise<void>((resume) => void calls.api.env.timers.after(RETRY_MS * 2 ** attempt, resume));
    }
  return null;
}

// ---- which shards

export function stateNow({ api }: ShardCalls): ControlState {
  return present(api.plane.state, "a node that knows of homes has the agreed state");
}

/** True if some bucket has another home now than it had in this state. */
export function hasMoved(calls: ShardCalls, state: ControlState): boolean {
  return stateNow(calls).sharding?.mapVersion !== state.sharding?.mapVersion;
}

/** Runs a read, and runs it once more if buckets have moved meanwhile: the old home may have deleted its copy. */
export async function whileUnmoved<T>(calls: ShardCalls, read: (state: ControlState) => Promise<T>): Promise<T> {
  const once = async (): Promise<T> => {
    const state = stateNow(calls);
    const result = await read(state);
    if (hasMoved(calls, state)) throw new Moved();
    return result;
  };
  return once().catch((error: unknown) => (error instanceof Moved ? once() : Promise.reject(error)));
}

/** The shards that can have keys with this prefix: only one, if the prefix contains the home's `together`. */
export function shardsOfPrefix(calls: ShardCalls, bucket: string, prefix: string): Shard[] {
  const state = stateNow(calls);
  const together = homeOf(state, bucket)?.together ?? null;
  const isOne = together !== null && prefix.includes(together);
  return isOne ? [calls.placement.shardOf({ bucket, key: prefix })] : shardsOfBucket(state, bucket);
}

/** The homes that this node must not serve, because it is outside their regions. */
export function homesLeftOut({ api }: ShardCalls, { homes }: ControlState): string[] {
  const refusing = [...homes.values()].filter(
    (home) => home.outside === "refuse" && !isInside(home, api.replica.region),
  );
  return refusing.map(({ home }) => home).sort();
}

/** A prefix is a part of keys, so the audit log of a node outside the bucket's home doesn't get it. */
export function prefixToNote(calls: ShardCalls, buckets: readonly string[], prefix: string): { prefix?: string } {
  const homes = buckets.map((bucket) => homeOf(stateNow(calls), bucket));
  return homes.every((home) => !home || isInside(home, calls.api.replica.region)) ? { prefix } : {};
}

// ---- what a part has seen or written

/** Leaves out what every holder has, since nobody need wait for that, and gives the partitions the numbers that they have in tokens. */
export function unsettledText({ replica, shard }: Api, seen: readonly PartitionSeen[]): string {
  return seenText(renumbered(replica.notEverywhere(seen), shard.number * SHARD_PARTITIONS));
}

export function seenText(seen: readonly PartitionSeen[]): string {
  const out = new Writer();
  writeSeen(out, seen);
  return toBase64Url(out.finish());
}

export function seenFrom(text: string): PartitionSeen[] {
  return readSeen(new Reader(fromBase64Url(text)));
}
