import { describe, expect, it } from "vitest";
import type { VersionVector } from "../../../crdt/index.ts";
import { parseNodeId } from "../../../src/kernel/ids.ts";
import type { Owner } from "../../../src/replica/types/replica-set.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { newestState } from "../homes.ts";
import { withRealLayout } from "../real-layout.ts";
import { inWorld, quantile, World } from "../world.ts";

withRealLayout();

// Relays, detours round a cut, and decisions that read watermarks, on whole simulated nodes. `bench regions` has the larger clusters.

const NINE = { regions: 3, each: 3 };
const THREE = { regions: 3, each: 1 };
/** For tests in which the size of vectors plays no part. Most of a simulated node's work grows with the number of partitions. */
const FEW_PARTITIONS = { tuning: () => ({ layout: { partitionBits: 3, leafBits: 4 } }) };

const viaAt = (c: SimCluster, node: string, writer: string): string | null | undefined =>
  c
    .replica(node)
    .status()
    .peers.find((peer) => peer.node === writer)?.via;

async function msUntil(c: SimCluster, isSo: () => Promise<boolean> | boolean, withinMs = 30_000): Promise<number> {
  const beganMs = c.kernel.nowMs;
  while (!(await isSo()) && c.kernel.nowMs - beganMs < withinMs) await c.kernel.sleep(100);
  return c.kernel.nowMs - beganMs;
}

describe("nine nodes in three regions", () => {
  it("send an entry to each region once, and their earlier runs cost nothing", () =>
    inWorld(new World(NINE), async (world) => {
      const { cluster: c, names } = world;
      const calm = await world.load(names, 5, 10_000);
      await c.kernel.sleep(2_000);
      expect(calm.traffic.all.acrossBytes / calm.writes.length).toBeLessThan(1_100);
      expect(quantile(world.excessMs(calm.writes), 0.99)).toBeLessThan(50);
      // One round of each node in five seconds, with four messages, and a few more for Merkle sums.
      expect(calm.traffic.rounds.messages).toBeLessThan(9 * 3 * 6);
      expect(
        c
          .replica("eu-1")
          .status()
          .peers.map(({ lagEntries }) => lagEntries),
      ).toEqual(Array(8).fill(0));

      const eu = clientAt(c, "eu-1");
      for (const [level, mostMs] of Object.entries({ quorum: 115, "each-region": 165, all: 165 })) {
        const beganMs = c.kernel.nowMs;
        expect((await eu(`PUT /v1/kv/b/${level}?w=${level}`, 1)).status).toBe(204);
        expect(c.kernel.nowMs - beganMs).toBeLessThan(mostMs);
      }
      for (const name of names)
        expect([...(c.image(name)?.rows.values() ?? [])].map(({ key }) => key)).toContain("all");
      expect(await msUntil(c, async () => (await eu("GET /cluster/sync/status")).json.converged)).toBeLessThan(15_000);

      // Without ap-3 the cluster can't agree that any run has ended.
      c.crash("ap-3", "machine");
      const up = names.slice(0, -1);
      const restartBytes = async (): Promise<number> => {
        world.traffic.take();
        await world.restart("eu-2");
        await c.kernel.sleep(1_000);
        return world.traffic.take().handshakes.bytes;
      };
      const beginRuns = async (count: number): Promise<void> => {
        for (let run = 0; run < count; run++) {
          for (const name of up) c.replica(name).actorRetirement.beginAnother();
          await world.touchAll(up);
        }
      };
      // A handshake lists the last two runs of each node.
      await beginRuns(1);
      const before = await restartBytes();
      await beginRuns(4);
      expect((await restartBytes()) / before).toBeLessThan(1.3);
    }));

  it("get round a relay that dies or takes nothing, and a cut's backlog crosses once", () =>
    inWorld(new World(NINE, 1, FEW_PARTITIONS), async (world) => {
      const { cluster: c, names } = world;
      const relay = viaAt(c, "eu-1", "us-1") ?? "eu-1";
      const others = names.filter((name) => name !== relay);
      const [died] = await Promise.all([
        world.load(others, 5, 6_000),
        c.kernel.sleep(500).then(() => c.crash(relay, "machine")),
      ]);
      await c.kernel.sleep(1_000);
      const slowestMs = Math.max(...world.delaysMs(died.writes, others));
      expect([slowestMs > 1_000, slowestMs < 4_000]).toEqual([true, true]);

      await c.startAll();
      await c.kernel.sleep(8_000);
      expect(others.slice(0, 2).map((name) => viaAt(c, name, "us-1"))).toEqual([relay, relay]);
      c.replica(relay).owners.refusesEntries = true;
      const starved = await world.load(["us-1"], 5, 12_000);
      await c.kernel.sleep(1_000);
      expect(Math.max(...world.delaysMs(starved.writes, others))).toBeLessThan(11_000);
      expect(world.delaysMs(starved.writes, others).at(-1)).toBeLessThan(200);
      c.replica(relay).owners.refusesEntries = false;
      await c.converged();
      await c.kernel.sleep(30_000);

      c.cutRegion("ap");
      await c.kernel.sleep(6_000);
      const behind = await world.load(["ap-1", "ap-2", "ap-3"], 20, 5_000);
      // The entries' bytes on one way: each had two ways inside its region.
      const backlogBytes = behind.traffic.entries.bytes / 2;
      c.heal();
      await c.converged();
      await c.kernel.sleep(10_000);
      const crossings = world.traffic.take().entries.acrossBytes / backlogBytes / 2;
      expect(crossings).toBeLessThan(1.3);
      expect(world.lost()).toEqual([]);
    }));
});

