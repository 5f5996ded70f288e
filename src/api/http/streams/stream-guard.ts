import { areSame } from "../../../core/kernel/key-ranges.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import type { RecheckResult } from "../../../security/auth/access.ts";
import { grantsText, type Principal } from "../../../security/auth/principal.ts";
import { charsOf, type StreamReservation } from "../../../security/auth/stream-budget.ts";
import type { HttpRequest } from "../../listener/request.ts";
import type { Api } from "../handler/api.ts";
import type { Right, Route } from "../handler/route.ts";
import { renewAfterRead } from "../handler/set-reads.ts";
import { bucketOf, demand } from "../security/rights.ts";

const STREAMS = /^(?:text\/event-stream|application\/x-ndjson)/;
const NDJSON = "application/x-ndjson";
/** Lines of these paths that just ended would pass for a whole answer. So they break off with an error. */
const WHOLE = ["/v1/export", "/v1/query"];

/** Ends a streamed answer when its reader loses the right to read it, or when its rules cover other keys than before. Each piece is
 *  checked just before it leaves. Throws 503 if the node has no room for its reader's rules. */
export async function whileAllowed(
  api: Api,
  call: HttpRequest,
  { route, right }: { readonly route: Route; readonly right: Exclude<Right, "open"> },
  answer: Response | Promise<Response>,
): Promise<Response> {
  let before = call.caller;
  const response = await answer;
  const reader = readerOf(response);
  if (!reader) return renewAfterRead(api, call) ? unlessRefused(response, () => demand(call, route, right)) : response;
  const { access } = api;
  const tokenChars = charsOf(api.credentials.shownBy(call));
  try {
    access.room.mustFit(before, tokenChars);
  } catch (error) {
    await reader.cancel();
    throw error;
  }
  let isCut = false;
  const cut = (): void => {
    isCut = true;
    void reader.cancel().catch(() => {}); // the stream had ended by itself
  };
  /** Null before the first piece is read, and after the end. */
  let seat: StreamReservation | null = null;
  const look = (): RecheckResult => {
    if (isCut || !seat) return { compared: 0, hasEnded: false };
    const last = before;
    const goesOn = isAllowed(api, call, route, right) && readsSameKeys(last, call, route);
    before = call.caller;
    if (!goesOn || (before !== last && !seat.change(before))) cut();
    return { compared: isCut || before !== last ? last.ruleCount : 0, hasEnded: isCut };
  };
  const begin = (): (() => void) => {
    seat = access.room.take(before, tokenChars);
    const stop = access.watch(look, () => [before]);
    return () => {
      stop();
      seat?.leave();
      seat = null;
    };
  };
  const isWhole = WHOLE.includes(route.path) && response.headers.get("content-type")?.startsWith(NDJSON);
  const read: Reader["read"] = async () => {
    const piece = await reader.read();
    if (!piece.done)
      await new Promise<void>((resume) =>
        access.inTurn(() => {
          look();
          resume();
        }),
      );
    if (isCut && isWhole) throw new ProblemError("forbidden", "the rights of this answer's reader have changed");
    return isCut ? { done: true, value: undefined } : piece;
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

/** Counts a streamed answer against its reader's limit. Throws 429. */
export async function whileCounted({ meter }: Principal, answer: Response | Promise<Response>): Promise<Response> {
  const response = await answer;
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

/** Null if the answer is not a stream. */
function readerOf({ body, headers }: Response): Reader | null {
  return body && STREAMS.test(headers.get("content-type") ?? "") ? body.getReader() : null;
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
  try {
    if (!api.access.renew(call, api.credentials.shownBy(call))) return false;
    demand(call, route, right);
    return true;
  } catch (error) {
    if (error instanceof ProblemError) return false;
    throw error;
  }
}

function readsSameKeys(first: Principal, call: HttpRequest, route: Route): boolean {
  const now = call.caller;
  if (now === first || (!first.hasKeyRules && !now.hasKeyRules)) return true;
  const bucket = bucketOf(call, route);
  if (bucket === null) return grantsText(first) === grantsText(now);
  return areSame(first.keyRanges("read", bucket), now.keyRanges("read", bucket));
}
