import { expect, it, vi } from "vitest";
import { VersionVector } from "../../crdt/index.ts";
import { LAYOUT } from "../../src/replica/replica.ts";
import { IdempotentLeaves } from "../../src/replica/snapshot/idempotent-leaves.ts";
import { put } from "./cluster.ts";
import { withPipeline } from "./with-pipeline.ts";

it("a full page takes one read of the store, which also tells whether more follows", async () => {
  await withPipeline(async (pipeline, _, { reader, store }) => {
    await pipeline.write(["a", "b", "c"].map((key) => ({ ...put(key, "v"), bucket: "b" })));
    const [reads, places] = [vi.spyOn(store, "scanKeys"), vi.spyOn(pipeline, "place")];
    const range = { bucket: "b", prefix: "", maxBytes: 999 };
    expect(await reader.scan({ ...range, limit: 2 })).toMatchObject({
      rows: [{ key: "a" }, { key: "b" }],
      next: { key: "b" },
    });
    expect([reads.mock.calls.length, places.mock.calls.length]).toEqual([1, 0]);
    expect(await reader.scan({ ...range, limit: 3 })).toMatchObject({ rows: { length: 3 }, next: null });
  });
});

it("a page waits for the commit in flight of one of its rows, so that its session covers the row", async () => {
  await withPipeline(async (pipeline, _, { reader, store }) => {
    const commit = store.commit.bind(store);
    let scanning: ReturnType<typeof reader.scan> | undefined;
    vi.spyOn(store, "commit").mockImplementationOnce(async (changes) => {
      await commit(changes);
      scanning = reader.scan({ bucket: "b", prefix: "", limit: 9, maxBytes: 999 });
      await store.scanKeys({ bucket: "b", prefix: "", limit: 9, maxBytes: 999 });
      for (let turn = 0; turn < 50; turn++) await null;
    });
    await pipeline.write([{ ...put("a", "v"), bucket: "b" }]);
    expect((await scanning)?.rows.map(({ sessionVector }) => sessionVector.size)).toEqual([1]);
  });
});

it("the index of receipts is not built again for the snapshot that has just built it, however long that took", async () => {
  await withPipeline(async (pipeline, _, { store, env }) => {
    let nowMs = 0;
    const reads = vi.spyOn(store, "scanKeys").mockImplementation(async () => {
      nowMs += 120_000;
      return [];
    });
    const clock = { ...env.clock, monotonicMs: () => nowMs };
    const leaves = new IdempotentLeaves({ store, pipeline, layout: LAYOUT, env: { clock } });
    await leaves.refresh();
    reads.mockClear();
    await leaves.refresh();
    expect(reads).not.toHaveBeenCalled();
  });
});

it("the index of receipts learns of a later request although its log entry is gone", async () => {
  await withPipeline(async (pipeline, _, { store, env }) => {
    const leaves = new IdempotentLeaves({ store, pipeline, layout: LAYOUT, env });
    const write = { ...put("a", "v"), idempotencyKey: { id: new Uint8Array(16), body: new Uint8Array(8) } };
    const { partition, leaf } = pipeline.place(write);
    const isUnseen = async (): Promise<boolean> =>
      (await leaves.refresh()).hasAbove(partition * 2 ** LAYOUT.leafBits + leaf, new VersionVector());
    expect(await isUnseen()).toBe(false);
    await pipeline.write([write]);
    vi.spyOn(store, "readLog").mockResolvedValue([]);
    expect(await isUnseen()).toBe(true);
  });
});
