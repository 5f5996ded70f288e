import { nodesNeedingKey, nodesWithKey } from "../../../cluster/placement/shards/bucket-keys.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { bucketName } from "../../../core/metadata/schemas.ts";
import { type ControlState, needsLevel } from "../../../core/metadata/state.ts";
import { check } from "../../../db/values/validate.ts";
import type { KeyStateOf } from "../../../replica/encryption/bucket-keys.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { agree, elsewhere, stateOf, timeoutOf } from "../handler/control.ts";

// The handlers of encryption at rest: they show, make and destroy the key of a bucket.

/** The first feature level at which buckets can have keys. */
const KEYS_LEVEL = 2;
const LOOK_MS = 50;

/** `GET /v1/buckets/{bucket}/key`: the state of the bucket's key at each node that holds the bucket. */
export async function getBucketKey(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const bucket = check(bucketName, name, "bad-bucket");
  return answer(api, call, bucket, await statesOf(api, bucket));
}

/** `PUT /v1/buckets/{bucket}/key`: encrypts a bucket. If it is encrypted already, its key is wrapped again. Answers when all
 *  nodes have done so. */
export async function putBucketKey(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkParameters(parseQuery(call.search), ["timeoutMs"]);
  const other = elsewhere(api, call);
  if (other) return other;
  const bucket = check(bucketName, name, "bad-bucket");
  needsLevel(stateOf(api), KEYS_LEVEL, "encrypted buckets");
  const agreed = stateOf(api).bucketKeys.get(bucket);
  if (agreed?.wrapped === null) throw destroyed(bucket);
  const key = await api.bucketKeys.wrap(bucket, agreed, nodesNeedingKey(stateOf(api), bucket));
  await agree(api, call, { kind: "set-bucket-key", ...key });
  return answer(api, call, bucket, await untilAll(api, call, bucket, "encrypted"));
}

/** `DELETE /v1/buckets/{bucket}/key`: destroys the key, so nobody can read the bucket or its older copies any more. `?dryRun`
 *  shows what would be lost. */
export async function destroyBucketKey(api: Api, call: HttpRequest, name: string): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun"]);
  const other = elsewhere(api, call);
  if (other) return other;
  const bucket = check(bucketName, name, "bad-bucket");
  const agreed = stateOf(api).bucketKeys.get(bucket);
  if (!agreed) throw new ProblemError("wrong-key", `bucket ${bucket} isn't encrypted`, { status: 409 });
  if (flagOf(query, "dryRun")) {
    const records = (await api.replica.buckets()).find((one) => one.bucket === bucket)?.rows ?? 0;
    return jsonResponse(api, call, { bucket, dryRun: true, records });
  }
  const { fingerprint, wrapped } = agreed;
  if (wrapped !== null) await agree(api, call, { kind: "set-bucket-key", bucket, fingerprint, wrapped: null });
  return answer(api, call, bucket, await untilAll(api, call, bucket, "destroyed"));
}

/** Rejects with `no-bucket-key` if a change of homes would bring an encrypted bucket to a node that can't unwrap its key: that node would
 *  stop. @param next the state after the change */
export async function mustHaveKeysFor(api: Api, next: ControlState): Promise<void> {
  const state = stateOf(api);
  const all = [...state.members.keys(), ...state.followers.keys()];
  for (const key of next.bucketKeys.values()) {
    const before = nodesNeedingKey(state, key.bucket) ?? all;
    const added = (nodesNeedingKey(next, key.bucket) ?? all).filter((node) => !before.includes(node));
    if (added.length > 0) await api.bucketKeys.mustOpen(key, added);
  }
}

function statesOf(api: Api, bucket: string): Promise<KeyStateOf[]> {
  const { state } = api.plane;
  return api.bucketKeys.states(bucket, state && nodesWithKey(state, bucket));
}

function destroyed(bucket: string): ProblemError {
  return new ProblemError("key-destroyed", `the key of bucket ${bucket} was destroyed: choose another name`, {
    status: 410,
  });
}

/** Waits for all nodes. A node that can't be reached learns of the change when it is back; the answer names it. */
async function untilAll(
  api: Api,
  call: HttpRequest,
  bucket: string,
  state: KeyStateOf["state"],
): Promise<KeyStateOf[]> {
  const { clock, timers } = api.env;
  const untilMs = clock.monotonicMs() + timeoutOf(call);
  for (;;) {
    const states = await statesOf(api, bucket);
    const isDone = states.every((one) => one.state === state || one.state === "unknown");
    if (isDone || clock.monotonicMs() >= untilMs) return states;
    await new Promise<void>((resolve) => {
      timers.after(LOOK_MS, resolve);
    });
  }
}

function answer(api: Api, call: HttpRequest, bucket: string, nodes: readonly KeyStateOf[]): Response {
  return jsonResponse(api, call, { bucket, nodes: nodes.map((node) => ({ ...node })) });
}
