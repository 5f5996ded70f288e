import { describe, expect, it } from "vitest";
import { checkFinal } from "./checkers/final.ts";
import { Violations } from "./checkers/history.ts";
import { SimCluster, THREE_REGIONS } from "./cluster.ts";
import { Finals } from "./finals.ts";
import { Replicas } from "./replicas.ts";
import { allReady, del, put } from "./scenarios/kit.ts";

const LAYOUT = { partitionBits: 0, leafBits: 1 };
const WITHIN_MS = 30_000;

/** Two nodes delete one record during a network partition, and then the final check runs. The nodes have equal digests,
 *  but each is missing the other's entry, as when both have collected the same tombstone. Resolves with the violations. */
async function checkAfterEqualDeletes(healsAfterMs: number | null): Promise<string[]> {
  const violations = new Violations();
  const replicas: Replicas = new Replicas(() => cluster, violations, { layout: LAYOUT, home: null });
  const { everywhere } = replicas;
  const cluster = new SimCluster({
    seed: 1,
    nodes: THREE_REGIONS.slice(0, 2),
    observer: everywhere.ledger,
    tuning: () => ({ layout: LAYOUT }),
  });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await put(cluster, "eu", "k", 1);
    await cluster.converged();
    cluster.cutRegion("eu");
    for (const name of cluster.names) await del(cluster, name, "k", { "starling-reason": `delete at ${name}` });
    expect(cluster.replica("eu").status().digest).toBe(cluster.replica("us").status().digest);
    if (healsAfterMs !== null) void cluster.kernel.sleep(healsAfterMs).then(() => cluster.heal());
    const finals = new Finals(cluster, replicas, [{ bucket: "b", key: "k", kind: "register" }]);
    checkFinal(await finals.of(everywhere, WITHIN_MS), everywhere.ledger, violations);
  });
  return violations.list.map(({ invariant, text }) => `${invariant}: ${text}`);
}

describe("the final check, when nodes have equal digests but different vectors", () => {
  it("waits for entries that are still in transit", async () => {
    expect(await checkAfterEqualDeletes(5_000)).toEqual([]);
  });

  it("reports entries that never arrive", async () => {
    expect(await checkAfterEqualDeletes(null)).toEqual([
      expect.stringMatching(/^convergence: .* \(delete at eu\) of b\/k has not reached us$/),
      expect.stringMatching(/^convergence: .* \(delete at us\) of b\/k has not reached eu$/),
    ]);
  });
});
