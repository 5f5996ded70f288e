import { areSame } from "../../../kernel/key-ranges.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { RecheckResult } from "../../../security/auth/access.ts";
import { grantsText, type Principal } from "../../../security/auth/principal.ts";
import {
  charsOf,
  mustFitCaller,
  reserveForCaller,
  STREAM_BYTES,
  type StreamReservation,
} from "../../../security/auth/stream-budget.ts";
import type { HttpRequest } from "../../listener/request.ts";
import type { Api } from "../handler/api.ts";
import type { Right, Route } from "../handler/route.ts";
import { renewAfterRead } from "../handler/set-reads.ts";
import { bucketOf, demand } from "../security/rights.ts";

const STREAMS = /^(?:text\/event-stream|application\/x-ndjson)/;
const NDJSON = "application/x-ndjson";
/** On these paths, a stream of lines that simply ended would look like a complete response. So it is aborted with an error. */
const MUST_COMPLETE = ["/v1/export", "/v1/query"];

/** Ends a streamed response when the caller loses the right to read it, or when the caller's rules cover other keys than before. Each
 *  piece is checked just before it is sent. Throws 503 if the node has no capacity left for the caller's rules. */
export async function whileAllowed(
  api: Api,
  call: HttpRequest,
  { route, right }: { readonly route: Route; readonly right: Exclude<Right, "open"> },
  pending: Response | Promise<Response>,
): Promise<Response> {
  let principal = call.caller;
  const response = await pending;
  const reader = readerOf(response);
  if (!reader) return renewAfterRead(api, call) ? unlessRefused(response, () => demand(call, route, right)) : response;
  const { access, streamMemory } = api;
  const tokenChars = charsOf(api.credentials.shownBy(call));
  try {
    mustFitCaller(streamMemory, principal, tokenChars, STREAM_BYTES);
  } catch (error) {
    await reader.cancel();
    throw error;
  }
  let isAborted = false;
  const abort = (): void => {
    isAborted = true;
    void reader.cancel().catch(() => {}); // the stream had ended by itself
  };
  /** Null before the first piece is read, and after the end. */
  let reservation: StreamReservation | null = null;
  const recheck = (): RecheckResult => {
    if (isAborted || !reservation) return { compared: 0, hasEnded: false };
    const previous = principal;
    const mayContinue = isAllowed(api, call, route, right) && readsSameKeys(previous, call, route);
    principal = call.caller;
    if (!mayContinue || (principal !== previous && !reservation.change(principal))) abort();
    return { compared: isAborted || principal !== previous ? previous.ruleCount : 0, hasEnded: isAborted };
  };
  const begin = (): (() => void) => {
    reservation = reserveForCaller(streamMemory, principal, tokenChars);
    const stop = access.watch(recheck, () => [principal]);
    return () => {
      stop();
      reservation?.leave();
      reservation = null;
    };
  };
  const mustComplete = MUST_COMPLETE.includes(route.path) && response.headers.get("content-type")?.startsWith(NDJSON);
  const read: Reader["read"] = async () => {
    const piece = await reader.read();
    if (!piece.done)
      await new Promise<void>((resume) =>
        access.inTurn(() => {
          recheck();
          resume();
        }),
      );
    if (isAborted && mustComplete)
      throw new ProblemError("forbidden", "your rights changed while this response was being sent");
    return isAborted ? { done: true, value: undefined } : piece;
  };
  return whileRead(response, { read, cancel: (reason) => reader.cancel(reason) }, begin);
}

async function unlessRefused(response: Response, check: () => void): Promise<Response> {
  try {
    check();
    return response;
  } catch (error) {
    await response.body?.cancel();
    throw error;
  }
}

/** Counts a streamed response against the caller's stream limit. Throws 429. */
export async function whileCounted({ meter }: Principal, pending: Response | Promise<Response>): Promise<Response> {
  const response = await pending;
  const reader = meter && readerOf(response);
  if (!reader) return response;
  try {
    meter.mayOpen();
  } catch (error) {
    await reader.cancel();
    throw error;
  }
  // Other streams may have begun since the check above: then this one ends with an error.
  return whileRead(response, reader, () => meter.open());
}

type Reader = Pick<ReadableStreamDefaultReader<Uint8Array>, "read" | "cancel">;

/** Null if the response is not a stream. */
export function readerOf(response: Response): Reader | null {
  // The real Env builds the stream of a buffered body only if it is asked for.
  return STREAMS.test(response.headers.get("content-type") ?? "") ? (response.body?.getReader() ?? null) : null;
}

/** @param begin is called when the first piece is read, because a HEAD request, or a client that left at once, reads none and
 *  never ends the stream. Returns the function to call at the end */
function whileRead(response: Response, reader: Reader, begin: () => () => void): Response {
  let end: (() => void) | null = null;
  const body = new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        try {
          end ??= begin();
        } catch (error) {
          await reader.cancel();
          throw error;
        }
        const { done, value } = await reader.read().catch((error: unknown) => {
          end?.();
          throw error;
        });
        if (!done) return controller.enqueue(value);
        end();
        controller.close();
      },
      cancel(reason) {
        end?.();
        return reader.cancel(reason);
      },
    },
    { highWaterMark: 0 },
  );
  return new Response(body, response);
}

function isAllowed(api: Api, call: HttpRequest, route: Route, right: Exclude<Right, "open">): boolean {
  if (!api.access.requiresToken && !call.caller.isPerson) return true;
  try {
    if (!api.access.renew(call, api.credentials.shownBy(call))) return false;
    demand(call, route, right);
    return true;
  } catch (error) {
    if (error instanceof ProblemError) return false;
    throw error;
  }
}

function readsSameKeys(previous: Principal, call: HttpRequest, route: Route): boolean {
  const current = call.caller;
  if (current === previous || (!previous.hasKeyRules && !current.hasKeyRules)) return true;
  const bucket = bucketOf(call, route);
  if (bucket === null) return grantsText(previous) === grantsText(current);
  return areSame(previous.keyRanges("read", bucket), current.keyRanges("read", bucket));
}
