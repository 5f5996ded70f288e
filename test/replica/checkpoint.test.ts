import { expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { Checkpoint } from "../../src/replica/gc/checkpoint.ts";
import type { Commit } from "../../src/storage/store.ts";
import { put, ReplicaCluster } from "./cluster.ts";
import { restartWith, run } from "./damaging.ts";
import { withPipeline } from "./with-pipeline.ts";

/** Returns the commits of a node from now on. */
function watch(cluster: ReplicaCluster, name: string): Commit[] {
  const { store } = present(cluster.members.get(name), "it runs");
  const [commits, commit] = [[] as Commit[], store.commit.bind(store)];
  store.commit = (next) => {
    commits.push(next);
    return commit(next);
  };
  return commits;
}

it("saves only the sums and acknowledgements that have changed, and nothing at a stop without a change", async () => {
  const cluster = new ReplicaCluster(1, ["eu", "us"]);
  await run(cluster, async () => {
    await cluster.startAll();
    await cluster.at("eu").writeAll(["a", "b", "c"].map((key) => put(key, "1")));
    await cluster.kernel.sleep(31_000);
    const commits = watch(cluster, "eu");
    const { partition } = await cluster.at("eu").write(put("a", "2"));
    await cluster.kernel.sleep(31_000);
    expect(commits.flatMap(({ sums }) => sums)).toEqual([]);
    expect(commits.flatMap(({ changedLeaves }) => changedLeaves ?? [])).toMatchObject([{ partition }]);
    expect(commits.flatMap(({ acks }) => acks)).toMatchObject([{ partition }]);
    const { digest } = cluster.at("eu").status();
    await restartWith(cluster, "eu", (image) => image, "crash");
    expect(cluster.at("eu").status().digest).toBe(digest);
    const later = watch(cluster, "eu");
    await cluster.at("eu").stop();
    expect(later).toEqual([]);
  });
});

it("lets writes continue between the steps of a regular save", () =>
  withPipeline(async (pipeline, _, around) => {
    const partitions = Array.from({ length: 64 }, (_, id) => pipeline.partition(id));
    await pipeline.write(partitions.map(({ id }) => put(`k${id}`, "v")));
    const saving = new Checkpoint({ ...around, partitions, pipeline, saved: { acks: [] } }).saveInSteps();
    await pipeline.write([put("k", "v")]);
    const savedBefore = around.image().sums.size;
    await saving;
    expect([savedBefore <= 16, around.image().sums.size > 32]).toEqual([true, true]);
  }));

/** Writes a record, and runs a test that gets the number of partitions whose sums are on disk after a save. */
function afterWrite(
  test: (save: () => Promise<number>, ...rest: Parameters<Parameters<typeof withPipeline>[0]>) => Promise<void>,
) {
  return withPipeline(async (pipeline, failures, around) => {
    const partitions = Array.from({ length: 64 }, (_, id) => pipeline.partition(id));
    const checkpoint = new Checkpoint({ ...around, partitions, pipeline, saved: { acks: [] } });
    await pipeline.write([put("k", "v")]);
    await test(
      () => pipeline.alone(() => checkpoint.save()).then(() => around.image().sums.size),
      pipeline,
      failures,
      around,
    );
  });
}

it("saves unchanged sums before a start would have to read much of the log", () =>
  afterWrite(async (save, pipeline, _, { store }) => {
    expect(await save()).toBe(1);
    const [record] = await store.readLog(0, 1, 1);
    pipeline.tail.append([{ ...present(record, "it was written"), pos: 20_001 }]);
    expect(await save()).toBe(64);
  }));

it("saves the sums that a full disk has refused at the next opportunity", () =>
  afterWrite(async (save, _pipeline, _, { disk }) => {
    disk.isFull = true;
    expect(await save()).toBe(0);
    disk.isFull = false;
    expect(await save()).toBe(1);
  }));
