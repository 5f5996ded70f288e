import { durableText, notMet, waitsFor } from "../../../db/consistency/durability.ts";
import { type WriteLevel } from "../../../db/consistency/levels.ts";
import { type Wrote } from "../../../db/consistency/write-position.ts";
import { type BufferedResponse } from "../../../runtime/env/env.ts";
import { type Api, type HeaderMap, problemAnswer } from "../handler/api.ts";
import { type HttpRequest } from "../request/request.ts";

/** The answer to a write once enough owners have it, else a 504 that names those that have it. Null if there is nothing to wait
 *  for. */
export function whenDurable(
  api: Api,
  call: HttpRequest,
  awaited: WriteLevel,
  wrote: Wrote,
  answer: BufferedResponse,
): Promise<BufferedResponse> | null {
  const waits = waitsFor(api, awaited, [wrote], wrote.isNew);
  // A repeated answer was true only when it was first given: its `Starling-Durable` must be made again.
  if (!waits && wrote.isNew) return null;
  return (waits ?? Promise.resolve(true)).then((isMet) => {
    const headers = { ...answer.headers, "starling-durable": durableText(api, [wrote]) };
    return isMet ? { ...answer, headers } : problemAnswer(api, call, notMet(api, awaited, [wrote]), about(headers));
  });
}

/** Keeps the headers about the write, and drops those about a body that isn't sent. */
function about(headers: HeaderMap): HeaderMap {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !name.startsWith("content-")));
}
