import { describe, expect, it } from "vitest";
import { utf8 } from "../../src/kernel/bytes.ts";
import { markKey, marksOfDevice } from "../../src/kernel/device-mark-keys.ts";
import { type AgreedKey, BucketKeys } from "../../src/replica/encryption/bucket-keys.ts";
import type { WrappingKeys } from "../../src/runtime/env/env.ts";
import { EMPTY_IMAGE } from "../../src/storage/memory/image.ts";
import { put, ReplicaCluster, valuesOf, write } from "./cluster.ts";

const CANARY = "canary-in-the-coal-mine";
const KEY = { bucket: "test", key: "k" };
const mark = { id: new Uint8Array(16).fill(1), body: new Uint8Array(8).fill(2) };

/** Replicas whose bucket `test` has a key that each can unwrap, until it is destroyed there. */
class SealedCluster extends ReplicaCluster {
  readonly keys = new Map<string, BucketKeys>();
  readonly destroyed = new Set<string>();
  /** What each node has heard, and whom to tell there. */
  readonly agreed = new Map<string, Map<string, AgreedKey>>();
  readonly listeners = new Map<string, () => void>();

  constructor(names: readonly string[], more: { historyMs?: number } = {}) {
    super(1, names, more);
    this.envOf = (env, name) => {
      const wrappingKeys: WrappingKeys = {
        find: async () => (this.destroyed.has(name) ? "destroyed" : [new Uint8Array(32).fill(7)]),
        destroy: async () => {
          this.destroyed.add(name);
          return null;
        },
      };
      const keys = new BucketKeys({ ...env, wrappingKeys }, (reason) => this.failures.push(reason));
      this.keys.set(name, keys);
      return {
        ...env,
        disk: { ...env.disk, openStore: async (dir) => keys.over(await env.disk.openStore(dir)) },
      };
    };
  }

  override async start(name: string) {
    const member = await super.start(name);
    const onChange = (listener: () => void): void => void this.listeners.set(name, listener);
    const bucketKeys = this.agreed.get(name) ?? new Map<string, AgreedKey>();
    this.agreed.set(name, bucketKeys);
    this.keys.get(name)?.serve(member.replica, { state: { bucketKeys }, onChange, keep: async () => true });
    return member;
  }

  async agree(name: string, key: AgreedKey): Promise<void> {
    this.agreed.get(name)?.set(key.bucket, key);
    this.listeners.get(name)?.();
    const state = key.wrapped === null ? "destroyed" : "encrypted";
    let [own] = (await this.keys.get(name)?.states("test")) ?? [];
    while (own?.state !== state) {
      await this.kernel.sleep(50);
      [own] = (await this.keys.get(name)?.states("test")) ?? [];
    }
  }

  get areLinked(): boolean {
    return [...this.members.values()].every(({ replica }) => replica.status().peers.every(({ link }) => link === "up"));
  }

  /** Does any of the disks hold that? */
  holds(text: string): boolean {
    return [...this.members.values()].some(({ node }) => isIn(node.disk.snapshot("/data"), Buffer.from(text)));
  }
}

function isIn(what: unknown, bytes: Buffer): boolean {
  if (what instanceof Uint8Array) return Buffer.from(what.buffer, what.byteOffset, what.length).includes(bytes);
  if (typeof what === "string") return what.includes(bytes.toString());
  if (typeof what !== "object" || what === null) return false;
  const parts = what instanceof Map ? [...what.keys(), ...what.values()] : Object.values(what);
  return parts.some((part) => isIn(part, bytes));
}

