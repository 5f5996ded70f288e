import {
  EVENTS,
  idsHeaders,
  joinText,
  LINES,
  SHARED_BYTES_MIN,
  type Texts,
  type WatchRequest,
} from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { eventStream } from "../handler/sse.ts";
import { contextOf, prefers } from "../request/context.ts";

const NDJSON = "application/x-ndjson";
const TAKES_GZIP = /(?:^|,)\s*gzip\s*(?:,|$|;\s*q=(?:1|0\.0*[1-9]))/i;

/** `GET /v1/changes?bucket&prefix`: the change feed, as SSE or NDJSON. `Last-Event-ID` counts as `since`. */
export async function watchChanges(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["bucket", "prefix", "since", "device"]);
  const bucket = query.get("bucket");
  if (bucket === undefined) throw new InputError("bad-bucket", "name a bucket: /v1/changes?bucket=NAME");
  const request: WatchRequest = {
    bucket,
    prefix: query.get("prefix") ?? "",
    since: call.headers.get("last-event-id") ?? query.get("since") ?? null,
    device: query.get("device"),
    session: (prefers(call, "session") && call.headers.get("starling-session")) || undefined,
    form: (call.headers.get("accept") ?? "").includes(NDJSON) ? LINES : EVENTS,
  };
  return changesResponse(api, call, request, await api.db.changes.watch(contextOf(call), request));
}

/** Removes the next buffer, or several small ones, which are joined to save writes. A large buffer is never copied. */
function takePiece(text: Uint8Array[]): Uint8Array {
  let bytes = 0;
  const end = text.findIndex(({ length }) => {
    bytes += length;
    return bytes >= SHARED_BYTES_MIN;
  });
  return joinText(text.splice(0, end < 0 ? text.length : Math.max(1, end)));
}

function changesResponse(api: Api, call: HttpRequest, request: WatchRequest, texts: Texts): Response {
  const { form, device } = request;
  const isDevice = device !== undefined;
  // A device's initial sync is large, and often uses a slow connection.
  const mayCompress = form === LINES && isDevice && TAKES_GZIP.test(call.headers.get("accept-encoding") ?? "");
  const gzip = mayCompress ? api.env.packing?.gzip() : undefined;
  // Nobody reads the body of a HEAD response, so nothing else would end the feed.
  if (call.method === "HEAD") texts.end();
  let unsent: Uint8Array[] = [];
  const body = new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        while (unsent.length === 0) {
          const text = await texts.next().catch((error: unknown) => {
            texts.end();
            throw error;
          });
          if (text === null && gzip) controller.enqueue(gzip.end());
          if (text === null) return controller.close();
          unsent = text;
        }
        const piece = takePiece(unsent);
        controller.enqueue(gzip ? gzip.add(piece) : piece);
      },
      cancel: () => texts.end(),
    },
    { highWaterMark: 0 },
  );
  if (form === EVENTS) return eventStream(api, call, body);
  const headers = { ...baseHeaders(api, call), "content-type": NDJSON, "cache-control": "no-store" };
  // Lets a device refuse a larger value at once, while the user can still see the error.
  const limit = isDevice && { "starling-value-bytes-max": String(api.config.limits.valueBytes) };
  // Lets a device detect later that its own clock has been changed.
  const clock = isDevice && { "starling-clock": String(Math.floor(api.env.clock.wallMs())) };
  // Marks belong to the caller's name. Under another name a device has no marks, and must not resend a batch.
  const caller = isDevice && { "starling-caller": encodeURIComponent(call.caller.name) };
  return new Response(body, {
    headers: {
      ...headers,
      ...limit,
      ...clock,
      ...caller,
      ...(isDevice && idsHeaders(api, call.caller, request)),
      "x-accel-buffering": "no",
      ...(gzip && { "content-encoding": "gzip" }),
    },
  });
}
