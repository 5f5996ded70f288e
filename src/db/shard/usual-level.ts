import type { DatabaseDeps } from "../deps.ts";

/** The level of requests that name none: that of the bucket's policy, else that of this node's settings. */
export function usualLevel(
  local: Pick<DatabaseDeps, "plane" | "config">,
  parameter: "r" | "w",
  bucket: string,
): string {
  const fromPolicy = local.plane.state?.policies.get(bucket)?.policy?.[parameter];
  return fromPolicy ?? local.config.settings[parameter === "w" ? "consistency.write" : "consistency.read"];
}
