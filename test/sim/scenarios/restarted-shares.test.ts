import { describe, expect, it } from "vitest";
import { boundedIn } from "../../../crdt/index.ts";
import { present } from "../../../src/kernel/assert.ts";
import { mergeBucket } from "../../../src/replica/escrow/merge-index.ts";
import { sumOf } from "../../../src/replica/escrow/share-shortage.ts";
import { SimCluster } from "../cluster.ts";
import { sendJson } from "../homes.ts";
import { allReady, everywhere, ops, said } from "./kit.ts";

// While a member is away, each restart freezes the shares of the restarted node. Sales must go on, and the row must shrink afterwards.

const STOCK = 1_000_000;

class Shop extends SimCluster {
  sold = 0;

  /** Creates the counter, and stops the member `ap`. */
  async open(): Promise<void> {
    await allReady(this);
    await ops(this, "eu", "stock", [{ op: "bound", value: STOCK, min: 0 }]);
    await this.kernel.sleep(3_000);
    await this.stop("ap");
  }

  async restart(node: string, how: "stop" | "crash"): Promise<void> {
    await this[how](node);
    this.start(node);
    await this.until(() => this.member(node).running?.replica.readiness.check().ready ?? false, 60_000, "it is ready");
  }

  async take(node: string, by = 1): Promise<void> {
    const response = await ops(this, node, "stock", [{ op: "take", by }], "?w=2");
    expect(response.status, `after ${this.sold} sales: ${await response.text()}`).toBe(200);
    this.sold += by;
  }

  rowsAt(node: string, bucket: string): number[] {
    const rows = [...(this.image(node)?.rows.values() ?? [])];
    return rows.filter((row) => row.bucket === bucket).map(({ body }) => body?.length ?? 0);
  }

  /** Starts `ap`, and checks the counter a minute later. No client writes in that time. */
  async checkAfterReturn(): Promise<void> {
    const etag = async (): Promise<string | undefined> =>
      (await this.request("us", { method: "GET", path: "/v1/kv/b/stock" })).headers.get("etag") ?? undefined;
    const before = await etag();
    this.start("ap");
    await this.kernel.sleep(60_000);
    for (const node of this.names) {
      expect(Math.max(...this.rowsAt(node, "b")), `bytes at ${node}`).toBeLessThanOrEqual(1_000);
      expect(this.rowsAt(node, mergeBucket)).toEqual([]);
    }
    expect(await everywhere(this, "stock")).toEqual(this.names.map(() => STOCK - this.sold));
    const all = [{ op: "take", by: STOCK - this.sold }];
    expect((await ops(this, "us", "stock", all, "", { "if-match": before ?? "none" })).status).toBe(200);
    expect((await ops(this, "eu", "stock", [{ op: "take" }])).status).toBe(409);
  }
}

it("a sale that all disks lost is left out of the stock if it returns after its share was continued: a limit", async () => {
  const shop = new Shop({ seed: 41 });
  const imageOf = (node: string) => present(shop.image(node), "it has a store");
  const putBack = async (images: ReadonlyMap<string, ReturnType<typeof imageOf>>): Promise<void> => {
    for (const [node, image] of images) {
      shop.crash(node);
      shop.restoreImage(node, image);
    }
    await allReady(shop);
    await shop.kernel.sleep(10_000);
  };
  await shop.kernel.run(async () => {
    await allReady(shop);
    await ops(shop, "eu", "stock", [{ op: "bound", value: 300, min: 0 }]);
    await shop.kernel.sleep(3_000);
    const beforeSale = new Map(shop.names.map((node) => [node, imageOf(node)]));
    await shop.take("eu", 10);
    await shop.converged();
    const withSale = new Map([["us", imageOf("us")]]);
    await putBack(beforeSale);
    for (let i = 0; i < 3; i++) await shop.take("eu");
    await putBack(withSale);
    expect(await everywhere(shop, "stock")).toEqual([297, 297, 297]);
  });
});

