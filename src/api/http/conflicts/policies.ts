import {
  type Policy,
  type PolicyPlace,
  placeSchema,
  policySchema,
  type SetPolicy,
} from "../../../core/metadata/schemas.ts";
import { type ControlState, placeOfPolicy, sorted } from "../../../core/metadata/state.ts";
import { check, levelToKeep, type View } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse, rfc3339 } from "../handler/api.ts";
import { commitChange, readSmallJson, redirectToLeader, stateOf, versionTag } from "../handler/control.ts";
import { setPolicySchema } from "../handler/schemas.ts";

// The handlers that read, set and delete the conflict policies of buckets and key prefixes.

/** The policy of a bucket that has none of its own. */
const DEFAULT: Policy = { show: "lww" };

/** The keys that a call is about: all of a bucket, or those that begin with `?prefix`. */
export function placeOf(call: HttpRequest, bucket: string, others: readonly string[] = []): PolicyPlace {
  const query = parseQuery(call.search);
  checkParameters(query, ["prefix", ...others]);
  const prefix = query.get("prefix");
  return check(placeSchema, { bucket, ...(prefix !== undefined && { prefix }) }, "bad-bucket");
}

/** Reads a policy from a request. Throws InputError `bad-policy`. */
export function policyFrom(json: unknown): Policy {
  const { fields, ...policy } = check(policySchema, json, "bad-policy");
  if (!fields) return policy;
  // The schema would skip this name without an error.
  if (Object.hasOwn((json as { fields: object }).fields, "__proto__"))
    throw new InputError("bad-policy", "fields: a field called __proto__ can't have a policy of its own");
  return Object.keys(fields).length === 0 ? policy : { ...policy, fields };
}

/** `GET /v1/policies`: the policies of buckets and prefixes, as this node knows them. */
export function listPolicies(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { version, policies } = stateOf(api);
  const readable = sorted(policies).filter(({ bucket, policy }) => policy !== null && call.caller.may("read", bucket));
  const view = readable.map((entry): View => ({ bucket: entry.bucket, prefix: entry.prefix, ...setView(entry) }));
  return jsonResponse(api, call, { version, default: { ...DEFAULT }, policies: view });
}

/** `GET /v1/policies/{bucket}`: the policy that applies. If none was ever set here, the version is 0. */
export function getPolicy(api: Api, call: HttpRequest, name: string): Response {
  const place = placeOf(call, name);
  const state = stateOf(api);
  const entry = state.policies.get(placeOfPolicy(place));
  const version = entry?.version ?? 0;
  const isDefault = !entry?.policy;
  const set = entry ? setView(entry) : { version, policy: null, by: null, reason: null, at: null };
  const policy = { ...(entry?.policy ?? inheritedPolicy(state, place)) };
  return jsonResponse(api, call, { ...place, ...set, policy, isDefault }, { headers: { etag: versionTag(version) } });
}

/** The policy that applies to keys with this prefix if the prefix has none of its own. */
function inheritedPolicy({ policies }: ControlState, { bucket, prefix }: PolicyPlace): Policy {
  for (let length = (prefix ?? "").length - 1; length > 0; length--) {
    const shorter = policies.get(placeOfPolicy({ bucket, prefix: prefix?.slice(0, length) }));
    if (shorter?.policy) return shorter.policy;
  }
  return (prefix !== undefined && policies.get(bucket)?.policy) || DEFAULT;
}

/** `GET /v1/policies/{bucket}/history`: the current policy and all earlier ones, the newest first. */
export function policyHistory(api: Api, call: HttpRequest, name: string): Response {
  const place = placeOf(call, name);
  const entry = stateOf(api).policies.get(placeOfPolicy(place));
  if (!entry) throw new ProblemError("no-such-bucket", `bucket ${placeOfPolicy(place)} never had a policy of its own`);
  return jsonResponse(api, call, { ...place, history: [entry, ...entry.history].map(setView) });
}

export async function putPolicy(api: Api, call: HttpRequest, name: string): Promise<Response> {
  const place = placeOf(call, name, ["timeoutMs"]);
  return set(api, call, async () => ({
    ...place,
    policy: policyFrom(await readSmallJson(call)),
  }));
}

/** `PUT /cluster/conflicts/policies`: sets a policy too, but the body also names the bucket. */
export async function putPolicyOfCluster(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), ["timeoutMs"]);
  return set(api, call, async () => {
    const body = await readSmallJson(call);
    return { ...check(setPolicySchema, body, "bad-policy"), policy: policyFrom((body as { policy: unknown }).policy) };
  });
}

async function set(
  api: Api,
  call: HttpRequest,
  read: () => Promise<PolicyPlace & { readonly policy: Policy }>,
): Promise<Response> {
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const { policy: requested, ...place } = await read();
  call.caller.must("policy", place.bucket);
  const { w, r, ...rest } = requested;
  if ((w !== undefined || r !== undefined) && place.prefix !== undefined)
    throw new InputError("bad-policy", "w and r apply to all requests of a bucket: set them without a prefix");
  const policy: Policy = {
    ...rest,
    ...(w !== undefined && { w: levelToKeep(api, "w", w) }),
    ...(r !== undefined && { r: levelToKeep(api, "r", r) }),
  };
  const version = await commitChange(api, call, { kind: "set-policy", ...place, policy });
  const view = { ...place, version, policy: { ...policy } };
  return jsonResponse(api, call, view, { headers: { etag: versionTag(version) } });
}

/** Removes a policy, so that the next more general one applies. The history stays. */
export async function deletePolicy(api: Api, call: HttpRequest, name: string): Promise<Response> {
  const place = placeOf(call, name, ["timeoutMs"]);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const version = await commitChange(api, call, { kind: "set-policy", ...place, policy: null });
  return new Response(null, { status: 204, headers: { ...baseHeaders(api, call), etag: versionTag(version) } });
}

function setView({ version, policy, by, reason, atMs }: SetPolicy): { readonly [name: string]: View } {
  return { version, policy: policy && { ...policy }, by, reason, at: rfc3339(atMs) };
}
