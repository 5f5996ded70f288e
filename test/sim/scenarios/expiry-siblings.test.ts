import { expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { allReady, everywhere, Follower, get, put } from "./kit.ts";

it("a value that expired behind a cut stays away beside a value that another writer gave more time", () =>
  inCluster(5, async (c) => {
    await allReady(c);
    c.cutRegion("us");
    await put(c, "eu", "code", "long", "?ttl=1h");
    await c.kernel.sleep(100);
    // It is the later write, so it would be the one that shows.
    await put(c, "us", "code", "short", "?ttl=5s");
    await c.kernel.sleep(6_000);
    expect(await get(c, "us", "code")).toBe(404);
    c.heal();
    await c.converged();
    expect(await everywhere(c, "code")).toEqual(["long", "long", "long"]);
    const cells = async (): Promise<number> =>
      (await c.replica("eu").read({ bucket: "b", key: "code" })).row.cells.size;
    await c.kernel.sleep(30_000);
    expect([await cells(), (await c.getJson("eu", "/v1/conflicts")) as object]).toMatchObject([1, { conflicts: [] }]);
  }));

it("a reader of changes is told when the sibling that shows expires, and copies of one request expire together", () =>
  inCluster(5, async (c) => {
    await allReady(c);
    const repeat = (node: string) => put(c, node, "order", 1, "?ttl=30s", { "idempotency-key": "order" });
    c.cutRegion("us");
    await put(c, "eu", "code", "long", "?ttl=1h");
    await repeat("eu");
    await c.kernel.sleep(20_000);
    await put(c, "us", "code", "short", "?ttl=20s");
    await repeat("us");
    const startMs = c.kernel.nowMs;
    c.heal();
    await c.converged();
    expect(await get(c, "ap", "code")).toBe("short");
    const follower = new Follower();
    await follower.follow(c, "ap", startMs + 25_000 - c.kernel.nowMs);
    expect(Object.fromEntries(follower.records)).toEqual({ code: "long", order: 1 });
  }));
