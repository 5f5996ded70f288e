import { expect, it } from "vitest";
import type { Env } from "../../src/runtime/env/env.ts";
import { put, ReplicaCluster } from "./cluster.ts";

it("buckets are counted once, and then as commits change them, also by what a peer wrote", async () => {
  const cluster = new ReplicaCluster(1, ["eu", "us"]);
  let counts = 0;
  let stored: () => Promise<unknown> = async () => [];
  cluster.envOf = (env: Env, name) => {
    if (name !== "eu") return env;
    const openStore: Env["disk"]["openStore"] = async (dir) => {
      const store = await env.disk.openStore(dir);
      const buckets = store.buckets.bind(store);
      stored = buckets;
      store.buckets = () => {
        counts += 1;
        return buckets();
      };
      return store;
    };
    return { ...env, disk: { ...env.disk, openStore } };
  };
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    const [eu, us] = [cluster.at("eu"), cluster.at("us")];
    await eu.write(put("a", "1"));
    expect(await eu.buckets()).toEqual([{ bucket: "test", rows: 1 }]);
    await eu.writeAll([put("b", "1"), put("c", "1", { bucket: "more" }), put("a", "2")]);
    await us.write(put("d", "1", { bucket: "alone" }));
    await cluster.kernel.sleep(5_000);
    expect(await eu.buckets()).toEqual([
      { bucket: "alone", rows: 1 },
      { bucket: "more", rows: 1 },
      { bucket: "test", rows: 2 },
    ]);
    await eu.write({ ...put("c", ""), bucket: "more", ops: [{ path: [], removeAll: true }] });
    expect(await eu.buckets()).toEqual(await stored());
    expect(counts).toBe(1);
  });
});
