import { checkKey, isReadable, partitionOfKey } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { Principal, Verb } from "../../../security/auth/principal.ts";
import type { HttpRequest } from "../../listener/request.ts";
import type { Api } from "../handler/api.ts";
import { forwardRead } from "../handler/read-forwarding.ts";
import { keyOf, type Target, targetOf } from "../request/target.ts";
import { deleteKeys } from "./deleting.ts";
import { getKey } from "./kv-read.ts";
import { deleteKey, patchKey, postOps, putKey } from "./kv-write.ts";
import { listBuckets, listKeys, mustMeanListing } from "./listing.ts";

export const KV = "/v1/kv";
export const OPS = "/v1/ops";

/** Handles everything under `/v1/kv`. The key is cut from the raw path, because keys may contain characters that routers decode
 *  or split. */
export function kv(api: Api, call: HttpRequest): Promise<BufferedResponse> {
  const target = targetOf(call, KV);
  const isRead = call.method === "GET" || call.method === "HEAD";
  const verb = isRead ? "read" : "write";
  mustReach(call.caller, verb, target);
  if (!isRead) return writeKey(api, call, target);
  if (target.key === null) mustMeanListing(call, target);
  // A home's holders serve its listings, so it doesn't matter how stale this node's other data is.
  const isOfHomes = target.key === null && api.db.ranges.needsHomes(target.bucket);
  if (isOfHomes || isReadable(api)) return readKeys(api, call, target);
  return readElsewhere(api, call, target);
}

/** Throws 403 unless the caller has this right on the key. A request without a key restricts itself to the caller's keys later. */
export function mustReach(caller: Principal, verb: Verb, { bucket, key }: Pick<Target, "bucket" | "key">): void {
  if (bucket !== null && key !== null) caller.mustRecord(verb, bucket, key);
  else caller.mustAnyRecord(verb, bucket ?? undefined);
}

async function readElsewhere(api: Api, call: HttpRequest, target: Target): Promise<BufferedResponse> {
  const response = await forwardRead(api, call);
  if (response === null) return readKeys(api, call, target);
  const { bucket, key } = target;
  const session = response.headers["starling-session"];
  if (bucket === null || key === null || !session) return response;
  const partition = partitionOfKey(api, { bucket, key });
  const seen = api.tokens.sessions.openList(session).find((entry) => entry.partition === partition);
  if (seen) api.replica.noteShownElsewhere({ bucket, key }, seen);
  return response;
}

function readKeys(api: Api, call: HttpRequest, { bucket, key, query }: Target): Promise<BufferedResponse> {
  if (bucket === null) return listBuckets(api, call, query);
  if (key === null) return listKeys(api, call, bucket, query);
  return getKey(api, call, { bucket, key: checkKey(key, api.config.limits.keyBytes) }, query);
}

function writeKey(api: Api, call: HttpRequest, { bucket, key, query }: Target): Promise<BufferedResponse> {
  if (bucket !== null && key === null && call.method === "DELETE") return deleteKeys(api, call, bucket, query);
  if (bucket === null || key === null)
    throw new ProblemError("method-not-allowed", "name a key: a bucket can only be listed, and emptied", {
      headers: { allow: bucket === null ? "GET, HEAD" : "GET, HEAD, DELETE" },
    });
  const target = { bucket, key: checkKey(key, api.config.limits.keyBytes) };
  switch (call.method) {
    case "PUT":
      return putKey(api, call, target, query);
    case "DELETE":
      return deleteKey(api, call, target, query);
    case "PATCH":
      return patchKey(api, call, target, query);
    default:
      throw new ProblemError("method-not-allowed", "a key takes GET, HEAD, PUT, PATCH and DELETE", {
        headers: { allow: "GET, HEAD, PUT, PATCH, DELETE" },
      });
  }
}

export function ops(api: Api, call: HttpRequest): Promise<BufferedResponse> {
  const { key, query } = keyOf(call, OPS, api.config.limits.keyBytes);
  call.caller.mustRecord("write", key.bucket, key.key);
  return postOps(api, call, key, query);
}
