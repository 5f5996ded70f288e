import { describe, expect, it } from "vitest";
import { SimCluster } from "../cluster.ts";
import { sendJson } from "../homes.ts";
import { allReady, del, everywhere, ops, said } from "./kit.ts";

// Bounded counters that are created concurrently, and while nodes are away (crdt/escrow/escrow-opening.ts).

const bound = (value: number): object[] => [{ op: "bound", value, min: 0 }];
const alone = (value: number): object[] => [{ op: "bound", value, min: 0, sellAlone: true }];
const keyed = (key: string): Record<string, string> => ({ "idempotency-key": key });

class Shop extends SimCluster {
  take = async (node: string, key: string, by: number): Promise<string> =>
    said(await ops(this, node, key, [{ op: "take", by }]));

  async rejoin(): Promise<void> {
    this.heal();
    await this.kernel.sleep(10_000);
    await this.converged();
  }

  /** All nodes show this value, and exactly so much can be sold. */
  async expectStock(key: string, value: number, seller = "us"): Promise<void> {
    expect(await everywhere(this, key), key).toEqual([value, value, value]);
    expect(await this.take(seller, key, value), key).toBe("200 0");
    for (const node of this.names) expect(await this.take(node, key, 1), key).toMatch(/^409 /);
  }

  async health(node: string): Promise<string> {
    return (await this.request(node, { method: "GET", path: "/cluster/health" })).text();
  }
}

function inShop(story: (shop: Shop) => Promise<void>): Promise<void> {
  const shop = new Shop({ seed: 96 });
  return shop.kernel.run(async () => {
    await allReady(shop);
    await story(shop);
  });
}

describe("a stock that is created twice", () => {
  it("has one initial value, on a healthy network and across a partition", () =>
    inShop(async (shop) => {
      await Promise.all(["eu", "us"].map((node) => ops(shop, node, "healthy", bound(100), "?w=all")));
      shop.cutRegion("ap");
      for (const node of ["eu", "ap"]) {
        await ops(shop, node, "plain", bound(100));
        const line = { bucket: "b", key: "imported", type: "counter", value: 100, min: 0 };
        const headers = { "content-type": "application/x-ndjson" };
        await shop.request(node, { method: "POST", path: "/v1/import", headers, body: `${JSON.stringify(line)}\n` });
        await ops(shop, node, "retried", bound(100), "", keyed("create"));
        await ops(shop, node, "delivered", bound(100));
        await ops(shop, node, "delivered", [{ op: "giveBack", by: 5 }]);
      }
      await ops(shop, "eu", "bounds", bound(100));
      await ops(shop, "ap", "bounds", [{ op: "bound", value: 3, max: 7 }]);
      await shop.kernel.sleep(1_000);
      await shop.rejoin();
      for (const key of ["healthy", "plain", "retried", "imported", "bounds"]) await shop.expectStock(key, 100, "ap");
      await shop.expectStock("delivered", 110);
      expect(await said(await ops(shop, "ap", "bounds", [{ op: "giveBack", by: 500 }]))).toBe("200 500");
      expect(await shop.health("eu")).not.toContain("created twice");
    }));

  it("sells only on the majority's side, however it was created", () =>
    inShop(async (shop) => {
      shop.cutRegion("ap");
      for (const node of ["eu", "ap"]) {
        await ops(shop, node, "retried", bound(100), "", keyed("create"));
        await ops(shop, node, "keyed", bound(node === "ap" ? 50 : 100), "", keyed(node));
        await ops(shop, node, "plain", bound(100));
        await ops(shop, node, "not-alone", [{ op: "bound", value: 100, min: 0, sellAlone: false }]);
        const line = { bucket: "b", key: "imported", type: "counter", value: 100, min: 0 };
        const headers = { "content-type": "application/x-ndjson" };
        await shop.request(node, { method: "POST", path: "/v1/import", headers, body: `${JSON.stringify(line)}\n` });
        await ops(shop, node, "quorum", bound(100), "?w=quorum&timeoutMs=500");
        const items = [{ action: "ops", bucket: "b", key: "batch", ops: bound(100) }];
        await sendJson(shop, node, "POST", "/v1/batch", { items });
      }
      const keys = ["retried", "keyed", "plain", "not-alone", "imported", "quorum", "batch"];
      for (const key of keys) {
        expect(await shop.take("ap", key, 1), key).toMatch(
          // Released offline clients wait for the second phrase.
          /^409 .*until it has reached a majority.*until all nodes have heard.*retry.*sellAlone.*"waitsForReplication":true/,
        );
        expect(await shop.take("us", key, 90), key).toBe("200 10");
      }
      await shop.rejoin();
      for (const key of keys) await shop.expectStock(key, 10, "ap");
    }));

  it("adds up and is reported if a cut-off region has sold from it with sellAlone, until it is deleted", () =>
    inShop(async (shop) => {
      shop.cutRegion("ap");
      for (const node of ["eu", "ap"]) {
        await ops(shop, node, "stock", alone(100));
        await ops(shop, node, "retried", alone(100), "", keyed("create"));
        for (const key of ["stock", "retried"]) expect(await shop.take(node, key, 10), key).toBe("200 90");
      }
      await shop.rejoin();
      for (const key of ["stock", "retried"]) {
        expect(await everywhere(shop, key), key).toEqual([180, 180, 180]);
        expect(await shop.getJson("us", `/v1/explain/b/${key}`), key).toMatchObject({
          createdTwice: [{ path: [], creations: 2 }],
        });
      }
      await del(shop, "eu", "retried");
      await shop.stop("us");
      shop.start("us");
      await shop.rejoin();
      expect(await shop.health("us")).toMatch(/"name":"stock","ok":true,"warning":true.*created twice/);
      await del(shop, "eu", "stock");
      await shop.rejoin();
      expect(await shop.health("us")).not.toContain("created twice");
    }));

  it("stays deleted when the retry of its creation arrives, and the journal reports no loss", () =>
    inShop(async (shop) => {
      shop.cutRegion("ap");
      for (const node of ["eu", "ap"]) await ops(shop, node, "stock", bound(100), "", keyed("create"));
      await shop.take("eu", "stock", 10);
      await del(shop, "eu", "stock");
      await shop.rejoin();
      expect(await everywhere(shop, "stock")).toEqual([404, 404, 404]);
      for (const node of shop.names)
        expect(await shop.getJson(node, "/v1/explain/b/stock"), node).toMatchObject({ journal: [] });
    }));
});

