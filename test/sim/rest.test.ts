import { expect, it } from "vitest";
import { SimCluster } from "./cluster.ts";
import { founded } from "./homes.ts";
import { untilAtRest, whyNotAtRest } from "./rest.ts";

it("a cluster with equal replicas is at rest only once it has noticed a lost machine", async () => {
  const cluster = new SimCluster({ seed: 1 });
  await cluster.kernel.run(async () => {
    await founded(cluster);
    await untilAtRest(cluster);
    cluster.crash("ap", "machine");
    const names = ["eu", "us"];
    expect(cluster.whyNotConverged(names)).toBeNull();
    expect(whyNotAtRest(cluster, { names })).toBe("eu has not noticed that ap is down");
    await untilAtRest(cluster, { names });
    await expect(untilAtRest(cluster, { withinMs: 500 })).rejects.toThrow("eu has no link to ap");
  });
});