describe("a bucket with a key", () => {
  it("has its values on no disk, and nobody can read them once the key is destroyed", async () => {
    const cluster = new SealedCluster(["eu", "us"]);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.at("eu").write(put("k", CANARY, { bucket: "plain" }));
      await cluster.converged();
      expect(cluster.holds(CANARY)).toBe(true); // where it would be seen
      await cluster.at("eu").write(write("k", [{ path: [], removeAll: true }], { bucket: "plain" }));
      await cluster.until(() => cluster.areLinked, "the two reach each other");
      const key = (await cluster.keys.get("eu")?.wrap("test", undefined)) as AgreedKey;
      for (const name of ["eu", "us"]) await cluster.agree(name, key);

      const secret = `${CANARY} 2`;
      await cluster.at("eu").write(put("k", secret, { idempotencyKey: mark, reason: secret }));
      const edit = { op: "edit", engine: "yjs", update: utf8(secret) } as const;
      await cluster.at("eu").write(write("doc", [{ path: [], slot: edit }]));
      cluster.kernel.cut("eu", "us");
      await cluster.at("eu").write(put("torn", `${secret} eu`));
      await cluster.at("us").write(put("torn", `${secret} us`));
      cluster.kernel.heal();
      await cluster.converged();
      await cluster.at("us").write(put("torn", "settled", { settles: true })); // what lost is in the journal
      await cluster.converged();
      expect(valuesOf((await cluster.at("us").read(KEY)).row).registers).toEqual([secret]);
      expect(await Array.fromAsync(cluster.at("us").journal({ limit: 9 }))).toHaveLength(2);
      expect(cluster.holds(secret)).toBe(false);

      cluster.members.get("eu")?.node.crash();
      await cluster.start("eu");
      expect(valuesOf((await cluster.at("eu").read(KEY)).row).registers).toEqual([secret]);
      await cluster.converged();

      // One that hasn't heard of it yet goes on, and the two still agree on what is there.
      await cluster.agree("eu", { ...key, wrapped: null });
      await expect(cluster.at("eu").read(KEY)).rejects.toMatchObject({ slug: "key-destroyed" });
      await expect(cluster.at("eu").write(put("k", "more"))).rejects.toMatchObject({ slug: "key-destroyed" });
      await cluster.at("us").write(put("late", secret));
      await cluster.converged();
      await cluster.agree("us", { ...key, wrapped: null });
      await cluster.until(() => cluster.at("us").status().records === 0, "what was left is gone");
      await cluster.converged();
      expect(cluster.holds(secret)).toBe(false);
    });
    expect(cluster.failures).toEqual([]);
  });

  it("is scanned in reverse, past the marks of devices", async () => {
    const cluster = new SealedCluster(["eu"]);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.agree("eu", (await cluster.keys.get("eu")?.wrap("test", undefined)) as AgreedKey);
      const keys = ["\u{10ffff}z", "\u{10ffff}a", "😀", "\uffff", "a"];
      for (const key of [...keys, markKey(marksOfDevice("phone"), 0)]) await cluster.at("eu").write(put(key, key));
      const { rows } = await cluster
        .at("eu")
        .scan({ bucket: "test", prefix: "", isReverse: true, limit: 9, maxBytes: 9_999 });
      expect(rows.flatMap(({ row }) => valuesOf(row).registers)).toEqual(keys);
    });
  });

  it("seals what was there before, and says where it can't", async () => {
    const cluster = new SealedCluster(["eu"]);
    await cluster.kernel.run(async () => {
      const { node } = await cluster.start("eu");
      await cluster.at("eu").write(put("k", CANARY));
      await cluster
        .at("eu")
        .write(write("doc", [{ path: [], slot: { op: "edit", engine: "yjs", update: utf8(CANARY) } }]));
      await cluster.agree("eu", (await cluster.keys.get("eu")?.wrap("test", undefined)) as AgreedKey);
      const { rows, log } = node.disk.snapshot("/data") ?? {};
      expect([isIn(rows, Buffer.from(CANARY)), isIn(log, Buffer.from(CANARY))]).toEqual([false, true]);
      expect(await cluster.keys.get("eu")?.states("test")).toMatchObject([{ state: "encrypted", plainIsLeft: true }]);
      expect(valuesOf((await cluster.at("eu").read(KEY)).row).registers).toEqual([CANARY]);
    });
    expect(cluster.failures).toEqual([]);
  });

  it("has no value on the disk of an emptied node that is slow to get the key", async () => {
    const cluster = new SealedCluster(["eu", "us"]);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.until(() => cluster.areLinked, "the two reach each other");
      const key = (await cluster.keys.get("eu")?.wrap("test", undefined)) as AgreedKey;
      await cluster.agree("eu", key);
      await cluster.at("eu").write(put("k", CANARY));
      const { node } = cluster.members.get("us") ?? {};
      node?.crash();
      node?.disk.restore("/data", EMPTY_IMAGE);
      await cluster.start("us");
      await cluster.until(() => cluster.areLinked, "they do again");
      await expect(cluster.at("us").write(put("new", CANARY))).rejects.toMatchObject({ slug: "not-serving" });
      await cluster.at("eu").write(put("later", CANARY));
      await cluster.kernel.sleep(20_000);
      expect(cluster.at("us").status().records).toBe(0);
      await cluster.agree("us", key);
      await cluster.converged();
      expect(valuesOf((await cluster.at("us").read(KEY)).row).registers).toEqual([CANARY]);
      expect(cluster.holds(CANARY)).toBe(false);
    });
    expect(cluster.failures).toEqual([]);
  });

  it("can't be read from an older copy of a disk either, whose other buckets can", async () => {
    const cluster = new SealedCluster(["eu"]);
    await cluster.kernel.run(async () => {
      const { node } = await cluster.start("eu");
      const key = (await cluster.keys.get("eu")?.wrap("test", undefined)) as AgreedKey;
      await cluster.agree("eu", key);
      await cluster.at("eu").write(put("k", CANARY));
      await cluster.at("eu").write(put("k", "plain", { bucket: "other" }));
      const copy = node.disk.snapshot("/data");
      await cluster.agree("eu", { ...key, wrapped: null });
      node.crash();
      if (copy) node.disk.restore("/data", copy);
      await cluster.start("eu");
      await expect(cluster.at("eu").read(KEY)).rejects.toMatchObject({ slug: "key-destroyed" });
      expect(valuesOf((await cluster.at("eu").read({ ...KEY, bucket: "other" })).row).registers).toEqual(["plain"]);
    });
    expect(cluster.failures).toEqual([]);
  });
});