describe("a new stock", () => {
  it("sells within 2 s at each node while one of three members is down", () =>
    inShop(async (shop) => {
      shop.crash("ap");
      for (const seller of ["eu", "us"]) {
        const startMs = shop.kernel.nowMs;
        await ops(shop, "eu", seller, bound(100), "?w=quorum", keyed(seller));
        expect(await shop.take(seller, seller, 60)).toBe("200 40");
        expect(shop.kernel.nowMs - startMs).toBeLessThan(2_000);
      }
    }));

  it("is opened without a sale after its creator has restarted, so that other nodes get their shares", () =>
    inShop(async (shop) => {
      shop.cutRegion("ap");
      await ops(shop, "ap", "stock", bound(90), "", keyed("create"));
      await shop.kernel.sleep(100);
      shop.crash("ap");
      shop.start("ap");
      await shop.rejoin();
      await shop.kernel.sleep(20_000);
      shop.cutRegion("ap");
      expect(await shop.take("eu", "stock", 10)).toBe("200 80");
    }));

  it("is not outranked by an expired counter that is still stored", () =>
    inShop(async (shop) => {
      for (const key of ["minority", "majority"]) await ops(shop, "eu", key, bound(5), "?w=all&ttl=5s");
      await shop.kernel.sleep(2_000);
      shop.cutRegion("ap");
      await shop.kernel.sleep(5_000);
      await ops(shop, "ap", "minority", bound(100), "", keyed("minority"));
      await ops(shop, "eu", "majority", bound(100), "", keyed("majority"));
      expect(await shop.take("ap", "minority", 1)).toMatch(/^409 /);
      expect(await shop.take("us", "majority", 60)).toBe("200 40");
      expect(await shop.health("eu")).not.toContain("created twice");
      await shop.rejoin();
      await shop.expectStock("minority", 100);
    }));

  it("is not sold in the request or the atomic batch that creates it, because two such requests would both succeed", () =>
    inShop(async (shop) => {
      const take = [{ op: "take", by: 10 }];
      const item = (key: string, list: object[]): object => ({ action: "ops", bucket: "b", key, ops: list });
      const batch = async (query: string, ...items: object[]): Promise<string> =>
        said(await sendJson(shop, "ap", "POST", `/v1/batch${query}`, { items }));
      expect(await said(await ops(shop, "ap", "stock", [...bound(10), ...take]))).toMatch(/^400 .*second request/);
      expect(await batch("?atomic", item("stock", bound(10)), item("stock", take))).toMatch(/^400 .*second request/);
      expect(await batch("", item("stock", [...bound(10), ...take]), item("other", bound(7)))).toMatch(
        /^200 .*second request.*"value":7/,
      );
      expect(await everywhere(shop, "stock")).toEqual([404, 404, 404]);
    }));

  it("with sellAlone can be sold in the request or the atomic batch that creates it, and held afterwards", () =>
    inShop(async (shop) => {
      const take = [{ op: "take", by: 30 }];
      expect(await said(await ops(shop, "eu", "one", [...alone(100), ...take], "", keyed("one")))).toBe("200 70");
      expect((await ops(shop, "eu", "small", [...alone(10), ...take])).status).toBe(409);
      const items = [alone(100), take].map((list) => ({ action: "ops", bucket: "b", key: "batch", ops: list }));
      expect(await said(await sendJson(shop, "eu", "POST", "/v1/batch?atomic", { items }))).toMatch(/^200 /);
      const hold = { op: "take", counter: { bucket: "b", key: "batch" }, by: 20 };
      expect(await said(await sendJson(shop, "eu", "POST", "/v1/holds/b/cart?ttl=10m", hold))).toMatch(/^20/);
      await shop.rejoin();
      await shop.expectStock("one", 70);
      await shop.expectStock("batch", 50);
    }));
});

