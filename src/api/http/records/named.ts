import { InputError } from "../../../core/kernel/assert.ts";
import { wroteOf } from "../../../db/consistency/write-position.ts";
import type { WriteRequest, WriteResult } from "../../../replica/api.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { Api } from "../handler/api.ts";
import { contextOf } from "../request/context.ts";
import type { HttpRequest } from "../request/request.ts";
import { whenDurable } from "./durable.ts";
import type { WriteTerms } from "./writes.ts";

/** A write whose values are made from this node's data, such as a merge patch. */
export interface MadeHere {
  /** The request as the client sent it: the same in each repetition. */
  readonly asked: unknown;
  /** Makes the write, with the given members added to its request. */
  readonly write: (named: Pick<WriteRequest, "mark" | "hasOwnValues">) => Promise<WriteResult>;
  readonly answer: (result: WriteResult) => BufferedResponse;
}

/** Makes such a write, once if the request has an `Idempotency-Key`, and waits until it is as durable as the request asks. A
 *  request that counted before is not made again: its new result might be refused, or undo later writes. */
export async function writeMadeHere(
  api: Api,
  call: HttpRequest,
  record: Pick<WriteRequest, "bucket" | "key">,
  terms: WriteTerms,
  { asked, write, answer }: MadeHere,
): Promise<BufferedResponse> {
  const { bucket, key } = record;
  const { owners } = api.replica;
  owners.mustServe(bucket);
  // Nodes of feature levels below 3 would take back one of two copies, and with it what others wrote into that copy.
  const mark = owners.mayNoteCopies
    ? api.idempotency.markOf(contextOf(call), terms.author, { bucket, key, ops: asked })
    : undefined;
  const outcome = await api.idempotency.once(mark, async () => {
    const counted = mark && (await countedBefore(api, { bucket, key, seen: "blind", author: terms.author, mark }));
    const result = counted ?? (await write(mark ? { mark, hasOwnValues: true } : {}));
    return { answer: answer(result), wrote: wroteOf(result), isRepeated: result.isRepeated };
  });
  return (await whenDurable(api, call, terms.awaited, outcome.wrote, outcome.answer)) ?? outcome.answer;
}

class NotYet extends InputError {
  constructor() {
    super("not-yet", "this request doesn't count yet");
  }
}

async function countedBefore(api: Api, request: Omit<WriteRequest, "ops" | "guard">): Promise<WriteResult | null> {
  const guard = (): never => {
    throw new NotYet();
  };
  try {
    return await api.replica.write({ ...request, ops: [], guard });
  } catch (error) {
    if (error instanceof NotYet) return null;
    throw error;
  }
}
