import { expect, it } from "vitest";
import { Policies } from "../../src/core/conflicts/policy.ts";
import { ConflictResolver } from "../../src/replica/resolver/resolver.ts";
import { put, ReplicaCluster, valuesOf } from "./cluster.ts";

// What several owners do together stands in test/sim/scenarios/settling.test.ts.

const OPEN = 3_000;

it("a policy settles a long list of conflicts that were there before, and new ones in between", {
  timeout: 120_000,
}, async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { node, replica } = await cluster.start("eu");
    const conflicts = (keys: readonly string[]) =>
      replica.writeAll(keys.flatMap((key) => ["1", "2"].map((value) => put(key, value, { seen: { dots: [] } }))));
    for (let i = 0; i < OPEN; i += 500) await conflicts(Array.from({ length: 500 }, (_, j) => `k${i + j}`));
    expect(await replica.countConflicts()).toBe(OPEN);

    const policy = { bucket: "test", version: 1, policy: { show: "max" as const, settle: true } };
    const agreed = { policies: new Map([["test", policy]]), members: new Map(), removed: { ids: new Map() } };
    const settler = new ConflictResolver({ replica, policies: new Policies(() => agreed), env: node.env });
    await cluster.kernel.sleep(1_500);
    expect(await replica.countConflicts()).toBeLessThan(OPEN);
    await conflicts(["new"]);
    const isOpen = async (): Promise<boolean> =>
      (await replica.read({ bucket: "test", key: "new" })).row.cells.size > 1;
    await cluster.kernel.sleep(1_000);
    expect(await isOpen()).toBe(true);
    await cluster.kernel.sleep(3_000);
    expect(await isOpen()).toBe(false);
    await cluster.kernel.sleep(5_000);
    expect(await replica.countConflicts()).toBe(0);
    expect(valuesOf((await replica.read({ bucket: "test", key: "k7" })).row).registers).toEqual(["2"]);
    settler.stop();
  });
  expect(cluster.failures).toEqual([]);
});
