import { describe, expect, it } from "vitest";
import type { Replica } from "../../src/replica/replica.ts";
import type { Env } from "../../src/runtime/env/env.ts";
import { damageRow, type StoreImage } from "../../src/storage/memory/store.ts";
import { del, put, ReplicaCluster } from "./cluster.ts";
import { restartWith, run } from "./damaging.ts";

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
      store.buckets = (listing) => {
        counts += 1;
        return buckets(listing);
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

describe("while the buckets are counted", () => {
  /** Writes two records, restarts with `change`, and runs `meanwhile` during a count that takes a second. */
  async function countBeside(
    meanwhile: (eu: Replica, rebuildIndex: () => void) => Promise<unknown>,
    change = (image: StoreImage): StoreImage => image,
  ) {
    const cluster = new ReplicaCluster(1, ["eu"]);
    const seen = { counts: 0, wasFirst: false, buckets: [] as unknown };
    let onReindexed = (_table: string): void => {};
    cluster.envOf = (env) => {
      const openStore: Env["disk"]["openStore"] = async (dir) => {
        const store = await env.disk.openStore(dir);
        const { buckets } = store;
        store.buckets = async (listing) => {
          seen.counts += 1;
          return (await Promise.all([buckets(listing), cluster.kernel.sleep(1_000)]))[0];
        };
        store.checks.onReindexed = (listener) => {
          onReindexed = listener;
        };
        return store;
      };
      return { ...env, disk: { ...env.disk, openStore } };
    };
    await run(cluster, async () => {
      await cluster.startAll();
      await cluster.at("eu").writeAll([put("a", "1"), put("b", "1")]);
      await restartWith(cluster, "eu", change);
      const counting = cluster.at("eu").buckets();
      await cluster.kernel.sleep(100);
      const work = meanwhile(cluster.at("eu"), () => onReindexed("rows"));
      seen.wasFirst = await Promise.race([work.then(() => true), counting.then(() => false)]);
      seen.buckets = await counting;
    });
    return seen;
  }

  it("writes continue, and are counted once", async () => {
    const seen = await countBeside((eu) => eu.writeAll([del("a"), put("b", "2"), put("c", "1", { bucket: "more" })]));
    const buckets = ["more", "test"].map((bucket) => ({ bucket, rows: 1 }));
    expect(seen).toEqual({ counts: 1, wasFirst: true, buckets });
  });

  it("damage that is found begins the count again", async () => {
    const damage = (image: StoreImage): StoreImage => damageRow(image, "test", "a", "flip");
    const seen = await countBeside((eu) => eu.write(put("a", "2")).catch(() => {}), damage);
    expect(seen).toMatchObject({ counts: 2, buckets: [{ bucket: "test", rows: 2 }] });
  });

  it("a rebuilt index begins the count again", async () => {
    const seen = await countBeside(async (_, rebuildIndex) => rebuildIndex());
    expect(seen).toMatchObject({ counts: 2, buckets: [{ bucket: "test", rows: 2 }] });
  });
});
