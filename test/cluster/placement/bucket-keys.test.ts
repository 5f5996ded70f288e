import { describe, expect, it } from "vitest";
import { allShards, type Shard } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { WrappingKeys } from "../../../src/runtime/env/env.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { foldersAt, holdersNow, newestState, sendJson, setHome, settled, takeSteps } from "../../sim/homes.ts";
import { everywhere, get, put, said } from "../../sim/scenarios/kit.ts";
import { all, archiveIn, backUpNow, Restorer, withBackups } from "./backups-kit.ts";
import { placesWith } from "./plain-text.ts";

const EU = { buckets: ["b"], regions: { eu: 2 }, shards: 1 };
const SECRET = "a secret value";
const KEY = new Uint8Array(32).fill(7);

/** The key files of the nodes in `eu`. Other nodes have none. */
class KeyFiles {
  readonly lines = new Map<string, readonly Uint8Array[] | "destroyed">(
    ["eu1", "eu2", "eu3"].map((node) => [node, [KEY]]),
  );
  /** What reading a file waits for. */
  delay: () => Promise<void> = async () => {};

  readonly of = (node: string): WrappingKeys =>
    node.startsWith("eu")
      ? {
          find: () => this.delay().then(() => this.lines.get(node) ?? []),
          destroy: async () => {
            this.lines.set(node, "destroyed");
            return null;
          },
        }
      : { find: () => Promise.reject(new Error("there is no key file")), destroy: async () => null };
}

function withKeys(seed: number, run: (c: SimCluster, files: KeyFiles) => Promise<void>): Promise<void> {
  const files = new KeyFiles();
  const checked = async (c: SimCluster): Promise<void> => {
    await run(c, files);
    expect(c.names.map((node) => c.member(node).failure)).toEqual(c.names.map(() => null));
  };
  return withBackups(seed, { eu: 3, us: 1 }, checked, { wrappingKeys: files.of });
}

async function onKey(c: SimCluster, method: string, query = ""): Promise<[number, unknown]> {
  const response = await c.request("us1", { method, path: `/v1/buckets/b/key${query}` });
  return [response.status, JSON.parse(await response.text())];
}

function sceneOf(c: SimCluster): { readonly shard: Shard; readonly holds: readonly string[]; readonly spare: string } {
  const shard = present(allShards(newestState(c))[0], "the home has one");
  const { holds } = holdersNow(c, shard);
  return { shard, holds, spare: c.names.find((node) => node.startsWith("eu") && !holds.includes(node)) ?? "" };
}

describe("an encrypted bucket in a home", () => {
  it("needs the wrapping key at all nodes inside and at none outside, and no store has a value, also at a later holder", () =>
    withKeys(1, async (c, files) => {
      await setHome(c, "eu", EU);
      const { shard, holds, spare } = sceneOf(c);
      files.lines.delete(spare);
      expect(await onKey(c, "PUT")).toMatchObject([400, { detail: expect.stringMatching(`^${spare} can't`) }]);
      expect(newestState(c).bucketKeys.size).toBe(0);
      files.lines.set(spare, [KEY]);
      const nodes = holds.map((node) => ({ node, state: "encrypted", plainIsLeft: false }));
      expect(await onKey(c, "PUT")).toMatchObject([200, { nodes }]);
      expect(await onKey(c, "GET")).toMatchObject([200, { nodes }]);
      // Both changes would bring the key to us1.
      for (const [method, body] of [
        ["PUT", { regions: { eu: 2, us: 1 } }],
        ["DELETE", undefined],
      ] as const)
        expect(await said(await sendJson(c, "eu1", method, "/cluster/homes/eu", body))).toMatch(/^400 .*us1 can't/);
      await put(c, "us1", "k", SECRET, "?w=all");

      files.delay = () => c.kernel.sleep(3_000);
      await takeSteps(c, { step: "come", shard: shard.number, node: spare, instead: holds[0] ?? "" });
      await settled(c);
      await c.stop("us1");
      await c.startAll();
      await settled(c);
      expect(await everywhere(c, "k")).toEqual(c.names.map(() => SECRET));
      await backUpNow(c, "us1");
      expect(placesWith(c, SECRET)).toEqual([]);
      // The search finds a value that isn't encrypted.
      await sendJson(c, "us1", "PUT", "/v1/kv/b2/k?w=all", SECRET);
      expect(placesWith(c, SECRET)).toHaveLength(2);
    }));

  it("is lost with its key at any node and in older backups, and no node inside keeps the wrapping key", () =>
    withKeys(2, async (c, files) => {
      await setHome(c, "eu", EU);
      await onKey(c, "PUT");
      await put(c, "us1", "k", SECRET, "?w=all");
      await backUpNow(c, "us1");
      // Somebody has kept a copy of the key file.
      const restorer = new Restorer(c, { wrappingKeys: new KeyFiles().of("eu1") });
      const atMs = restorer.nowMs;
      const past = async (): Promise<string[]> => {
        const [plan] = await restorer.restoring.planBucket(archiveIn(c, "eu", "us"), atMs, "b");
        const scope = { bucket: "b", prefix: "" };
        const found = await restorer.restoring.past(present(plan, "it has a shard"), scope, restorer.freshFolder());
        return all(found.lines()).finally(() => found.stop());
      };
      expect(await past()).toEqual([expect.stringContaining(SECRET)]);
      expect(await onKey(c, "DELETE", "?dryRun")).toEqual([200, { bucket: "b", dryRun: true, records: 1 }]);

      const nodes = c.names.map(() => ({ state: "destroyed", keyIsLeft: null }));
      expect(await onKey(c, "DELETE")).toMatchObject([200, { nodes }]);
      expect(await everywhere(c, "k")).toEqual(c.names.map(() => 410));
      expect([...files.lines.values()]).toEqual(["destroyed", "destroyed", "destroyed"]);
      // Only a backup of other data knows of it.
      for (const node of sceneOf(c).holds) c.crash(node);
      await backUpNow(c, "us1");
      await expect(past()).rejects.toThrow("key-destroyed");
    }));

  it("lets a holder go whose key is still being unwrapped", () =>
    withKeys(3, async (c, files) => {
      await setHome(c, "eu", EU);
      await onKey(c, "PUT");
      const { shard, spare } = sceneOf(c);
      files.delay = () => c.kernel.sleep(10_000);
      await takeSteps(c, { step: "come", shard: shard.number, node: spare, instead: null });
      await c.until(() => foldersAt(c, spare).length === 1, 5_000, "the folder is there");
      await takeSteps(c, { step: "cancel", shard: shard.number, node: spare });
      files.lines.delete(spare);
      await c.until(() => foldersAt(c, spare).length === 0, 8_000, "the folder is gone");
      await c.kernel.sleep(12_000);
      expect(await get(c, spare, "k")).toBe(404);
    }));
});

it("an encrypted bucket doesn't move to a region where a node lacks the key, even if that node holds no shard yet", () =>
  withKeys(9, async (c, files) => {
    await setHome(c, "eu", EU);
    await setHome(c, "other", { ...EU, buckets: [] });
    expect((await onKey(c, "PUT"))[0]).toBe(200);
    const { holds } = holdersNow(
      c,
      present(
        allShards(newestState(c)).find(({ home }) => home === "other"),
        "a shard",
      ),
    );
    files.lines.delete(
      present(
        ["eu1", "eu2", "eu3"].find((node) => !holds.includes(node)),
        "two of three nodes hold it",
      ),
    );
    const response = await sendJson(c, "us1", "POST", "/v1/buckets/b/move", { to: "other" });
    expect(await response.json()).toMatchObject({ type: "no-bucket-key" });
  }));
