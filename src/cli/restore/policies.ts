import type { ResponseOf } from "../../api/http/response-types.ts";
import type { Plan } from "../../cluster/backup/restore/plan.ts";
import type { BucketPolicy, Policy } from "../../core/metadata/schemas.ts";
import { placeOfPolicy } from "../../core/metadata/state.ts";
import type { NodeClient } from "../framework/http-client.ts";

// A conflict policy decides which sibling wins in an export, and in which order an import writes siblings. So `restore --bucket` reads the
// backup under the live policies: otherwise untouched records would look changed, and would be restored with another winner.

const FORBIDDEN = 403;

/** Returns the plans with the live policies of the bucket. If the token may not read those, the plans keep the backup's policies. */
export async function withLivePolicies<P extends Plan>(
  client: NodeClient,
  bucket: string,
  plans: readonly P[],
): Promise<readonly P[]> {
  // The list leaves out what the token may not read.
  const response = await client.request("GET", `/v1/policies/${encodeURIComponent(bucket)}`, { allow: [FORBIDDEN] });
  await response.arrayBuffer();
  if (response.status === FORBIDDEN) return plans;
  const listed = await client.get("/v1/policies");
  const live = listed.policies.flatMap(({ bucket: name, prefix, policy, version }): BucketPolicy[] => {
    if (name !== bucket || !policy) return [];
    const place = { bucket, ...(prefix !== undefined && { prefix }) };
    return [{ ...place, policy: withoutLevels(policy), version, by: "restore", reason: null, atMs: 0, history: [] }];
  });
  const policies = new Map(live.map((policy) => [placeOfPolicy(policy), policy]));
  return plans.map((plan) => ({ ...plan, state: { ...plan.state, policies } }));
}

/** The temporary node that reads the backup has no peers with which it could meet a consistency level. */
function withoutLevels({ w: _, r: __, ...policy }: ResponseOf<"GET /v1/policies/{bucket}">["policy"]): Policy {
  return policy.show === "region-order" ? { ...policy, regions: [...policy.regions] } : policy;
}
