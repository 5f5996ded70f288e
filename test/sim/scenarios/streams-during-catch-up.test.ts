import { expect, it, vi } from "vitest";
import { EVERYWHERE } from "../../../src/cluster/placement/shard-map.ts";
import type { LocalShard } from "../../../src/db/local-shard.ts";
import { LocalRowFeed } from "../../../src/db/mirror/row-feed.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { Replica } from "../../../src/replica/replica.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster, SimClusterOptions } from "../cluster.ts";
import { founded, heldAt, nodesIn, runningAt, setHome, settled } from "../homes.ts";
import { Follower, json, put, said } from "./kit.ts";

// A stream outlasts the readiness check at its start. Later its replica may fall behind, or receive an atomic batch in parts,
// because the snapshots of partitions arrive one after the other.

const KEYS = Array.from({ length: 16 }, (_, at) => `k${at}`);

const withShortLog: SimClusterOptions["config"] = (usual) => ({
  ...usual,
  replication: { ...usual.replication, historyMs: 2_000 },
});

async function setAll(c: SimCluster, node: string, value: string): Promise<void> {
  const body = JSON.stringify({ items: KEYS.map((key) => ({ action: "put", bucket: "b", key, value })) });
  const response = await c.request(node, { method: "POST", path: "/v1/batch?atomic", headers: json, body });
  expect(await said(response)).toMatch(/^200/);
}

/** Makes a replica report that it may have part of an atomic batch, until the returned function is called. */
function tear({ readiness }: Replica): () => void {
  const check = vi.spyOn(readiness, "check").mockImplementation((together) => ({ ready: !together }));
  return () => check.mockRestore();
}

it("a change feed sends no token between the parts of a batch that arrives in snapshots", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setAll(c, "eu1", "old");
    await c.converged();
    c.cutRegion("us");
    await setAll(c, "eu1", "new");
    await c.kernel.sleep(20_000);
    const reader = new Follower();
    const states = new Set<string>();
    reader.onToken = () => states.add([...new Set(reader.records.values())].sort().join());
    const following = reader.follow(c, "us1", 20_000);
    await c.kernel.sleep(1_000);
    c.heal();
    await following;
    await reader.follow(c, "us1", 2_000);
    expect([...states]).toEqual(["old", "new"]);
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 2, us: 1 }), config: withShortLog });
});

it("a change feed ends, and no other one opens, while its replica keeps only part of a batch", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    const reader = new Follower();
    let hasEnded = false;
    void reader.follow(c, "eu1", 60_000).then(() => (hasEnded = true));
    await c.kernel.sleep(1_000);
    const { token } = reader;
    const mend = tear(c.replica("eu1"));
    await put(c, "eu1", "k", "half");
    await c.kernel.sleep(10_000);
    expect([hasEnded, reader.token]).toEqual([true, token]);
    await expect(reader.follow(c, "eu1", 1_000)).rejects.toThrow(/^503 .*catching-up/s);
    mend();
    await reader.follow(c, "eu1", 1_000);
    expect(reader.told).toEqual(['record k "half"']);
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1 }) });
});

it("the change feed of a home continues at another holder if its holder keeps only part of a batch", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "west", { buckets: ["b"], regions: { eu: 2 }, shards: 1 });
    await settled(c);
    const reader = new Follower();
    void reader.follow(c, "eu1", 60_000);
    await c.kernel.sleep(1_000);
    const shard = runningAt(c, "eu1").placement.shardOf({ bucket: "b", key: "k" });
    const { replica } = present(heldAt(c, "eu1", shard), "eu1 is a holder");
    tear(replica);
    const read = vi.spyOn(replica, "read");
    await put(c, "eu2", "k", "v");
    await c.until(() => reader.records.has("k"), 20_000, "the reader has the record");
    expect(read).not.toHaveBeenCalled();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 2, us: 1 }) });
});

it("an export fails if its replica begins to receive snapshots", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    // Each of these values fills a page.
    for (const key of ["a", "b", "c"]) await put(c, "eu1", key, "x".repeat(600_000));
    const replica = c.replica("eu1");
    const scan = replica.scan.bind(replica);
    vi.spyOn(replica, "scan").mockImplementationOnce((range) => scan(range).finally(() => tear(replica)));
    const request = { method: "GET", path: "/v1/export?bucket=b" };
    const response = await c.request("eu1", request);
    expect(response.status).toBe(200);
    await expect(response.text().then(({ length }) => length)).rejects.toThrow();
    expect(await said(await c.request("eu1", request))).toMatch(/^503 .*catching-up/s);
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1 }) });
});

it("the feed of a mirror ends instead of reporting that it has sent all rows, if its replica has fallen behind", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await put(c, "eu1", "k", "v");
    const { replica, plane } = runningAt(c, "eu1");
    const { env } = present(c.member("eu1").node, "eu1 runs");
    const local = { env, replica, plane, shard: EVERYWHERE } as unknown as LocalShard;
    const feed = new LocalRowFeed(local, { bucket: "b", prefix: "" });
    expect(await feed.next()).toMatchObject({ rows: [{ key: "k" }] });
    vi.spyOn(replica.readiness, "check").mockReturnValue({ ready: false });
    expect(await feed.next()).toBeNull();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1 }) });
});
