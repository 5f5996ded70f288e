import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { type Entry, hashKey, leafOf, partitionOf, slotOf } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { memorySizes } from "../../src/kernel/memory-sizes.ts";
import type { ClientWrite } from "../../src/replica/api.ts";
import { purgeShredded } from "../../src/replica/gc/crypto-shredding.ts";
import { Peers } from "../../src/replica/peers/peers.ts";
import { LAYOUT } from "../../src/replica/replica.ts";
import { partsBucket } from "../../src/replica/rows/document-parts.ts";
import { SnapshotInstaller } from "../../src/replica/snapshot/install.ts";
import type { ReplicaSet } from "../../src/replica/types/replica-set.ts";
import { Pipeline } from "../../src/replica/write/pipeline.ts";
import type { Env } from "../../src/runtime/env/env.ts";
import { MemoryAccount, type MemoryPart } from "../../src/runtime/env/memory-account.ts";
import { sha256 } from "../../src/runtime/env/real/env.ts";
import { damageRow, openMemoryStore, type StoreImage } from "../../src/storage/memory/store.ts";
import { commitOf, type Store } from "../../src/storage/store.ts";
import { configOf, del, MIB, put, ReplicaCluster, write } from "./cluster.ts";
import { registersAt, repaired, restartWith, run } from "./damaging.ts";
import { withPipeline } from "./with-pipeline.ts";

// A node with a small memory account works through records that are several times as large together.

const ACCOUNT_BYTES = MIB;
const VALUE = "v".repeat(50_000);

const { salt } = configOf("eu", new Map()).cluster;
const slotOfKey = (key: string): number => slotOf(hashKey(sha256, salt, "test", key));
/** Three keys in each of the first 20 leaves of a partition, which a repair would compare together. */
const LEAVES: string[][] = Array.from({ length: 20 }, () => []);
for (let i = 0; LEAVES.some(({ length }) => length < 3); i++) {
  const slot = slotOfKey(`k${i}`);
  const keys = partitionOf(slot, LAYOUT) === 0 ? LEAVES[leafOf(slot, LAYOUT)] : undefined;
  if (keys && keys.length < 3) keys.push(`k${i}`);
}
const KEYS = LEAVES.flat();

function damageEachLeaf(image: StoreImage): StoreImage {
  return LEAVES.reduce((left, [key = ""]) => damageRow(left, "test", key, "flip"), image);
}

let account: MemoryAccount;
/** The most bytes of stored rows that one read has returned, or one transaction has held. */
let loadedMax = 0;
/** The parts that had memory during a commit of large rows. */
const counted = new Set<MemoryPart>();

function forget(): void {
  loadedMax = 0;
  counted.clear();
}

beforeEach(() => {
  account = new MemoryAccount({ accountBytes: ACCOUNT_BYTES, reserveBytes: 0 });
  forget();
  const store: Store = Object.getPrototypeOf(openMemoryStore());
  const { readRows } = store;
  vi.spyOn(store, "readRows").mockImplementation(async function (this: Store, keys, maxBytes) {
    const reads = await readRows.call(this, keys, maxBytes);
    loadedMax = Math.max(
      loadedMax,
      reads.reduce((sum, read) => sum + (read?.body?.length ?? 0), 0),
    );
    return reads;
  });
  const { commit } = Pipeline.prototype;
  vi.spyOn(Pipeline.prototype, "commit").mockImplementation(function (this: Pipeline, batch, more) {
    const bytes = [...batch.rows.values()].reduce((sum, { beforeBytes }) => sum + beforeBytes, 0);
    loadedMax = Math.max(loadedMax, bytes);
    if (bytes > 0) for (const usage of account.usage()) if (usage.bytes >= VALUE.length) counted.add(usage.part);
    return commit.call(this, batch, more);
  });
});
afterEach(() => vi.restoreAllMocks());

function expectSmallSteps(...parts: MemoryPart[]): void {
  expect(loadedMax).toBeGreaterThan(VALUE.length);
  expect(loadedMax).toBeLessThan(ACCOUNT_BYTES / 2);
  expect([...counted]).toEqual(parts);
  expect(account.usage().filter(({ bytes }) => bytes !== 0)).toEqual([]);
}

