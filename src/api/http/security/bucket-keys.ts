import { defaultKeyOf, nodesNeedingKey, nodesWithKey } from "../../../cluster/placement/shards/bucket-keys.ts";
import { DEFAULT_KEY, hasDerivedKey, plainBucketsOf, whyTooMany } from "../../../core/metadata/default-key.ts";
import { hasPlace } from "../../../core/metadata/dropped-keys.ts";
import { bucketName } from "../../../core/metadata/schemas.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { check, namesOfBuckets } from "../../../db/api.ts";
import { present } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { KeyStateOf } from "../../../replica/encryption/bucket-keys.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { commitChange, redirectToLeader, stateOf, timeoutOf } from "../handler/control.ts";

// The handlers of encryption at rest: they show, make and destroy the key of a bucket, and make the default key.

const POLL_MS = 50;

/** `GET /v1/buckets/{bucket}/key`: the state of the bucket's key at each node that holds the bucket. */
export async function getBucketKey(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const bucket = check(bucketName, name, "bad-bucket");
  return respond(api, call, bucket, await statesOf(api, bucket));
}

/** `PUT /v1/buckets/{bucket}/key`: encrypts a bucket. If it is encrypted already, its key is wrapped again. Responds when all
 *  nodes have applied the change. */
export async function putBucketKey(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkParameters(parseQuery(call.search), ["timeoutMs"]);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const bucket = check(bucketName, name, "bad-bucket");
  mustNotBeDerived(
    api,
    bucket,
    "it can't get a key of its own, and `starling bucket rewrap --all-new` wraps the default key again",
  );
  const committed = stateOf(api).bucketKeys.get(bucket);
  if (committed?.wrapped === null) throw destroyed(bucket);
  const key = await api.bucketKeys.wrap(bucket, committed, nodesNeedingKey(stateOf(api), bucket));
  await commitChange(api, call, { kind: "set-bucket-key", ...key });
  const nodes = await waitForAllNodes(api, call, bucket, "encrypted");
  return respond(api, call, bucket, nodes, { changed: key.wrapped !== committed?.wrapped });
}

/** `DELETE /v1/buckets/{bucket}/key`: destroys the key, so nobody can read the bucket or older copies of its files any
 *  more. `?dryRun` shows what would be lost. */
export async function destroyBucketKey(api: Api, call: HttpRequest, name: string): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun"]);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const bucket = check(bucketName, name, "bad-bucket");
  mustNotBeDerived(api, bucket, "its key can't be destroyed, and `starling bucket drop` deletes its records");
  const committed = stateOf(api).bucketKeys.get(bucket);
  if (!committed) throw new ProblemError("wrong-key", `bucket ${bucket} isn't encrypted`, { status: 409 });
  if (flagOf(query, "dryRun")) {
    const records = (await api.replica.buckets()).find((entry) => entry.bucket === bucket)?.rows ?? 0;
    return jsonResponse(api, call, { bucket, dryRun: true, records });
  }
  const { fingerprint, wrapped, expired } = committed;
  if (wrapped !== null || expired)
    await commitChange(api, call, { kind: "set-bucket-key", bucket, fingerprint, wrapped: null });
  return respond(api, call, bucket, await waitForAllNodes(api, call, bucket, "destroyed"));
}

/** `PUT /v1/default-key`: encrypts all buckets that don't exist yet. If that is on already, the default key is wrapped again. Succeeds only
 *  if no node can store a plain value of a new bucket any more. */
export async function putDefaultKey(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), ["timeoutMs"]);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const committed = defaultKeyOf(stateOf(api));
  const { fingerprint, wrapped } = await api.bucketKeys.wrap(DEFAULT_KEY, committed);
  const existing = committed ? [] : await existingBuckets(api, call);
  await commitChange(api, call, {
    kind: "set-default-key",
    fingerprint,
    wrapped: present(wrapped, "it was just wrapped"),
    existing,
  });
  const nodes = await waitForAllNodes(api, call, DEFAULT_KEY, "encrypted", wrapped);
  // An unreachable follower is safe: it accepts no writes, and after reconnecting it receives no data until it has the key.
  const late = nodes.filter(
    ({ node, state, saved }) => saved !== wrapped && !(state === "unknown" && stateOf(api).followers.has(node)),
  );
  if (late.length > 0) {
    const why = `the cluster has agreed on the key, but ${late.map(({ node }) => node).join(", ")} may not use it yet: try again`;
    throw new ProblemError("key-not-everywhere", why, { status: 503 });
  }
  return jsonResponse(api, call, {
    plainBuckets: plainBucketsOf(stateOf(api)),
    changed: wrapped !== committed?.wrapped,
    nodes: nodes.map(({ saved: _, ...node }) => node),
  });
}

