import type { ResponseOf } from "../../api/http/response-types.ts";
import type { Plan } from "../../cluster/backup/restore/plan.ts";
import type { BucketPolicy, Policy } from "../../core/metadata/schemas.ts";
import { placeOfPolicy } from "../../core/metadata/state.ts";
import type { NodeClient } from "../framework/http-client.ts";

// A conflict policy decides which sibling an export shows, and in which order an import writes siblings. So `restore --bucket` reads the
// past under the living policies: otherwise untouched records would look changed, and would come back showing another value.

const FORBIDDEN = 403;

/** The plans with the living policies of the bucket. They keep their own if the token may not read these. */
export async function underLivingPolicies<P extends Plan>(
  client: NodeClient,
  bucket: string,
  plans: readonly P[],
): Promise<readonly P[]> {
  // The list leaves out what the token may not read.
  const response = await client.request("GET", `/v1/policies/${encodeURIComponent(bucket)}`, { allow: [FORBIDDEN] });
  await response.arrayBuffer();
  if (response.status === FORBIDDEN) return plans;
  const listed = await client.get("/v1/policies");
  const living = listed.policies.flatMap(({ bucket: name, prefix, policy, version }): BucketPolicy[] => {
    if (name !== bucket || !policy) return [];
    const place = { bucket, ...(prefix !== undefined && { prefix }) };
    return [{ ...place, policy: onlyShowing(policy), version, by: "restore", reason: null, atMs: 0, history: [] }];
  });
  const policies = new Map(living.map((one) => [placeOfPolicy(one), one]));
  return plans.map((plan) => ({ ...plan, state: { ...plan.state, policies } }));
}

/** The node that shows the past must not settle its conflicts. */
function onlyShowing(policy: ResponseOf<"GET /v1/policies/{bucket}">["policy"]): Policy {
  return policy.show === "region-order" ? { show: policy.show, regions: [...policy.regions] } : { show: policy.show };
}