/** Only the node `eu` has the small account. */
async function withRecords(
  names: readonly string[],
  historyMs: number,
  test: (cluster: ReplicaCluster, stop: () => Promise<void>) => Promise<void>,
  ttlMs?: number,
): Promise<void> {
  const cluster = new ReplicaCluster(1, names, { historyMs });
  cluster.envOf = (env, name) => (name === "eu" ? { ...env, account } : env);
  await run(cluster, async () => {
    await cluster.startAll();
    await cluster.kernel.sleep(2_000);
    for (const key of KEYS) await cluster.at("eu").write(put(key, VALUE, ttlMs ? { life: { ttlMs } } : {}));
    await cluster.converged();
    await test(cluster, async () => {
      const { replica, node } = present(cluster.members.get("eu"), "it was started");
      await replica.stop();
      node.crash();
    });
  });
}

async function countRecords(cluster: ReplicaCluster): Promise<number> {
  return (await cluster.at("eu").buckets()).find(({ bucket }) => bucket === "test")?.rows ?? 0;
}

function untilTruncated(cluster: ReplicaCluster): Promise<void> {
  const isTruncated = (name: string): boolean => {
    const { floor, vector } = present(cluster.at(name).status().partitions[0], "it has partitions");
    return floor.equals(vector);
  };
  return cluster.until(() => isTruncated("us") && isTruncated("ap"), "truncated");
}

const HOUR_MS = 3_600_000;

/** A small write that keeps the value. */
const touch = (key: string): ClientWrite => write(key, [], { life: { ttlMs: HOUR_MS } });

describe("a node loads a few large records at a time", () => {
  it("when they have expired while it was stopped", () =>
    withRecords(
      ["eu"],
      HOUR_MS,
      async (cluster, stop) => {
        await stop();
        await cluster.kernel.sleep(30_000);
        await cluster.start("eu");
        await cluster.until(() => cluster.at("eu").status().records === 0, "removed");
        await cluster.kernel.sleep(100);
        expectSmallSteps("background");
      },
      20_000,
    ));

  it.each([
    ["the log", HOUR_MS],
    ["a snapshot", 2_000],
  ])("when it gets the deletes that it has missed from %s", (source, historyMs) =>
    withRecords(["eu", "us", "ap"], historyMs, async (cluster, stop) => {
      await stop();
      for (const key of KEYS) await cluster.at("us").write(del(key));
      if (source === "a snapshot") await untilTruncated(cluster);
      forget();
      await cluster.start("eu");
      await cluster.converged();
      await cluster.kernel.sleep(1_000);
      expect(await countRecords(cluster)).toBe(0);
      expectSmallSteps("replication");
    }),
  );

  it("and a stop doesn't wait for the remaining deletes, which it gets again", () =>
    withRecords(["eu", "us"], HOUR_MS, async (cluster, stop) => {
      await stop();
      for (const key of KEYS) await cluster.at("us").write(del(key));
      const { promise: isReceiving, resolve } = Promise.withResolvers<void>();
      const { receive } = Pipeline.prototype;
      vi.spyOn(Pipeline.prototype, "receive").mockImplementationOnce(function (this: Pipeline, entries) {
        resolve();
        return receive.call(this, entries);
      });
      await cluster.start("eu");
      await isReceiving;
      const stopping = cluster.at("eu");
      await stop();
      expect(stopping.status().records).toBeGreaterThan(KEYS.length / 2);
      await cluster.start("eu");
      await cluster.converged();
      expect(await countRecords(cluster)).toBe(0);
    }));

  it("and refuses pushes while replication holds much memory, but still catches up", () =>
    withRecords(["eu", "us"], HOUR_MS, async (cluster) => {
      const others = account.claim("replication");
      others.resize(ACCOUNT_BYTES / 2);
      await cluster.at("us").write(put("pushed", "v"));
      await cluster.kernel.sleep(300);
      expect(await registersAt(cluster, "eu", "pushed")).toEqual([]);
      await cluster.converged();
      expect(await registersAt(cluster, "eu", "pushed")).toEqual(["v"]);

      others.release();
      await cluster.kernel.sleep(10_000);
      await cluster.at("us").write(put("pushed", "w"));
      await cluster.kernel.sleep(300);
      expect(await registersAt(cluster, "eu", "pushed")).toEqual(["w"]);
    }));

  it("when many quorum reads lack the same ones", () =>
    withRecords(["eu", "us"], HOUR_MS, async (cluster) => {
      const [others, pulling] = [account.claim("replication"), { now: 0, most: 0 }];
      others.resize(ACCOUNT_BYTES / 2); // keeps the pushes out
      const { takeEntries } = Peers.prototype;
      vi.spyOn(Peers.prototype, "takeEntries").mockImplementation(function (this: Peers, bodies) {
        pulling.most = Math.max(pulling.most, ++pulling.now);
        return takeEntries.call(this, bodies).finally(() => pulling.now--);
      });
      await Promise.all(KEYS.map((key) => cluster.at("us").write(put(key, `${VALUE}2`))));
      const join = () => cluster.at("eu").durability.join([0], { among: "owners", amount: "all" }, 10_000);
      expect((await Promise.all(Array.from({ length: 50 }, join))).flat()).toEqual([]);
      expect(pulling.most).toBeLessThanOrEqual(8);
    }));

  it("when they have changed while it fetched a snapshot without them", () =>
    withRecords(["eu", "us", "ap"], 2_000, async (cluster, stop) => {
      await stop();
      const [deleted = "", ...others] = KEYS;
      await cluster.at("us").write(del(deleted));
      await untilTruncated(cluster);
      const { begin } = SnapshotInstaller.prototype;
      const installing = vi.spyOn(SnapshotInstaller.prototype, "begin");
      installing.mockImplementationOnce(async function (this: SnapshotInstaller, ...snapshot) {
        for (const key of others) await cluster.at("eu").write(touch(key));
        forget();
        return begin.apply(this, snapshot);
      });
      await cluster.start("eu");
      await cluster.converged();
      await cluster.kernel.sleep(1_000);
      expect(installing).toHaveBeenCalledOnce();
      for (const key of others) expect(await registersAt(cluster, "eu", key)).toEqual([VALUE]);
      expect(await countRecords(cluster)).toBe(others.length);
      expectSmallSteps("replication");
    }));

  it("when a peer heals their leaves", () =>
    withRecords(["eu", "us"], HOUR_MS, async (cluster) => {
      await restartWith(cluster, "eu", damageEachLeaf);
      expect(await repaired(cluster, cluster.at("eu"))).toMatchObject({ state: "done", healedLeaves: LEAVES.length });
      for (const key of KEYS) expect(await registersAt(cluster, "eu", key)).toEqual([VALUE]);
      expectSmallSteps("replication");
    }));

  it("when it accepts the loss of rows in their leaves", () =>
    withRecords(["eu"], HOUR_MS, async (cluster) => {
      await restartWith(cluster, "eu", damageEachLeaf);
      await repaired(cluster, cluster.at("eu"));
      forget();
      await cluster.at("eu").acceptLoss(false);
      expect(await countRecords(cluster)).toBe(KEYS.length - LEAVES.length);
      expectSmallSteps("replication");
    }));

  it("when a move reads them", () =>
    withRecords(
      ["eu"],
      HOUR_MS,
      async (cluster) => {
        const { source } = cluster.at("eu").bucketTransfer;
        expect((await source.holds("test", null)).holds).toEqual([]);
        const keys: string[] = [];
        while (keys.length < KEYS.length)
          for (const { key, body } of await source.read("test", KEYS.slice(keys.length))) {
            expect(body?.length).toBeGreaterThan(VALUE.length);
            keys.push(key);
          }
        expect(keys).toEqual(KEYS);
        expectSmallSteps();
      },
      HOUR_MS,
    ));
});