describe("counts at a node that doesn't have the stock yet", () => {
  it("are part of the stock once the nodes have met, and no sale takes what they took", () =>
    inShop(async (shop) => {
      shop.cutRegion("ap");
      for (const key of ["some", "all", "again"]) await ops(shop, "eu", key, bound(10));
      await ops(shop, "eu", "seats", [{ op: "bound", max: 10 }]);
      for (const key of ["some", "again"]) await ops(shop, "ap", key, [{ op: "decrement", by: 3 }]);
      await ops(shop, "ap", "all", [{ op: "decrement", by: 15 }]);
      await ops(shop, "ap", "seats", [{ op: "increment", by: 4 }]);
      await shop.rejoin();
      expect(JSON.stringify(await shop.getJson("us", "/v1/conflicts"))).not.toContain('"bucket":"b"');
      expect(await shop.take("eu", "some", 8)).toMatch(/^409 .*is at 7.*used up 3/);
      await shop.expectStock("some", 7, "ap");

      expect(await everywhere(shop, "all")).toEqual([0, 0, 0]);
      for (const node of shop.names) expect(await shop.take(node, "all", 1)).toMatch(/^409 .*used up 15/);
      for (const node of shop.names) {
        expect(await shop.health(node)).toMatch(/"name":"stock","ok":true,"warning":true.*overdrawn.* 1 record .*all/);
        expect(await shop.getJson(node, "/v1/explain/b/all")).toMatchObject({ overdrawn: [{ path: [], by: 5 }] });
      }
      expect(await said(await ops(shop, "us", "all", [{ op: "giveBack", by: 7 }]))).toBe("200 2");
      expect(await shop.health("us")).not.toContain("overdrawn");

      expect((await ops(shop, "us", "seats", [{ op: "increment", by: 7 }])).status).toBe(409);
      expect(await said(await ops(shop, "us", "seats", [{ op: "increment", by: 6 }]))).toBe("200 10");

      await del(shop, "eu", "again");
      await ops(shop, "eu", "again", bound(5));
      await shop.rejoin();
      await shop.expectStock("all", 2);
      await shop.expectStock("again", 5);
    }));

  it("are applied once if two such nodes accept one request", () =>
    inShop(async (shop) => {
      for (const region of ["us", "ap"]) shop.cutRegion(region);
      await ops(shop, "eu", "stock", bound(10));
      for (const node of ["us", "ap"]) await ops(shop, node, "stock", [{ op: "decrement", by: 3 }], "", keyed("sale"));
      await shop.rejoin();
      await shop.expectStock("stock", 7);
    }));
});
