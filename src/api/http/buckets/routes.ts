import { bucketName } from "../../../core/metadata/schemas.ts";
import { check } from "../../../db/api.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { change, get, REFUSED, type Route } from "../handler/route.ts";
import { contextOf } from "../request/context.ts";
import { cancelDrop, getDrop, startDrop } from "./drop.ts";
import { settingsRequest } from "./schemas.ts";
import { deleteBucketSettings, getBucketSettings, putBucketSettings, settingsView } from "./settings.ts";

const PATH = "/v1/buckets/{bucket}";

/** The routes that create, list, change and drop buckets. */
export function bucketRoutes(api: Api): Route[] {
  const list = "Lists the buckets that were created or have records, with their settings, homes, records and bytes";
  const put =
    'Creates a bucket, or changes its type, quota, history, ttl or unique prefixes. With `If-Match: "0"` it only creates';
  return [
    {
      ...get("/v1/buckets", list, (call) => listBuckets(api, call)),
      id: "listBucketsWithSettings",
      right: "read some",
      response: "buckets.list",
      query: ["bucket", "bytes"],
    },
    {
      ...get(PATH, "Returns the settings of a bucket", (call, bucket) => getBucketSettings(api, call, bucket)),
      id: "getBucketSettings",
      right: "read",
      response: "buckets.bucket",
      responseHeaders: ["ETag"],
      headers: ["If-None-Match"],
    },
    {
      ...change("put", PATH, put, (call, bucket) => putBucketSettings(api, call, bucket)),
      id: "putBucketSettings",
      // A change of the quota or of the history also needs `admin`.
      right: "policy",
      response: "buckets.bucket",
      responseHeaders: ["ETag"],
      body: { "application/json": settingsRequest },
    },
    {
      ...change("delete", PATH, "Removes the settings of a bucket. Its records stay", (call, bucket) =>
        deleteBucketSettings(api, call, bucket),
      ),
      id: "deleteBucketSettings",
      right: "policy",
      responseHeaders: ["ETag"],
      answers: { 204: "nothing is set", 404: "`no-such-bucket`", 412: "`version-mismatch`", ...REFUSED },
    },
    ...dropRoutes(api),
  ];
}

function dropRoutes(api: Api): Route[] {
  const path = `${PATH}/drop`;
  const summary = "Drops a bucket: all nodes refuse new values, then its records are deleted, then its settings";
  const start = change("post", path, summary, (call, bucket) => startDrop(api, call, bucket));
  return [
    {
      ...start,
      id: "dropBucket",
      right: "admin",
      response: { 200: "buckets.dropTrial", 202: "buckets.drop" },
      query: ["timeoutMs", "dryRun"],
      answers: {
        ...start.answers,
        200: "?dryRun: how many records would be deleted, and which members are unreachable",
        202: "the drop has begun: see Location",
        404: "`no-such-bucket`",
        409: "`members-away`, `bucket-moves`, `key-not-destroyed`",
      },
    },
    {
      ...get(path, "Returns the progress or the outcome of the drop of a bucket", (call, bucket) =>
        getDrop(api, call, bucket),
      ),
      id: "getDrop",
      right: "read",
      response: "buckets.drop",
    },
    {
      ...change("delete", path, "Cancels the drop of a bucket. Records that are deleted stay deleted", (call, bucket) =>
        cancelDrop(api, call, bucket),
      ),
      id: "cancelDrop",
      right: "admin",
      response: "buckets.drop",
    },
  ];
}

/** `GET /v1/buckets`: the buckets that were created explicitly, and those that have records. */
async function listBuckets(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["bucket", "bytes"]);
  const only = query.has("bucket") ? check(bucketName, query.get("bucket"), "bad-bucket") : null;
  const request = { only, withBytes: flagOf(query, "bytes") };
  const { buckets, isAbsent, missing, leftOut } = await api.db.ranges.listBuckets(contextOf(call), request);
  return jsonResponse(api, call, {
    buckets: buckets.map(({ bucket, settings, ...stats }) => ({
      ...settingsView(bucket, settings?.version ?? 0, settings),
      ...stats,
    })),
    absent: isAbsent ? true : undefined,
    missing: missing.length > 0 ? missing : undefined,
    leftOut: leftOut.length > 0 ? leftOut : undefined,
  });
}