describe("a counter with bounds, while a member is away", () => {
  it.each([
    { how: "crash", nodes: ["eu"], restarts: 100 },
    { how: "stop", nodes: ["eu", "us"], restarts: 24 },
  ] as const)(
    "sells after $restarts restarts by a $how of $nodes, and shrinks when the member returns",
    { timeout: 300_000 },
    async ({ how, nodes, restarts }) => {
      const shop = new Shop({ seed: 41 });
      await shop.kernel.run(async () => {
        await shop.open();
        for (let restart = 0; restart < restarts; restart++) {
          const node = nodes[restart % nodes.length] as string;
          await shop.restart(node, how);
          await shop.take(node);
        }
        await shop.checkAfterReturn();
      });
    },
  );

  it("asks for a retry if a sale comes before the restarted node has reached its peer", async () => {
    const shop = new Shop({ seed: 44 });
    await shop.kernel.run(async () => {
      await shop.open();
      shop.crash("eu");
      shop.stall("us", 2_500);
      shop.start("eu");
      await shop.until(() => shop.member("eu").running !== null, 60_000, "it runs");
      const items = [{ action: "ops", bucket: "b", key: "stock", ops: [{ op: "take" }] }];
      const sales = [
        ops(shop, "eu", "stock", [{ op: "take" }]),
        sendJson(shop, "eu", "POST", "/v1/batch?atomic", { items }),
      ];
      for (const sale of sales) expect(await said(await sale)).toMatch(/^503 .*catching-up/);
      await shop.kernel.sleep(5_000);
      await shop.take("eu");
      await shop.checkAfterReturn();
    });
  });

  it("asks for a retry if the time runs out while peers are still giving", async () => {
    const nodes = ["eu", "us", "ap", "af", "sa", "me"].map((name) => ({ name, region: name }));
    const shop = new Shop({ seed: 45, nodes });
    await shop.kernel.run(async () => {
      await shop.open();
      for (const { region } of nodes.slice(1)) shop.kernel.links.setQuality("eu", region, { delayMs: 400 });
      // This takes the shares of all four peers, and each transfer takes 800 ms.
      const sale = await ops(shop, "eu", "stock", [{ op: "take", by: 0.8 * STOCK }]);
      expect(await said(sale)).toMatch(/^503 .*catching-up/);
      await shop.take("eu", 0.8 * STOCK);
    });
  });

  it("asks for a retry if a peer can't decide on a transfer yet", async () => {
    const shop = new Shop({ seed: 46 });
    await shop.kernel.run(async () => {
      await shop.open();
      await shop.restart("eu", "crash");
      const { disk } = present(shop.member("us").node, "it runs");
      disk.isFull = true;
      expect(await said(await ops(shop, "eu", "stock", [{ op: "take" }]))).toMatch(/^503 .*catching-up/);
      disk.isFull = false;
      await shop.kernel.sleep(15_000);
      await shop.take("eu");
    });
  });

  it("names each node once in a refusal, however many shares it has", async () => {
    const shop = new Shop({ seed: 47 });
    await shop.kernel.run(async () => {
      await shop.open();
      for (let restart = 0; restart < 3; restart++) {
        await shop.restart("eu", "crash");
        await shop.take("eu");
      }
      await shop.kernel.sleep(1_000);
      const refusal = await said(await ops(shop, "us", "stock", [{ op: "take", by: STOCK }]));
      expect(refusal.match(/\b(?:eu|ap) (?=\d)/g)?.sort()).toEqual(["ap ", "eu "]);
    });
  });

  it("takes no further share if the node regains its earlier shares while a sale waits", async () => {
    const shop = new Shop({ seed: 48 });
    await shop.kernel.run(async () => {
      await shop.open();
      shop.start("ap");
      const heldByEu = async (): Promise<bigint> => {
        const [counter] = boundedIn((await shop.replica("us").read({ bucket: "b", key: "stock" })).row);
        return sumOf(counter?.held.filter(({ node }) => node === "eu") ?? [], "down");
      };
      await shop.kernel.sleep(5_000);
      const before = await heldByEu();
      // One of these sales is refused just before the last peer has responded to the new run.
      for (let delayMs = 100; delayMs < 260; delayMs += 4) {
        shop.crash("eu");
        shop.start("eu");
        while (!shop.member("eu").running) await shop.kernel.sleep(1);
        await shop.kernel.sleep(delayMs);
        await ops(shop, "eu", "stock", [{ op: "take" }]);
        await shop.kernel.sleep(1_000);
      }
      expect(await heldByEu()).toBeLessThan(before + 100n);
    });
  });

  it("merges after a later start without a write", async () => {
    const shop = new Shop({ seed: 42 });
    await shop.kernel.run(async () => {
      await shop.open();
      for (let restart = 0; restart < 8; restart++) {
        await shop.restart("eu", "crash");
        await shop.take("eu", 5);
      }
      // The runs have frozen little, so nearly all of the other node's even share is left.
      await shop.take("eu", STOCK / 5);
      await shop.kernel.sleep(3_000);
      await shop.restart("eu", "crash");
      await shop.checkAfterReturn();
    });
  });

  it("merges no share while an owner is cut off", async () => {
    const shop = new Shop({ seed: 43 });
    await shop.kernel.run(async () => {
      await shop.open();
      await shop.restart("eu", "crash");
      await shop.take("eu");
      const shares = async (): Promise<number> =>
        (await shop.replica("eu").read({ bucket: "b", key: "stock" })).row.cells.size;
      const before = await shares();
      shop.start("ap");
      await shop.until(() => shop.replica("eu").bucketTransfer.selling() !== null, 60_000, "all owners have answered");
      shop.cutRegion("ap");
      await shop.kernel.sleep(15_000);
      expect(await shares()).toBe(before);
      shop.heal();
      await shop.kernel.sleep(40_000);
      expect(await shares()).toBe(before - 1);
    });
  });
});