describe.each([
  ["three", THREE],
  ["nine", NINE],
])("%s nodes, while eu and ap can't reach each other", (_, shape) => {
  it("send writes round the cut, and decide as if it weren't there", () =>
    inWorld(new World(shape, 1, FEW_PARTITIONS), async (world) => {
      const { cluster: c, names } = world;
      const eu = clientAt(c, "eu-1");
      const op = (key: string, one: object, headers = {}) => eu(`POST /v1/ops/b/${key}`, { ops: [one] }, headers);
      await op("stock", { op: "bound", value: 0, min: 0 });
      await op("seats", { op: "bound", value: 100, min: 0 });
      await c.kernel.sleep(3_000);
      c.kernel.cut("eu", "ap");
      await c.kernel.sleep(10_000);
      const { writes } = await world.load(names, 5, 4_000);
      await c.kernel.sleep(1_000);
      expect(quantile(world.delaysMs(writes), 0.99)).toBeLessThan(500);
      const vias = names.filter((name) => name.startsWith("eu")).map((name) => viaAt(c, name, "ap-1"));
      expect(vias.filter((via) => via?.startsWith("us"))).toHaveLength(1);
      expect((await eu("GET /v1/kv/b/stock?maxStaleness=2s&timeoutMs=0")).status).toBe(200);

      await op("stock", { op: "increment", by: 50 }, { "idempotency-key": "delivery" });
      expect(await msUntil(c, async () => (await op("stock", { op: "take" })).status === 200)).toBeLessThan(5_000);
      const hold = { op: "take", counter: { bucket: "b", key: "seats" }, by: 2 };
      expect((await eu("POST /v1/holds/b/cart?ttl=1s", hold)).status).toBeLessThan(300);
      expect(await msUntil(c, async () => (await eu("GET /v1/kv/b/seats")).json === 100)).toBeLessThan(15_000);

      const endedMs = (): number | undefined => newestState(c).endedRuns.get("eu-1")?.beforeMs;
      const before = endedMs();
      await world.restart("eu-1");
      expect(await msUntil(c, () => endedMs() !== before)).toBeLessThan(20_000);
      c.heal();
      await c.kernel.sleep(5_000);
      expect(viaAt(c, "eu-1", "ap-1")?.startsWith("us") ?? false).toBe(false);
    }));
});