/** The buckets that have records at any member, or settings. */
async function existingBuckets(api: Api, call: HttpRequest): Promise<string[]> {
  const missing = await api.db.rows.everywhere.join({ among: "owners", amount: "all" }, null, timeoutOf(call));
  if (missing.length > 0)
    throw new ProblemError("level-not-met", `${missing.join(", ")} may have buckets that are missing here: try again`, {
      status: 503,
    });
  const names = [...new Set([...(await namesOfBuckets(api.db.router)), ...stateOf(api).buckets.keys()])];
  const tooMany = whyTooMany(names);
  if (tooMany !== null) throw new ProblemError("table-full", tooMany, { status: 409 });
  return names;
}

function mustNotBeDerived(api: Api, bucket: string, consequence: string): void {
  if (!hasDerivedKey(stateOf(api), bucket)) return;
  const why = `bucket ${bucket} is encrypted like all new buckets, with a key that derives from the default key: ${consequence}`;
  throw new ProblemError("derived-key", why, { status: 409 });
}

/** Rejects with `no-bucket-key` if a change of homes would bring an encrypted bucket to a node that can't unwrap its key: that node would
 *  stop. @param next the state after the change */
export async function mustHaveKeysFor(api: Api, next: ControlState): Promise<void> {
  const state = stateOf(api);
  const all = [...state.members.keys(), ...state.followers.keys()];
  for (const key of next.bucketKeys.values()) {
    const current = nodesNeedingKey(state, key.bucket) ?? all;
    const added = (nodesNeedingKey(next, key.bucket) ?? all).filter((node) => !current.includes(node));
    if (added.length > 0) await api.bucketKeys.mustOpen(key, added);
  }
}

/** Rejects with 409 if a node may still have the destroyed key of this bucket. After a drop, nothing would tell that node to destroy it. */
export async function mustBeDestroyedEverywhere(api: Api, state: ControlState, bucket: string): Promise<void> {
  const key = state.bucketKeys.get(bucket);
  if (key?.wrapped !== null || !hasPlace(key)) return;
  const left = (await statesOf(api, bucket)).filter((node) => node.state !== "destroyed" || node.keyIsLeft !== null);
  if (left.length === 0) return;
  const nodes = left.map(({ node }) => node).join(", ");
  const why = `${nodes} may still have the destroyed key of bucket ${bucket}: see \`starling bucket ls ${bucket}\``;
  throw new ProblemError("key-not-destroyed", why, { status: 409 });
}

function statesOf(api: Api, bucket: string): Promise<KeyStateOf[]> {
  const { state } = api.plane;
  return api.bucketKeys.states(bucket, state && bucket !== DEFAULT_KEY ? nodesWithKey(state, bucket) : null);
}

function destroyed(bucket: string): ProblemError {
  return new ProblemError("key-destroyed", `the key of bucket ${bucket} was destroyed: choose another name`, {
    status: 410,
  });
}

/** Waits for all nodes. An unreachable node learns of the change when it is back; the response names that node.
 *  @param wrapped the wrapped default key that the nodes must have saved */
async function waitForAllNodes(
  api: Api,
  call: HttpRequest,
  bucket: string,
  state: KeyStateOf["state"],
  wrapped: string | null = null,
): Promise<KeyStateOf[]> {
  const { clock, timers } = api.env;
  const untilMs = clock.monotonicMs() + timeoutOf(call);
  for (;;) {
    const states = await statesOf(api, bucket);
    const isDone = states.every(
      (entry) => (entry.state === state && (entry.saved ?? null) === wrapped) || entry.state === "unknown",
    );
    if (isDone || clock.monotonicMs() >= untilMs) return states;
    await sleep(timers, POLL_MS);
  }
}

function respond(
  api: Api,
  call: HttpRequest,
  bucket: string,
  nodes: readonly KeyStateOf[],
  more: { readonly changed?: boolean } = {},
): Response {
  return jsonResponse(api, call, { bucket, ...more, nodes: nodes.map((node) => ({ ...node })) });
}