const US = makeActorId(parseNodeId("us"), 1, 1);

function entryOf(first: number, key: string, value: string): Entry {
  const content = { kind: "register", contentType: "text/plain", bytes: utf8(value) } as const;
  const stamp = { hlc: { ms: 1, counter: first }, author: "a", suspect: false };
  return { actor: US, first, bucket: "test", key, adds: [{ path: [], content }], removes: [], stamp };
}

/** The records are in the store, and not in the cache. */
function withStoredRecords(test: (pipeline: Pipeline) => Promise<void>): Promise<void> {
  const prepare = (env: Env): void => void Object.assign(env, { account });
  return withPipeline(
    async (pipeline, failures) => {
      for (const key of KEYS) await pipeline.write([put(key, VALUE)]);
      pipeline.rows.cache.clear();
      await test(pipeline);
      expect(failures).toEqual([]);
    },
    undefined,
    undefined,
    prepare,
  );
}

describe("the write pipeline", () => {
  it("commits many large writes and entries in several transactions, and in their order", () =>
    withPipeline(
      async (pipeline, failures, { store }) => {
        const commits = vi.spyOn(store, "commit");
        const work = KEYS.flatMap((key, at) => [
          pipeline.write([put(`own ${key}`, VALUE)]),
          pipeline.receive([entryOf(at + 1, key, VALUE)]),
        ]);
        await Promise.all(work);
        const logs = commits.mock.calls.map(([{ log }]) => log);
        const sizes = logs.map((log) => log.reduce((sum, { body }) => sum + body.length, 0));
        expect(Math.max(...sizes)).toBeLessThan(MIB + 2 * VALUE.length);
        expect(logs.flat().map(({ actor }) => actor === US)).toEqual(KEYS.flatMap(() => [false, true]));
        expect(failures).toEqual([]);
      },
      undefined,
      undefined,
      (env) => Object.assign(env, { memory: { sizes: memorySizes(256 * MIB, 256 * MIB) } }),
    ));

  it("tells the store how much a delete frees", () =>
    withPipeline(async (pipeline, _, { store }) => {
      const commits = vi.spyOn(store, "commit");
      for (const request of [put("k", VALUE), del("k")]) await pipeline.write([request]);
      expect(commits.mock.calls.map(([{ freedBytes = 0 }]) => Math.round(freedBytes / VALUE.length))).toEqual([0, 1]);
    }));

  it("tells the store how much the documents of a shredded bucket free", () =>
    withPipeline(async (pipeline, _, { store }) => {
      const part = { bucket: partsBucket, key: "test/k/1", slot: 0, body: utf8(VALUE), conflict: false };
      await pipeline.housekeep(commitOf({ rows: [part] }));
      const commits = vi.spyOn(store, "commit");
      const env = { account: new MemoryAccount({ accountBytes: ACCOUNT_BYTES, reserveBytes: 0 }) };
      const owners = { destroyed: ["test"], notServing: "starting" } as unknown as ReplicaSet;
      await purgeShredded({ store, env, pipeline, owners, peers: { nearestFirst: () => [] } });
      expect(commits.mock.calls.map(([{ freedBytes }]) => freedBytes)).toEqual([VALUE.length]);
    }));

  it("applies the entries that waited for a gap in several transactions", () =>
    withStoredRecords(async (pipeline) => {
      const entries = KEYS.map((key, at) => entryOf(at + 1, key, "small"));
      await pipeline.receive(entries.slice(1));
      expect(pipeline.partition(0).state.early).toHaveLength(KEYS.length - 1);
      expect((await pipeline.receive(entries.slice(0, 1))).gaps).toEqual([]);
      expect(pipeline.partition(0).state.vector.seq(US)).toBe(KEYS.length);
      expectSmallSteps("replication");
    }));

  it("buffers only the early entries that fit into memory, and takes the others when they are sent again", () =>
    withStoredRecords(async (pipeline) => {
      const entries = KEYS.map((key, at) => entryOf(at + 1, key, VALUE));
      for (const entry of entries.slice(1))
        expect((await pipeline.receive([entry])).gaps).toEqual([{ partition: 0, actor: US, from: 1 }]);
      const bytes = pipeline.partition(0).state.early.length * VALUE.length;
      expect(bytes).toBeGreaterThan(0);
      expect(bytes).toBeLessThan(ACCOUNT_BYTES / 4);
      expect(account.usage().find(({ part }) => part === "replication")?.bytes).toBeGreaterThan(bytes);
      await pipeline.receive(entries);
      expect(pipeline.partition(0).state.vector.seq(US)).toBe(KEYS.length);
      expectSmallSteps("replication");
    }));

  it("loads the records of an atomic batch together, even if the account is full", () =>
    withStoredRecords(async (pipeline) => {
      account.claim("streams").resize(ACCOUNT_BYTES);
      const results = await pipeline.write(KEYS.map(del), true);
      expect(results.filter((result) => result instanceof Error)).toEqual([]);
      expect(loadedMax).toBeGreaterThan(KEYS.length * VALUE.length);
      expect(counted).toContain("requests");
    }));

  it("refuses the rest of a plain batch whose changed records fill the account", () =>
    withStoredRecords(async (pipeline) => {
      const touches = KEYS.map(touch);
      const slugs = (await pipeline.write(touches)).map((result) => ("slug" in result ? result.slug : "written"));
      const written = slugs.lastIndexOf("written") + 1;
      expect(written).toBeGreaterThan(0);
      expect(written * VALUE.length).toBeLessThan(1.5 * ACCOUNT_BYTES);
      expect(slugs).toEqual(KEYS.map((_, at) => (at < written ? "written" : "overloaded")));
      expectSmallSteps("requests");
      expect((await pipeline.writeInBackground(touches)).filter((result) => result instanceof Error)).toEqual([]);
    }));
});