describe("what watermarks prove together", () => {
  const stableAt = (c: SimCluster, node: string) =>
    c
      .replica(node)
      .stable()
      .some((stable) => stable !== null);

  it("is nothing while one node alone has the last entries of a disk that went back", () =>
    inWorld(new World(THREE), async ({ cluster: c }) => {
      expect(stableAt(c, "eu-1")).toBe(true);
      const older = c.wholeImage("ap-1");
      c.replica("eu-1").owners.refusesEntries = true;
      await clientAt(c, "ap-1")("PUT /v1/kv/b/lost?w=2", 1);
      c.crash("ap-1");
      c.restoreWhole("ap-1", older);
      c.start("ap-1");
      await c.until(() => c.member("ap-1").running !== null, 5_000, "ap-1 runs");
      c.replica("ap-1").owners.refusesEntries = true;
      await c.kernel.sleep(10_000);
      expect((await clientAt(c, "eu-1")("GET /v1/kv/b/lost?maxStaleness=2s&timeoutMs=0")).status).toBe(404);
      expect([stableAt(c, "eu-1"), c.replica("eu-1").watermarks.ofAllOwners()]).toEqual([false, null]);
      for (const name of c.names) c.replica(name).owners.refusesEntries = false;
      await c.until(() => stableAt(c, "eu-1"), 30_000, "all have the same past");
      expect((await clientAt(c, "eu-1")("GET /v1/kv/b/lost")).json).toBe(1);
    }));

  it("is nothing more once an entry of an earlier run comes late to one node", () =>
    inWorld(new World(THREE, 1, FEW_PARTITIONS), async ({ cluster: c }) => {
      const [older, eu, us] = [c.wholeImage("ap-1"), c.replica("eu-1"), c.replica("us-1")];
      for (const { owners } of [eu, us]) owners.refusesEntries = true;
      await clientAt(c, "ap-1")("PUT /v1/kv/b/late?w=node", 1);
      const entries = c.image("ap-1")?.log.map(({ body }) => body) ?? [];
      c.crash("ap-1");
      c.restoreWhole("ap-1", older);
      await c.startAll();
      await c.kernel.sleep(8_000);
      expect(eu.watermarks.ofAllOwners()).not.toBeNull();
      c.replica("ap-1").owners.refusesEntries = true;
      us.owners.refusesEntries = false;
      await us.receive(entries);
      await c.kernel.sleep(3_000);
      expect(eu.watermarks.ofAllOwners()).toBeNull();
    }));

  it("covers no entry that an owner lacks", () =>
    inWorld(new World(THREE), async ({ cluster: c }) => {
      const [eu, key] = [c.replica("eu-1"), { bucket: "b", key: "k" }];
      c.replica("ap-1").owners.refusesEntries = true;
      await clientAt(c, "eu-1")("PUT /v1/kv/b/k", 1);
      const { partition, vector } = await eu
        .read(key)
        .then(({ partition }) => ({ partition, vector: eu.written()[partition] as VersionVector }));
      const isStable = (): boolean =>
        eu.documents.isKnownToAll(key, vector) || eu.notEverywhere([{ partition, vector }]).length === 0;
      expect(await msUntil(c, isStable, 15_000)).toBeGreaterThanOrEqual(15_000);
      c.replica("ap-1").owners.refusesEntries = false;
      expect(await msUntil(c, isStable)).toBeLessThan(15_000);
      await c.until(() => eu.stable()[partition]?.vector.reaches(vector) === true, 5_000, "watermarks prove it");
      eu.owners.set([...eu.owners.all, { ...(eu.owners.all[0] as Owner), id: parseNodeId("new") }]);
      expect(isStable()).toBe(false);
    }));
});
