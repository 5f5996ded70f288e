import { expect, it } from "vitest";
import { founded, runningAt, setHome, settled } from "../../sim/homes.ts";
import { get, put } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";

it("a node with a new data directory takes no write from its first link on, until it knows where buckets live", () =>
  inCluster(1, async (c) => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
    await put(c, "us", "old", 1);
    c.crash("us");
    c.wipe("us");
    c.start("us");
    const isLinked = (): boolean =>
      c
        .member("us")
        .running?.replica.readiness.peers()
        .some(({ isUp }) => isUp) ?? false;
    while (!isLinked()) await c.kernel.sleep(1);
    expect(runningAt(c, "us").plane.state).toBeNull();
    expect((await put(c, "us", "k", 1)).status).toBe(503);
    await c.until(() => runningAt(c, "us").plane.state !== null, 20_000, "us knows the state");
    await settled(c);
    expect(await get(c, "us", "old")).toBe(1);
    for (const node of c.names) expect(await c.replica(node).buckets()).toEqual([]);
  }));
