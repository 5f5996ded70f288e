import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { joinFollower } from "../../sim/followers.ts";
import { founded } from "../../sim/homes.ts";
import { inCluster } from "../control-plane/clusters.ts";
import { type Ask, clientAt } from "../placement/records-kit.ts";

export const EDGE = { name: "edge", region: "af" };

/** eu, us and ap, and a follower to which eu is nearest. */
export function withFollower(
  run: (c: SimCluster, edge: Ask, eu: Ask) => Promise<void>,
  options: Omit<SimClusterOptions, "seed"> = {},
): Promise<void> {
  const joined = async (c: SimCluster): Promise<void> => {
    for (const [region, delayMs] of Object.entries({ eu: 30, us: 80, ap: 120 }))
      c.kernel.links.setQuality("af", region, { delayMs, jitterMs: 1 });
    await founded(c);
    await clientAt(c, "eu")("PUT /v1/kv/b/before", 1);
    await joinFollower(c, EDGE);
    // It begins with the owner that answers first.
    await c.kernel.sleep(16_000);
    await run(c, clientAt(c, "edge"), clientAt(c, "eu"));
  };
  return inCluster(1, joined, options);
}

export const hasSameData = (c: SimCluster): Promise<void> =>
  c.until(() => c.whyNotConverged([...c.names, "edge"]) === null, 60_000, "the follower has the owners' data");
