import { z } from "@hono/zod-openapi";
import type { Shard } from "../../../../cluster/placement/shard-map.ts";
import { EMPTY_BYTES, fromUtf8 } from "../../../../core/kernel/bytes.ts";
import { ProblemError } from "../../../../core/kernel/problem-error.ts";
import type { RouteOptions } from "../../../../db/router/router.ts";
import { JSON_TYPE } from "../../../../db/values/values.ts";
import type { BufferedResponse } from "../../../../runtime/env/env.ts";
import { parseBody } from "../../../../runtime/transport/frames.ts";
import type { Api } from "../../handler/api.ts";
import type { HttpRequest } from "../../request/request.ts";
import { type Answer, bufferResponse, callWith } from "../carried.ts";
import type { Handler, ShardCalls } from "../shard-calls.ts";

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

export interface PartAsked<Question> extends RouteOptions {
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
