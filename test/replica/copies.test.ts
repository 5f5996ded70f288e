import { describe, expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import { sizesOf } from "../../src/kernel/memory-sizes.ts";
import type { ClientWrite } from "../../src/replica/api.ts";
import type { Replica } from "../../src/replica/replica.ts";
import { SnapshotReader } from "../../src/replica/sync/snapshot-reader.ts";
import { MemoryAccount } from "../../src/runtime/env/memory-account.ts";
import type { Link } from "../../src/runtime/transport/link.ts";
import { damageRow } from "../../src/storage/memory/store.ts";
import { configOf, MIB, put, ReplicaCluster, write } from "./cluster.ts";
import { Taps } from "./taps.ts";

// Copies of partitions go to who comes when the logs of the others are cut: over a connection of their own.

interface Scene {
  readonly cluster: ReplicaCluster;
  readonly taps: Taps;
  /** What came to a node on connections for copies. */
  copiedBytes(name: string): number;
}

async function withNodes(names: readonly string[], run: (scene: Scene) => Promise<void>): Promise<void> {
  const cluster = new ReplicaCluster(7, names, { historyMs: 2_000 });
  const taps = new Taps();
  cluster.envOf = taps.envOf;
  const copiedBytes = (name: string): number =>
    taps.all
      .filter(({ from, traffic }) => from === name && traffic === "bulk")
      .reduce((sum, { receivedBytes }) => sum + receivedBytes, 0);
  await cluster.kernel.run(() => run({ cluster, taps, copiedBytes }));
  expect(cluster.failures).toEqual([]);
}

const isCut = (replica: Replica): boolean => replica.status().partitions.every(({ floor }) => floor.size > 0);

/** Until who comes needs copies: in every partition something was written. */
async function cutLogs({ cluster }: Scene, names: readonly string[]): Promise<void> {
  await cluster.until(() => names.every((name) => isCut(cluster.at(name))), "cut");
}

const many = (value: string): ClientWrite[] => Array.from({ length: 300 }, (_, i) => put(`k${i}`, value));

describe("the connection on which copies travel", () => {
  it("is opened again when it was reset", async () => {
    await withNodes(["eu", "us", "ap"], async (scene) => {
      const { cluster, taps } = scene;
      for (const name of ["eu", "ap"]) await cluster.start(name);
      await cluster.at("eu").writeAll(many("v".repeat(1_000)));
      await cutLogs(scene, ["eu", "ap"]);
      let resets = 0;
      taps.onData = (tap) => {
        if (tap.traffic !== "bulk" || tap.receivedBytes < 10_000 || resets === 3) return;
        resets += 1;
        tap.reset();
      };
      await cluster.start("us");
      await cluster.converged(120_000);
      expect(resets).toBe(3);
    });
  });
});

it("a connection that ends in the moment of its welcome is no connection", async () => {
  await withNodes(["eu", "us", "ap"], async (scene) => {
    const { cluster, taps } = scene;
    for (const name of ["eu", "ap"]) await cluster.start(name);
    await cluster.at("eu").writeAll(many("v"));
    await cutLogs(scene, ["eu", "ap"]);
    taps.endsAtOnce = ({ from, traffic }) => from === "us" && traffic === "delta" && taps.all.length < 10;
    await cluster.start("us");
    await cluster.converged();
  });
});

describe("who comes when the logs are cut", () => {
  it("gets a record that is larger than a frame", { timeout: 180_000 }, async () => {
    const writers = ["eu", "ap", "sa"];
    await withNodes([...writers, "us"], async (scene) => {
      const { cluster } = scene;
      const { limits } = configOf("eu", new Map());
      for (const name of writers) await cluster.start(name, { limits: { ...limits, rowBytes: 8 * MIB } });
      await cluster.at("eu").writeAll(many("v"));
      await cluster.converged();
      // Each of them is cut off, and adds siblings up to the bound.
      for (const [i, name] of writers.entries())
        for (const other of writers.slice(i + 1)) cluster.kernel.cut(name, other);
      for (const name of writers) {
        const slot = { op: "assign", contentType: "text/plain", bytes: utf8(name.repeat(0.45 * MIB)) } as const;
        const ops = Array.from({ length: 7 }, (_, i) => ({ path: [`${i}`], slot }));
        await cluster.at(name).write(write("large", ops));
      }
      cluster.kernel.heal();
      await cluster.converged();
      await cluster.kernel.sleep(10_000);
      await cutLogs(scene, writers);
      await cluster.start("us");
      await cluster.converged(300_000);
      const { row } = await cluster.at("us").read({ bucket: "test", key: "large" });
      expect(row.cells.size).toBe(21);
    });
  });

  it("gets what differs, once, where it was away for a while", async () => {
    await withNodes(["eu", "us", "ap"], async (scene) => {
      const { cluster, copiedBytes } = scene;
      await cluster.startAll();
      await cluster.at("eu").writeAll(many("v".repeat(10_000)));
      await cluster.converged();
      await cluster.kernel.sleep(5_000);
      await cluster.at("us").stop();
      cluster.members.get("us")?.node.crash();
      const changed = many("w".repeat(10_000)).slice(0, 30);
      await cluster.at("eu").writeAll(changed);
      await cluster.kernel.sleep(10_000);
      await cluster.start("us");
      await cluster.converged();
      const overhead = 64 * 2_000;
      expect(copiedBytes("us")).toBeGreaterThan(changed.length * 10_000);
      expect(copiedBytes("us")).toBeLessThan(changed.length * 10_000 + overhead);
    });
  });

  it("gets no partition from a peer that lost a row of it without a trace, and the others at once", async () => {
    await withNodes(["eu", "us", "ap"], async (scene) => {
      const { cluster } = scene;
      const nodeOf = (name: string) => present(cluster.members.get(name), "it was started").node;
      for (const name of ["eu", "ap"]) await cluster.start(name);
      const [first] = await cluster.at("eu").writeAll(many("v"));
      await cutLogs(scene, ["eu", "ap"]);
      nodeOf("ap").crash();
      await cluster.at("eu").stop();
      nodeOf("eu").crash();
      const { disk } = nodeOf("eu");
      disk.restore("/data", damageRow(present(disk.snapshot("/data"), "it has data"), "test", "k0", "remove"));
      await cluster.start("eu");
      await cluster.start("us");
      const behind = (): number[] => {
        const theirs = cluster.at("eu").status().partitions;
        const mine = cluster.at("us").status().partitions;
        return theirs.flatMap(({ partition, vector }, i) => (mine[i]?.vector.equals(vector) ? [] : [partition]));
      };
      await cluster.until(() => behind().length <= 1, "caught up in all but one");
      expect([behind(), first]).toEqual([[expect.any(Number)], expect.objectContaining({ partition: behind()[0] })]);
      await cluster.start("ap");
      await cluster.converged();
      expect((await cluster.at("us").read({ bucket: "test", key: "k0" })).row.cells.size).toBe(1);
    });
  });
});

it("a copy that can't be read is closed: the peer serves only so many at a time", async () => {
  const none = new Uint8Array();
  const answers = new Map<string, unknown>([
    ["copy-open", { id: 1, rows: 1, vector: none, floor: none, leaves: [0], sums: none, staged: [], more: 0 }],
    ["copy-read", { rows: [] }],
    ["copy-close", null],
  ]);
  const asked: string[] = [];
  const request = async (op: string): Promise<unknown> => {
    asked.push(op);
    return answers.get(op);
  };
  const env = { clock: { wallMs: () => 0, monotonicMs: () => 0 }, account: new MemoryAccount(sizesOf()) };
  const options = { env, sizes: { answerBytes: 1_000 } };
  const copy = await SnapshotReader.open({ request } as unknown as Link, options, { partition: 0, leaves: [0] });
  await expect(copy.all()).rejects.toThrow("truncated");
  expect(asked).toEqual(["copy-open", "copy-read", "copy-close"]);
});
