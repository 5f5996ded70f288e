import { describe, expect, it } from "vitest";
import { ActorIndex, encodeRow, ShortVectors } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { parseNodeId } from "../../src/kernel/ids.ts";
import type { ClientWrite } from "../../src/replica/api.ts";
import type { WireRow } from "../../src/replica/sync/messages.ts";
import type { Link } from "../../src/runtime/transport/link.ts";
import type { StoreImage } from "../../src/storage/memory/store.ts";
import { forEachSeed, nameSeeds, seedsFor } from "../seed.ts";
import { del, put, ReplicaCluster, valuesOf } from "./cluster.ts";
import { withPipeline } from "./with-pipeline.ts";

// A disk forgets that it wrote a page: a row is what it was before, with a checksum that holds. Its leaf no longer adds
// up, and nobody may take the old value for one that the others lost.

const KEY = { bucket: "test", key: "k" };
const OTHERS = ["eu", "us"] as const;
const SEEDS = seedsFor("stale rows", { regression: [1, 2, 3, 4], gate: 4, all: 8 });

/** This image with the row of `KEY` as it was in the older one. */
function withRowOf(older: StoreImage, image: StoreImage): StoreImage {
  const stale = [...older.rows].filter(([, { key }]) => key === KEY.key);
  expect(stale).toHaveLength(1);
  return { ...image, rows: new Map([...image.rows, ...stale]) };
}

/** What each node shows for a key that was written twice, kept as first written by the disk of ap, and then changed. */
async function valuesAfter(seed: number, change: ClientWrite): Promise<string[][]> {
  const cluster = new ReplicaCluster(seed, [...OTHERS, "ap"]);
  const shown: string[][] = [];
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    await cluster.at("eu").write(put(KEY.key, "first"));
    await cluster.converged();
    const { disk } = present(cluster.members.get("ap"), "it was started").node;
    const older = present(disk.snapshot("/data"), "it has data");
    await cluster.at("eu").write(put(KEY.key, "second"));
    await cluster.converged();
    await cluster.at("ap").stop();
    cluster.members.get("ap")?.node.crash();
    disk.restore("/data", withRowOf(older, present(disk.snapshot("/data"), "it has data")));
    await cluster.start("ap");
    await cluster.kernel.sleep(5_000);
    await cluster.at("eu").write(change);
    await cluster.converged();
    for (const { replica } of cluster.members.values()) shown.push(valuesOf((await replica.read(KEY)).row).registers);
  });
  expect(cluster.failures).toEqual([]);
  return shown;
}

describe("a row that a disk kept in an old version", () => {
  it(`doesn't come back beside what was written over it (${nameSeeds(SEEDS)})`, async () => {
    await forEachSeed(SEEDS, async (seed) => {
      expect(await valuesAfter(seed, put(KEY.key, "third"))).toEqual([["third"], ["third"], ["third"]]);
    });
  });

  it(`doesn't come back after its deletion (${nameSeeds(SEEDS)})`, async () => {
    await forEachSeed(SEEDS, async (seed) => {
      expect(await valuesAfter(seed, del(KEY.key))).toEqual([[], [], []]);
    });
  });

  it("isn't told to who asks for its leaf", async () => {
    const images: StoreImage[] = [];
    await withPipeline(async (pipeline, _, { image }) => {
      for (const value of ["first", "second"]) {
        await pipeline.write([put(KEY.key, value)]);
        images.push(image());
      }
    });
    const [older, image] = images as [StoreImage, StoreImage];
    await withPipeline(
      async (pipeline, _, { repair }) => {
        const { partition, leaf } = pipeline.place(KEY);
        expect(await repair.answerRows({ partition, leaves: [leaf] })).toMatchObject({
          sound: [],
          rows: [],
        });
      },
      withRowOf(older, image),
    );
  });

  it("isn't believed when a peer tells it with a leaf that it doesn't call sound", async () => {
    await withPipeline(async (pipeline, _, { repair }) => {
      await pipeline.write([put(KEY.key, "first")]);
      const { partition, leaf } = pipeline.place(KEY);
      const rows: WireRow[] = [{ ...KEY, body: encodeRow(present(await pipeline.rows.read(KEY), "it is sound")) }];
      await pipeline.write([del(KEY.key)]);
      const vector = ShortVectors.of(new ActorIndex(), [pipeline.partition(partition).state.vector], []).encode();
      const sound = [leaf + 1];
      const link = { request: async () => ({ vector, sound, rows }) } as unknown as Link;
      await repair.compareLeaves({ node: parseNodeId("us"), bulk: async () => link }, partition, [leaf, ...sound]);
      expect((await pipeline.rows.read(KEY))?.cells.size).toBe(0);
    });
  });
});
