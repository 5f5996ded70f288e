import { expect, it, vi } from "vitest";
import { ExpiryReaper } from "../../../src/replica/gc/expiry-reaper.ts";
import { inCluster, startOne } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { allReady, Follower, put } from "./kit.ts";

// A feed skips the commit that purges an expired record, so its reader must have been sent that expiry in another way.

const KEY = { bucket: "b", key: "k" };

/** Is the record expired, but still stored? */
async function awaitsPurge(c: SimCluster, node: string): Promise<boolean> {
  return (await c.replica(node).read(KEY)).ended !== undefined;
}

it("a reader is sent the expiry of a record that is purged while the reader resumes", () =>
  inCluster(5, async (c) => {
    await allReady(c);
    await put(c, "eu", "k", "short", "?ttl=2s");
    const reader = new Follower();
    await reader.follow(c, "eu", 500);
    expect([...reader.records.keys()]).toEqual(["k"]);
    await c.kernel.sleep(2_000);
    expect(await awaitsPurge(c, "eu")).toBe(true);

    // The purge comes after the feed has read the log, and before it reads the expiry index.
    const { ends } = c.replica("eu");
    const between = ends.between.bind(ends);
    vi.spyOn(ends, "between").mockImplementationOnce(async function* (fromMs, toMs) {
      while (await awaitsPurge(c, "eu")) await c.kernel.sleep(100);
      yield* between(fromMs, toMs);
    });
    await reader.follow(c, "eu", 20_000);
    expect(await awaitsPurge(c, "eu")).toBe(false);
    expect(reader.told).toEqual(["deleted k undefined"]);
  }));

it("a reader is sent the expiry of a record's last value if a peer purges it before this node's next sweep", () =>
  inCluster(5, async (c) => {
    await allReady(c);
    const start = vi.spyOn(ExpiryReaper.prototype, "start");
    for (const node of ["us", "ap"]) {
      await c.stop(node);
      await startOne(c, node);
    }
    const reapers = [...start.mock.contexts] as ExpiryReaper[];
    start.mockRestore();
    await c.converged();
    await c.kernel.sleep(5_000);
    await Promise.all([put(c, "eu", "k", "first", "?ttl=4s"), put(c, "us", "k", "last", "?ttl=4500ms")]);
    const reader = new Follower();
    const following = reader.follow(c, "ap", 30_000);
    await c.kernel.sleep(4_250);
    expect([...reader.records]).toEqual([["k", "last"]]);

    // The first expiry was reported. The next sweeps at us and ap are late, as when many records expire together.
    for (const reaper of reapers) reaper.stop();
    await following;
    expect(await awaitsPurge(c, "ap")).toBe(false);
    expect([...reader.records]).toEqual([]);
  }));
