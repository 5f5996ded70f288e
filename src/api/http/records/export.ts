import { utf8 } from "../../../core/kernel/bytes.ts";
import { mustBeReadable } from "../../../db/consistency/readiness.ts";
import { checkBucket } from "../../../db/keys.ts";
import { documentLine } from "../../../db/ranges/document-lines.ts";
import { mustLiveHere } from "../../../db/ranges/shards.ts";
import { expiryOf, recordLine } from "../../../db/values/record-line.ts";
import type { ReadResult } from "../../../replica/api.ts";
import { scanning } from "../../../security/auth/covered-keys.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type Api, baseHeaders, type HeaderMap, noteAct } from "../handler/api.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../request/request.ts";

/** Rows that an export reads at a time. More: fewer reads of the store; fewer: less memory for each export. */
export const PAGE_ROWS = 500;
export const PAGE_BYTES: number = 2 ** 20;

/** `GET /v1/export?bucket`: one line for each record, read from the store page by page, as fast as the client reads. Without a
 *  bucket it exports all buckets. Each page shows its own moment, so records written meanwhile may be missing. */
export async function exportRecords(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["bucket", "prefix"]);
  const named = query.get("bucket");
  const prefix = query.get("prefix") ?? "";
  await mustBeReadable(api);
  api.replica.owners.mustServe(named);
  const buckets = named === undefined ? await allBuckets(api, call) : [checkBucket(named)];
  noteAct(api, call, "export", { buckets: buckets.slice(0, 100), prefix });
  return linesResponse(api, call, pagesOf(api, call, buckets, prefix));
}

/** Asks for each page only when the client has read the one before. */
export function linesResponse(
  api: Api,
  call: HttpRequest,
  pages: AsyncGenerator<Uint8Array, undefined>,
  more: HeaderMap = {},
): Response {
  const body = new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        const { done, value } = await pages.next();
        if (done) controller.close();
        else controller.enqueue(value);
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

async function allBuckets({ replica }: Api, { caller }: HttpRequest): Promise<string[]> {
  const isShown = (bucket: string): boolean =>
    !bucket.startsWith("$") && !replica.owners.destroyed.has(bucket) && caller.mayAnyRecord("read", bucket);
  return (await replica.buckets()).map(({ bucket }) => bucket).filter(isShown);
}

async function* pagesOf(
  api: Api,
  { caller }: HttpRequest,
  buckets: readonly string[],
  prefix: string,
): AsyncGenerator<Uint8Array, undefined> {
  for (const bucket of buckets) {
    const own = scanning(api.replica, caller.keyRanges("read", bucket));
    let after: RowKey | null | undefined;
    while (after !== null) {
      const range = { bucket, prefix, limit: PAGE_ROWS, maxBytes: PAGE_BYTES };
      const { rows, next } = await own.scan(after ? { ...range, after: after.key } : range);
      mustLiveHere(api, bucket);
      let lines = "";
      for (const row of rows) {
        const made = lineOf(api, row);
        const line = made instanceof Promise ? await made : made;
        if (line !== null) lines += `${line}\n`;
        if (lines.length < PAGE_BYTES) continue;
        yield utf8(lines);
        lines = "";
      }
      if (lines !== "") yield utf8(lines);
      after = next;
    }
  }
  return undefined;
}

/** The line of a row, without the line break; null if the row shows nothing. Only a document must be waited for. */
export function lineOf(api: Api, row: RowKey & ReadResult): string | null | Promise<string | null> {
  const facts = api.factsOf(row, row);
  if (!facts) return null;
  const expiry = expiryOf(facts, api.plane.state?.buckets.get(row.bucket)?.ttlMs !== undefined);
  return facts.shown.type === "document" ? documentLine(api, row, facts, expiry) : recordLine(row, facts, expiry);
}
