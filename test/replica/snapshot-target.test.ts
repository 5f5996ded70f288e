import { expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { EVERYONE } from "../sim/links.ts";
import { put, ReplicaCluster, valuesOf } from "./cluster.ts";

// I17 for snapshots: a node that may have half of an atomic batch serves no read of several records.

const MINUTE_MS = 60_000;
const KEYS = Array.from({ length: 40 }, (_, i) => `k${i}`);

/** `us` and `ap` were down for longer than the history, and only `eu` has the batch that sets all keys to "new". */
class Scene {
  readonly cluster = new ReplicaCluster(1, ["eu", "us", "ap"], { historyMs: 2_000 });

  async prepare(): Promise<void> {
    const { cluster } = this;
    cluster.tuning = { layout: { partitionBits: 2, leafBits: 2 } };
    await cluster.startAll();
    // Each restart adds a run, so that the short form of vectors leaves some out.
    for (let run = 0; run < 4; run++) {
      await this.#writeBatch("old");
      await cluster.converged();
      await this.restart("eu");
    }
    await cluster.kernel.sleep(10_000);
    this.crash("ap");
    // Another owner must acknowledge an entry before it is truncated. That owner then goes back to an older disk.
    const disk = this.#disk("us");
    const image = present(disk.snapshot("/data"), "it has a store");
    await this.#writeBatch("new");
    const isTruncated = (): boolean =>
      cluster
        .at("eu")
        .status()
        .partitions.every(({ floor, vector }) => floor.equals(vector));
    await cluster.until(isTruncated, "truncated");
    this.crash("us");
    disk.restore("/data", image);
  }

  async #writeBatch(value: string): Promise<void> {
    const results = await this.cluster.at("eu").writeAll(
      KEYS.map((key) => put(key, value)),
      true,
    );
    expect(results.filter((result) => result instanceof Error)).toEqual([]);
  }

  #disk(name: string) {
    return present(this.cluster.members.get(name), "it was started").node.disk;
  }

  crash(name: string): void {
    present(this.cluster.members.get(name), "it was started").node.crash();
  }

  async restart(name: string): Promise<void> {
    this.crash(name);
    await this.cluster.start(name);
  }

  async empty(name: string): Promise<void> {
    this.crash(name);
    this.#disk(name).empty("/data");
    await this.cluster.start(name);
  }

  /** Starts `us`, and disconnects `eu` as soon as `us` has installed a snapshot. */
  async interruptCopy(): Promise<void> {
    const { cluster } = this;
    const { replica } = await cluster.start("us");
    const stop = replica.subscribe(({ kind }) => kind === "committed" && cluster.kernel.cut("eu", EVERYONE));
    await cluster.kernel.sleep(MINUTE_MS);
    stop();
    expect(await this.values("us")).toEqual(["new", "old"]);
  }

  /** The distinct values that the node has. */
  async values(name: string): Promise<string[]> {
    const rows = await Promise.all(KEYS.map((key) => this.cluster.at(name).read({ bucket: "test", key })));
    return [...new Set(rows.flatMap(({ row }) => valuesOf(row).registers))].sort();
  }

  /** What a read of all keys returns. */
  async readTogether(name: string): Promise<string[] | "refused"> {
    return this.cluster.at(name).readiness.check(true).ready ? this.values(name) : "refused";
  }

  /** The distinct results of reading all keys once a second. */
  async watch(name: string, durationMs: number): Promise<unknown[]> {
    const results = new Map<string, unknown>();
    for (let ms = 0; ms < durationMs; ms += 1_000) {
      await this.cluster.kernel.sleep(1_000);
      const result = await this.readTogether(name);
      results.set(String(result), result);
    }
    return [...results.values()];
  }
}

async function inScene(run: (scene: Scene, cluster: ReplicaCluster) => Promise<void>): Promise<void> {
  const scene = new Scene();
  await scene.cluster.kernel.run(async () => {
    await scene.prepare();
    await run(scene, scene.cluster);
  });
  expect(scene.cluster.failures).toEqual([]);
}

it("a node with half of a batch refuses to read records together, however long its source is unreachable", () =>
  inScene(async (scene, cluster) => {
    await scene.interruptCopy();
    expect(await scene.watch("us", 12 * MINUTE_MS)).toEqual(["refused"]);
    expect(cluster.at("us").status()).toMatchObject({
      ready: true,
      readyWarning: expect.stringMatching(/bring back or remove ap, eu/),
    });
  }));

it("a node with half of a batch still refuses after a restart", () =>
  inScene(async (scene) => {
    await scene.interruptCopy();
    await scene.restart("us");
    expect(await scene.watch("us", MINUTE_MS)).toEqual(["refused"]);
  }));

it("a node that copies from a node with half of a batch refuses too, although the two are equal", () =>
  inScene(async (scene, cluster) => {
    await scene.interruptCopy();
    await cluster.start("ap");
    await cluster.kernel.sleep(MINUTE_MS);
    expect(await scene.values("ap")).toEqual(["new", "old"]);
    expect([await scene.watch("ap", 10_000), await scene.watch("us", 10_000)]).toEqual([["refused"], ["refused"]]);

    cluster.kernel.heal("eu", EVERYONE);
    await cluster.converged();
    expect([await scene.readTogether("ap"), await scene.readTogether("us")]).toEqual([["new"], ["new"]]);
  }));

it("a node that has reached the target reads records together while an owner is down, also after a restart", () =>
  inScene(async (scene, cluster) => {
    await cluster.start("us");
    expect((await scene.watch("us", 20_000)).filter((result) => result !== "refused")).toEqual([["new"]]);
    scene.crash("eu");
    await scene.restart("us");
    expect((await scene.watch("us", 20_000)).at(-1)).toEqual(["new"]);
  }));

it("a node whose source has lost its disk stops waiting once each other owner has reported", () =>
  inScene(async (scene, cluster) => {
    await scene.interruptCopy();
    await scene.empty("eu");
    cluster.kernel.heal("eu", EVERYONE);
    expect(await scene.watch("us", MINUTE_MS)).toEqual(["refused"]);

    await cluster.start("ap");
    for (const name of ["us", "ap", "eu"]) expect((await scene.watch(name, 20_000)).at(-1)).toEqual(["new", "old"]);
  }));
