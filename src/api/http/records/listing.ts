import { JSON_TYPE, toJson } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, type Query } from "../../listener/request.ts";
import { type Api, addLate, baseHeaders, type HeaderMap, sendSession } from "../handler/api.ts";
import { BOUND_PARAMETERS, contextOf } from "../request/context.ts";
import type { Target } from "../request/target.ts";

/** `GET /v1/kv`: lists the buckets with their record counts. */
export async function listBuckets(api: Api, call: HttpRequest, query: Query): Promise<BufferedResponse> {
  checkParameters(query, []);
  const { records, missing, leftOut } = await api.db.ranges.countRecords(contextOf(call));
  const body = toJson({
    buckets: [...records].map(([bucket, count]) => ({ bucket, records: count })),
    missing: missing.size > 0 ? [...missing.keys()].sort() : undefined,
    leftOut: leftOut.length > 0 ? leftOut : undefined,
  });
  return { status: 200, headers: { ...baseHeaders(api, call), "content-type": JSON_TYPE }, body };
}

/** The parameters that a listing has, and the read of a key doesn't. */
const LISTING_ONLY = ["prefix", "delimiter", "reverse", "after", "limit", "cursor", "values", "partial"];
export const LIST_PARAMETERS: readonly string[] = [...LISTING_ONLY, "r", "timeoutMs", ...BOUND_PARAMETERS];

/** Refuses a trailing slash without listing parameters: it usually means that a program put an empty name into the path. A listing
 *  would make the record seem to exist, and would expose the other keys. */
export function mustMeanListing({ path }: HttpRequest, { bucket, query }: Target): void {
  if (!path.endsWith("/") || LISTING_ONLY.some((name) => query.has(name))) return;
  if (bucket === null)
    throw new InputError("bad-bucket", "the bucket's name is empty: to list the buckets, leave out the last slash");
  throw new InputError(
    "bad-key",
    `the key is empty: to list the keys, leave out the last slash, as in /v1/kv/${bucket}`,
  );
}

/** `GET /v1/kv/{bucket}`: keys in the order of their UTF-8 bytes, or in reverse. */
export async function listKeys(api: Api, call: HttpRequest, bucket: string, query: Query): Promise<BufferedResponse> {
  checkParameters(query, LIST_PARAMETERS);
  const request = {
    bucket,
    prefix: query.get("prefix") ?? "",
    delimiter: query.get("delimiter") ?? "",
    limit: integerOf(query, "limit", { min: 1, max: 1_000, otherwise: 100 }),
    withValues: flagOf(query, "values"),
    isPartial: flagOf(query, "partial"),
    isReverse: flagOf(query, "reverse"),
    after: query.get("after"),
    cursor: query.get("cursor"),
  };
  const page = await api.db.ranges.scan(contextOf(call, query), request);
  const headers: HeaderMap = {
    ...baseHeaders(api, call),
    "content-type": JSON_TYPE,
    "starling-staleness": page.staleness,
  };
  // A response that depends on one client's session must not be cached for other clients.
  if (page.dependsOnSession) headers["cache-control"] = "no-store";
  sendSession(headers, page.session);
  addLate(headers, page.late);
  const body = toJson({
    bucket,
    prefix: request.prefix,
    folders: page.folders,
    items: page.items,
    complete: page.cursor === null,
    cursor: page.cursor ?? undefined,
    missing: request.isPartial ? page.missing : undefined,
  });
  return { status: 200, headers, body };
}
