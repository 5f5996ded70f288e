import { fromUtf8 } from "../../../core/kernel/bytes.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { type AnyResponse, bufferResponse, callWith, type RoutedRequest } from "./tunnel.ts";

// A device knows which nodes it has asked, but not to which replicas a node has passed its batch. One replica may refuse what another has
// taken: this very batch may have sold the last box there.

/** How long a replica waits for the others before its refusal stands. More: in a cut, each refusal takes longer. */
const CATCH_UP_MS = 1_000;

/** Passes on a batch with a mark. If an item is refused, a replica that has caught up with all others judges the batch again. If some are
 *  away, the refusal gets the member `holdersAway`.
 *  @param send must not try a second replica after a broken link: the device has to hear that its batch may have counted */
export async function forwardDeviceBatch(
  asked: RoutedRequest,
  send: (asked: RoutedRequest) => Promise<AnyResponse>,
): Promise<AnyResponse> {
  const first = await send(asked);
  // A 503 or a 504 says nothing about an item, and the device asks again anyway.
  if (first.status < 400 || first.status === 503 || first.status === 504) return first;
  const refusal = await bufferResponse(first);
  const problem = problemIn(refusal);
  if (!("item" in problem)) return refusal;
  const query = new URLSearchParams(asked.call.search);
  query.set("r", "all");
  if (!query.has("timeoutMs")) query.set("timeoutMs", String(CATCH_UP_MS));
  const second = await bufferResponse(await send({ ...asked, call: callWith(asked.call, { search: String(query) }) }));
  if (second.status !== 504 || problemIn(second).type !== "level-not-met") return second;
  return { ...refusal, body: JSON.stringify({ ...problem, holdersAway: true }) };
}

function problemIn({ body }: BufferedResponse): Readonly<Record<string, unknown>> {
  return JSON.parse(body instanceof Uint8Array ? fromUtf8(body) : String(body)) as Record<string, unknown>;
}
