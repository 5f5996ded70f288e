import { expect, it, onTestFinished, vi } from "vitest";
import { wroteOf } from "../../src/db/shard/write-position.ts";
import { DeltaPush } from "../../src/replica/sync/delta-push.ts";
import { Waiters } from "../../src/replica/types/waiters.ts";
import { put, ReplicaCluster } from "./cluster.ts";

const NODES = ["a", "b", "c", "d"];

async function inOneRegion(run: (cluster: ReplicaCluster) => Promise<void>): Promise<void> {
  const cluster = new ReplicaCluster(1, NODES, { syncIntervalMs: 60_000 });
  cluster.region = "eu";
  onTestFinished(() => void vi.restoreAllMocks());
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    const linksOfA = (): string[] =>
      cluster
        .at("a")
        .status()
        .peers.map(({ link }) => link);
    await cluster.until(() => linksOfA().every((link) => link === "up"), "linked");
    await run(cluster);
  });
  expect(cluster.failures).toEqual([]);
}

let keys = 0;

/** Writes at `a`. Returns the nodes that were said to have the write, after a look at their rows. */
async function write(cluster: ReplicaCluster): Promise<string[] | undefined> {
  const request = put(`k${keys++}`, "x");
  const replica = cluster.at("a");
  const holders = await replica.durability.secondReplica.reach([wroteOf(await replica.write(request))]);
  for (const { id } of holders ?? []) expect((await cluster.at(id).read(request)).row.cells.size).toBe(1);
  return holders?.map(({ id }) => id);
}

it("the writes of a commit share one wait, and hurry one peer", () =>
  inOneRegion(async (cluster) => {
    await write(cluster);
    const [hurried, waits] = [vi.spyOn(DeltaPush.prototype, "expedite"), vi.spyOn(Waiters.prototype, "until")];
    const all = await Promise.all(Array.from({ length: 16 }, () => write(cluster)));
    for (const holders of all) expect(holders?.length).toBeGreaterThan(1);
    expect(new Set(hurried.mock.contexts).size).toBe(1);
    expect(waits.mock.calls.length).toBeLessThanOrEqual(2);
  }));

it("another peer stands in for one that is late, and is hurried from then on", () =>
  inOneRegion(async (cluster) => {
    for (const late of ["b", "c"]) cluster.members.get(late)?.node.stall(1_000);
    expect(await write(cluster)).toEqual(["a", "d"]);
    const startMs = cluster.kernel.nowMs;
    for (let i = 0; i < 10; i++) expect(await write(cluster)).toEqual(["a", "d"]);
    // Frames that nobody hurries are 10 ms apart.
    expect(cluster.kernel.nowMs - startMs).toBeLessThan(90);
  }));

it("names no second copy if no peer answers in time", () =>
  inOneRegion(async (cluster) => {
    for (const late of ["b", "c", "d"]) cluster.members.get(late)?.node.stall(1_000);
    expect(await write(cluster)).toBeUndefined();
  }));
