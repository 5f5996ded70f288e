import type { Api } from "../handler/api.ts";
import { change, get, REFUSED, type Route } from "../handler/route.ts";
import { cancelDrop, getDrop, startDrop } from "./drop.ts";
import { listBuckets } from "./list.ts";
import { settingsRequest } from "./schemas.ts";
import { deleteBucketSettings, getBucketSettings, putBucketSettings } from "./settings.ts";

const PATH = "/v1/buckets/{bucket}";

/** The routes that create, list, change and drop buckets. */
export function bucketRoutes(api: Api): Route[] {
  const list = "Lists the buckets that were created or have records, with their settings, homes, records and bytes";
  const put = 'Creates a bucket, or changes its type, quota, history or ttl. With `If-Match: "0"` it only creates';
  return [
    { ...get("/v1/buckets", list, (call) => listBuckets(api, call)), query: ["bucket", "bytes"] },
    {
      ...get(PATH, "Returns the settings of a bucket", (call, bucket) => getBucketSettings(api, call, bucket)),
      headers: ["If-None-Match"],
    },
    {
      ...change("put", PATH, put, (call, bucket) => putBucketSettings(api, call, bucket)),
      body: { "application/json": settingsRequest },
    },
    {
      ...change("delete", PATH, "Removes the settings of a bucket. Its records stay", (call, bucket) =>
        deleteBucketSettings(api, call, bucket),
      ),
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
      query: ["timeoutMs", "dryRun"],
      answers: {
        ...start.answers,
        200: "?dryRun: how many records would go, and which members are away",
        202: "the drop has begun: see Location",
        404: "`no-such-bucket`",
        409: "`members-away`, `bucket-moves`, `level-not-final`",
      },
    },
    get(path, "Shows how far the drop of a bucket is, or how it ended", (call, bucket) => getDrop(api, call, bucket)),
    change("delete", path, "Cancels the drop of a bucket. Records that are deleted stay deleted", (call, bucket) =>
      cancelDrop(api, call, bucket),
    ),
  ];
}
