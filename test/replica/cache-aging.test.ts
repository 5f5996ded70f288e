import { expect, it } from "vitest";
import { sizesOf } from "../../src/kernel/memory-sizes.ts";
import { put, ReplicaCluster, valuesOf } from "./cluster.ts";

it.each([
  ["the default history", 24 * 3_600_000],
  ["a history so short that maintenance runs every second", 4_000],
])("a row leaves the cache between 30 and 60 s after its last use, with %s", async (_, historyMs) => {
  const cluster = new ReplicaCluster(1, ["eu"], { historyMs });
  cluster.envOf = (env) => ({ ...env, memory: { limitBytes: 2 ** 32, source: "machine", sizes: sizesOf() } });
  await cluster.kernel.run(async () => {
    const { replica } = await cluster.start("eu");
    const isCached = async (key: string): Promise<boolean> => {
      const { hits } = replica.ofNode.cacheReads;
      expect(valuesOf((await replica.read({ bucket: "test", key })).row).registers).toEqual([key]);
      return replica.ofNode.cacheReads.hits > hits;
    };
    for (const key of ["used", "unused"]) await replica.write(put(key, key));
    for (let n = 0; n < 3; n++) {
      await cluster.kernel.sleep(21_000);
      expect(await isCached("used")).toBe(true);
    }
    expect(await isCached("unused")).toBe(false);
    await replica.stop();
  });
});
