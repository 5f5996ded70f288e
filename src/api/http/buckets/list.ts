import { shardsOfBucket } from "../../../cluster/placement/shard-map.ts";
import { compareText } from "../../../core/kernel/bytes.ts";
import { dropOf } from "../../../core/metadata/drops.ts";
import { EVERYWHERE_NAME, homeOf } from "../../../core/metadata/homes.ts";
import { bucketName } from "../../../core/metadata/schemas.ts";
import { mustBeReadable } from "../../../db/consistency/readiness.ts";
import type { View } from "../../../db/values/json.ts";
import { check } from "../../../db/values/validate.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { stateOf } from "../handler/control.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../request/request.ts";
import { settingsView } from "./settings.ts";

/** The records of each bucket that the caller may read. */
export interface Counted {
  readonly records: ReadonlyMap<string, number>;
  /** By name: shards of which no holder has answered. */
  readonly missing: ReadonlyMap<string, unknown>;
  /** Homes that this node may not serve. */
  readonly leftOut: readonly string[];
}

/** `GET /v1/buckets`: the buckets that were created by agreement, and those that have records.
 *  @param count by default, counts the data that every node holds */
export async function listBuckets(
  api: Api,
  call: HttpRequest,
  count: () => Promise<Counted> = () => countHere(api),
): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["bucket", "bytes"]);
  const only = query.has("bucket") ? check(bucketName, query.get("bucket"), "bad-bucket") : null;
  const mayCount = flagOf(query, "bytes");
  const { records, missing, leftOut } = await (only !== null && !homeOf(stateOf(api), only) ? countHere(api) : count());
  const state = stateOf(api);
  const names = [
    ...new Set([...records.keys(), ...state.buckets.keys(), ...(state.drops ?? []).map((one) => one.bucket)]),
  ]
    .filter((bucket) => (only === null || bucket === only) && call.caller.may("read", bucket))
    .sort(compareText);
  const quotaOf = (bucket: string): number | null => state.buckets.get(bucket)?.quotaBytes ?? null;
  const measured = names.filter((bucket) => mayCount || quotaOf(bucket) !== null);
  const bytes = await api.placement?.buckets.quotas.bytesOf(state, measured, mayCount);
  const homeNameOf = (bucket: string): string => homeOf(state, bucket)?.home ?? EVERYWHERE_NAME;
  const isCounted = (bucket: string): boolean =>
    !leftOut.includes(homeNameOf(bucket)) &&
    !(missing.size > 0 && shardsOfBucket(state, bucket).some(({ name }) => missing.has(name)));
  const isAbsent = (bucket: string): boolean =>
    names.length === 0 &&
    call.caller.may("read", bucket) &&
    isCounted(bucket) &&
    !state.bucketKeys.has(bucket) &&
    !state.pins.has(bucket);
  const viewOf = (bucket: string): View => {
    const agreed = state.buckets.get(bucket);
    return {
      ...settingsView(bucket, agreed?.version ?? 0, agreed),
      home: homeNameOf(bucket),
      state: dropOf(state, bucket) ? "dropping" : state.moves.has(bucket) ? "moving" : "open",
      records: isCounted(bucket) ? (records.get(bucket) ?? 0) : null,
      bytes: bytes?.get(bucket) ?? null,
      quotaBytes: quotaOf(bucket),
    };
  };
  return jsonResponse(api, call, {
    buckets: names.map(viewOf),
    absent: only !== null && isAbsent(only) ? true : undefined,
    missing: missing.size > 0 ? [...missing.keys()].sort() : undefined,
    leftOut: leftOut.length > 0 ? leftOut : undefined,
  });
}

async function countHere(api: Api): Promise<Counted> {
  await mustBeReadable(api);
  const found = (await api.replica.buckets()).filter(({ bucket }) => !bucket.startsWith("$"));
  return { records: new Map(found.map(({ bucket, rows }) => [bucket, rows])), missing: new Map(), leftOut: [] };
}
