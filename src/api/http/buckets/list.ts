import { bucketName } from "../../../core/metadata/schemas.ts";
import { check } from "../../../db/values/validate.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { contextOf } from "../request/context.ts";
import { settingsView } from "./settings.ts";

/** `GET /v1/buckets`: the buckets that were created by agreement, and those that have records. */
export async function listBuckets(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["bucket", "bytes"]);
  const only = query.has("bucket") ? check(bucketName, query.get("bucket"), "bad-bucket") : null;
  const request = { only, withBytes: flagOf(query, "bytes") };
  const { buckets, isAbsent, missing, leftOut } = await api.db.ranges.listBuckets(contextOf(call), request);
  return jsonResponse(api, call, {
    buckets: buckets.map(({ bucket, settings, ...figures }) => ({
      ...settingsView(bucket, settings?.version ?? 0, settings),
      ...figures,
    })),
    absent: isAbsent ? true : undefined,
    missing: missing.length > 0 ? missing : undefined,
    leftOut: leftOut.length > 0 ? leftOut : undefined,
  });
}
