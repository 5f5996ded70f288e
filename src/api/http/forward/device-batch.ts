import { fromUtf8 } from "../../../kernel/bytes.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { type AnyResponse, bufferResponse, callWith, type RoutedRequest } from "./tunnel.ts";

// Forwards a batch from an offline device. The device knows which nodes it has called, but not to which replicas they forwarded its batch.
// One replica may refuse a batch that another has already accepted: this same batch may have sold the last item in stock there.

/** How long a replica waits for the other replicas before its refusal is final. More would slow each refusal in a network partition. */
const CATCH_UP_MS = 1_000;

/** Forwards a batch that has `edits`. If an item is refused, a replica that has caught up with all others validates the batch again. If some
 *  replicas are unreachable, the refusal gets the field `holdersAway`.
 *  @param send must not try a second replica after a broken link: the device has to learn that its batch may have been applied */
export async function forwardDeviceBatch(
  request: RoutedRequest,
  send: (request: RoutedRequest) => Promise<AnyResponse>,
): Promise<AnyResponse> {
  const first = await send(request);
  // A 503 or a 504 says nothing about an item, and the device retries anyway.
  if (first.status < 400 || first.status === 503 || first.status === 504) return first;
  const refusal = await bufferResponse(first);
  const problem = problemIn(refusal);
  if (!("item" in problem)) return refusal;
  const query = new URLSearchParams(request.call.search);
  query.set("r", "all");
  if (!query.has("timeoutMs")) query.set("timeoutMs", String(CATCH_UP_MS));
  const second = await bufferResponse(
    await send({ ...request, call: callWith(request.call, { search: String(query) }) }),
  );
  if (second.status !== 504 || problemIn(second).type !== "level-not-met") return second;
  return { ...refusal, body: JSON.stringify({ ...problem, holdersAway: true }) };
}

function problemIn({ body }: BufferedResponse): Readonly<Record<string, unknown>> {
  return JSON.parse(body instanceof Uint8Array ? fromUtf8(body) : String(body)) as Record<string, unknown>;
}
