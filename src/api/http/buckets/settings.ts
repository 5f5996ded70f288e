import type { z } from "@hono/zod-openapi";
import { GATEWAY_BUCKETS } from "../../../core/metadata/gateway-buckets.ts";
import { type Bucket, bucketName, bucketSettingsSchema } from "../../../core/metadata/schemas.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { check, parseTtlMs, TTL_MS_MAX, type View } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { compareText } from "../../../kernel/bytes.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { formatDuration, formatSize, parseDurationMs, parseSizeBytes } from "../../../runtime/config/units.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse } from "../handler/api.ts";
import {
  checkWrite,
  commitChange,
  readSmallJson,
  redirectToLeader,
  stateOf,
  timeoutOf,
  versionTag,
} from "../handler/control.ts";
import { settingsRequest } from "./schemas.ts";

// The handlers that read and change a bucket's settings: TTL, type, quota, history and unique keys.

export const BUCKET_TTL_MS_MIN = 1_000;
/** The most attempts to propose a change while concurrent changes of the same bucket win. */
const ATTEMPTS_MAX = 4;

type Settings = Omit<Bucket, "bucket" | "version">;
const NONE: Settings = { type: null, requiresContext: false, quotaBytes: null, historyMs: null };

export function settingsView(bucket: string, version: number, settings: Settings = NONE): Record<string, View> {
  const { ttlMs, type, quotaBytes, historyMs, unique = null } = settings;
  return {
    bucket,
    version,
    ttl: ttlMs === undefined ? null : formatDuration(ttlMs),
    type,
    quota: quotaBytes === null ? null : formatSize(quotaBytes),
    history: historyMs === null ? null : formatDuration(historyMs),
    unique,
  };
}

/** `GET /v1/buckets/{bucket}`: the version is 0 if the bucket was not created explicitly. */
export function getBucketSettings(api: Api, call: HttpRequest, name: string): Response {
  checkParameters(parseQuery(call.search), []);
  const bucket = check(bucketName, name, "bad-bucket");
  const committed = stateOf(api).buckets.get(bucket);
  const version = committed?.version ?? 0;
  return jsonResponse(api, call, settingsView(bucket, version, committed), { headers: { etag: versionTag(version) } });
}

/** Creates a bucket, or changes the settings that the body names. Records that exist stay as they are. */
export async function putBucketSettings(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const bucket = check(bucketName, name, "bad-bucket");
  const change = changeOf(check(settingsRequest, await readSmallJson(call), "bad-settings"));
  const [version, settings] = await commitSettings(api, call, bucket, change);
  return jsonResponse(api, call, settingsView(bucket, version, settings), { headers: { etag: versionTag(version) } });
}

export async function deleteBucketSettings(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const [version] = await commitSettings(api, call, check(bucketName, name, "bad-bucket"), () => null);
  return new Response(null, { status: 204, headers: { ...baseHeaders(api, call), etag: versionTag(version) } });
}

function changeOf({ ttl, type, quota, history, unique }: z.infer<typeof settingsRequest>): (old: Settings) => Settings {
  const ttlMs = typeof ttl === "string" ? parseTtlMs(ttl) : ttl;
  if (ttlMs && ttlMs < BUCKET_TTL_MS_MIN)
    throw new InputError("bad-ttl", "a bucket's ttl must be between 1s and 3650d");
  const named = {
    ...(type !== undefined && { type }),
    ...(quota !== undefined && { quotaBytes: quota === null ? null : parseSizeBytes(quota) }),
    ...(history !== undefined && { historyMs: history === null ? null : parseHistoryMs(history) }),
  };
  const prefixes = unique?.length
    ? check(bucketSettingsSchema.shape.unique, [...new Set(unique)].sort(compareText), "bad-settings")
    : null;
  return ({ ttlMs: oldTtlMs, unique: oldUnique, ...old }) => {
    const next = ttlMs === undefined ? oldTtlMs : ttlMs;
    const nextUnique = unique === undefined ? oldUnique : prefixes;
    return {
      ...old,
      ...named,
      ...(typeof next === "number" && { ttlMs: next }),
      ...(nextUnique && { unique: nextUnique }),
    };
  };
}

function parseHistoryMs(text: string): number {
  const historyMs = parseDurationMs(text);
  if (historyMs < 1_000 || historyMs > TTL_MS_MAX)
    throw new InputError("bad-duration", "history must be between 1s and 3650d");
  return historyMs;
}

/** The command replaces all settings, so it applies only at the version from which they were derived. Otherwise a node with a stale state
 *  would undo a change that it has not received yet. */
async function commitSettings<Next extends Settings | null>(
  api: Api,
  call: HttpRequest,
  bucket: string,
  change: (old: Settings) => Next,
): Promise<[version: number, settings: Next]> {
  const isConditional = call.headers.has("if-match");
  let state: ControlState = stateOf(api);
  // The client may have read its version at a node that was ahead of this one.
  if (isConditional && call.headers.get("if-match") !== versionTag(state.buckets.get(bucket)?.version ?? 0))
    state = await api.plane.read(timeoutOf(call));
  for (let attempt = 1; ; attempt++) {
    const { bucket: _, version, ...old } = state.buckets.get(bucket) ?? { bucket, version: 0, ...NONE };
    const settings = change(old);
    const { quotaBytes, historyMs } = settings ?? NONE;
    // Both use disk space on the nodes, so changing them needs the `admin` right, not only `policy`.
    if (quotaBytes !== old.quotaBytes || historyMs !== old.historyMs) call.caller.must("admin", bucket);
    if (settings?.unique?.some((prefix) => !old.unique?.includes(prefix))) await mustAllowUnique(api, state, bucket);
    try {
      return [await commitChange(api, call, { kind: "set-bucket", bucket, settings }, version), settings];
    } catch (error) {
      const isStale = error instanceof ProblemError && error.slug === "version-mismatch";
      if (!isStale || isConditional || attempt === ATTEMPTS_MAX) throw error;
      state = await api.plane.read(timeoutOf(call));
    }
  }
}

/** A member that doesn't know of a unique prefix would create its keys without a majority. */
async function mustAllowUnique(api: Api, state: ControlState, bucket: string): Promise<void> {
  const gateway = GATEWAY_BUCKETS.get(bucket);
  if (gateway)
    throw new InputError(
      "gateway-bucket",
      `bucket ${bucket} is reserved for ${gateway.name}, and can't have unique keys`,
    );
  await api.db.drops.mustReachAll(state, bucket, "a new unique prefix needs every member, since each must enforce it");
}
