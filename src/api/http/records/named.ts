import { type DerivedWrite, writeDerived } from "../../../db/records/derived-write.ts";
import { type AnswerKind } from "../../../db/records/idempotency.ts";
import { type WriteTerms } from "../../../db/records/write-terms.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { type RowKey } from "../../../storage/store.ts";
import type { Api } from "../handler/api.ts";
import { contextOf } from "../request/context.ts";
import type { HttpRequest } from "../request/request.ts";
import { whenDurable } from "./durable.ts";
import { REPLAYED } from "./writes.ts";

const RESPONSES: AnswerKind<BufferedResponse> = { bytesOf: ({ body }) => body?.length ?? 0 };

/** Makes a write whose values come from this node's data, and waits until it is as durable as the request asks. */
export async function writeMadeHere(
  api: Api,
  call: HttpRequest,
  key: RowKey,
  { awaited }: WriteTerms,
  write: Omit<DerivedWrite<BufferedResponse>, "kind">,
): Promise<BufferedResponse> {
  const { answer, wrote, isRepeated } = await writeDerived(api, contextOf(call), key, { ...write, kind: RESPONSES });
  const marked = isRepeated ? { ...answer, headers: { ...answer.headers, [REPLAYED]: "true" } } : answer;
  return whenDurable(api, call, awaited, wrote, marked) ?? marked;
}
