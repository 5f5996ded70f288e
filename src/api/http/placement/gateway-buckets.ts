import { GATEWAY_BUCKETS, type Gateway } from "../../../core/metadata/gateway-buckets.ts";
import { hasFeature } from "../../../kernel/features.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { BUCKET_KEY } from "../../../storage/blobs/manifest.ts";
import type { Api } from "../handler/api.ts";

/** Checks that a bucket may move from `everywhere` into a home. Throws 409 if a gateway needs the bucket on every node.
 *  @param advice is appended to the error message */
export async function mustBeFreeOfGateways(api: Api, bucket: string, advice = ""): Promise<void> {
  const refusal = (slug: string, gateway: string): ProblemError =>
    new ProblemError(slug, `bucket ${bucket} belongs to ${gateway}, whose buckets live everywhere${advice}`, {
      status: 409,
    });
  const gateway = GATEWAY_BUCKETS.get(bucket);
  const mayHaveHome = hasFeature(api.plane.state, "gatewayHomes");
  if (gateway && !mayHaveHome && (await mayBeOn(api, gateway))) throw refusal("gateway-bucket", gateway.name);
  if (mayHaveHome) return;
  // Nodes of earlier releases would garbage-collect the files of its objects.
  if ((await api.replica.read({ bucket, key: BUCKET_KEY })).row.cells.size > 0)
    throw refusal("has-objects", "the object store");
}

/** True if the gateway may be enabled on some member. A member that doesn't report its ports may have one of the gateway's ports open. */
async function mayBeOn({ placement, plane: { state } }: Api, { ports }: Gateway): Promise<boolean> {
  if (ports.length === 0 || !placement || !state) return true;
  const members = [...(await placement.census.take(state)).values()];
  return members.some((member) => ports.some((port) => member?.ports?.includes(port) ?? true));
}
