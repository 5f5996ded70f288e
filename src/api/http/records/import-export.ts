import { type Context, checkBucket, joinText } from "../../../db/api.ts";
import { checkType } from "../../listener/body.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, type HeaderMap, jsonResponse } from "../handler/api.ts";
import { contextOf, writeContextOf } from "../request/context.ts";
import { linesOf } from "../request/lines.ts";
import { refuseClaim, refuseConditions } from "./writes.ts";

export const NDJSON_TYPES = ["application/x-ndjson", "application/ndjson", "application/jsonl"];

/** `POST /v1/import`: takes one record per line. If a file is sent in parts, `firstLine` is the number of this part's first line. */
export async function importRecords(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["firstLine", "dryRun"]);
  const firstLine = integerOf(query, "firstLine", { min: 1, max: 2 ** 32, otherwise: 1 });
  const isDryRun = flagOf(query, "dryRun");
  checkType(call, NDJSON_TYPES);
  refuseClaim(call);
  refuseConditions(call, "the items of a batch can have conditions");
  const context = writeContextOf(call);
  // A follower forwards a short body buffered, not as a stream.
  const body = call.source ? call.source.body : call.body && ReadableStream.from([call.body]);
  const lines = body ? linesOf(body, api.config.limits.lineBytes) : [];
  const summary = await api.db.ranges.import(context, { lines, linesBefore: firstLine - 1, isDryRun });
  return jsonResponse(api, call, { ...summary, ...(isDryRun && { dryRun: true }) });
}

/** `GET /v1/export?bucket`: one line for each record. Without a bucket it exports all buckets. */
export async function exportRecords(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["bucket", "prefix", "partial"]);
  const bucketParameter = query.get("bucket");
  const request = {
    bucket: bucketParameter === undefined ? undefined : checkBucket(bucketParameter),
    prefix: query.get("prefix") ?? "",
    isPartial: flagOf(query, "partial"),
  };
  const context: Context = {
    ...contextOf(call),
    // The caller is refreshed while the stream lasts, so each page is read with the current rights.
    get caller() {
      return call.caller;
    },
  };
  const { pages, leftOut } = await api.db.ranges.export(context, request);
  return linesResponse(api, call, pages, leftOut.length > 0 ? { "starling-left-out": leftOut.join(", ") } : {});
}

/** Streams pages to the client. Fetches a page only when the client has read the previous one. */
export function linesResponse(
  api: Api,
  call: HttpRequest,
  pages: AsyncGenerator<Uint8Array | readonly Uint8Array[], undefined>,
  more: HeaderMap = {},
): Response {
  const body = new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        const { done, value } = await pages.next();
        if (done) controller.close();
        else controller.enqueue(value instanceof Uint8Array ? value : joinText(value));
      },
      async cancel() {
        await pages.return(undefined);
      },
    },
    { highWaterMark: 0 },
  );
  const headers = { ...baseHeaders(api, call), "content-type": "application/x-ndjson", ...more };
  return new Response(body, { headers });
}
