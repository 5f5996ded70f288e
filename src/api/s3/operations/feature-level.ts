import { hasFeature, levelWith } from "../../../kernel/features.ts";
import type { GatewayParts } from "../../gateway/gateway.ts";
import { s3Error } from "../wire/errors.ts";

/** True if the cluster's feature level guarantees that all nodes support bucket settings, tags and access lists. */
export function allKnowSettings({ plane }: Pick<GatewayParts, "plane">): boolean {
  return hasFeature(plane.state, "objectSettings");
}

/** Throws 501 while the cluster may have nodes that would ignore the feature. */
export function mustBeKnownToAll(parts: Pick<GatewayParts, "plane">, feature: string): void {
  if (allKnowSettings(parts)) return;
  if (parts.plane.state === null)
    throw s3Error("SlowDown", "this node has not received the cluster's feature level yet: try again");
  throw s3Error(
    "NotImplemented",
    `${feature} requires feature level ${levelWith("objectSettings")}: run \`starling upgrade finalize\` first`,
  );
}
