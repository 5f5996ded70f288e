import { describe, expect, it } from "vitest";
import type { Op } from "../../crdt/index.ts";
import { boundedIn, OutOfBounds } from "../../crdt/index.ts";
import { project } from "../../src/core/conflicts/projection.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import { Unavailable } from "../../src/replica/types/unavailable.ts";
import { del, type Member, put, ReplicaCluster, write } from "./cluster.ts";

const by = (n: number): Op[] => [{ path: [], slot: { op: "increment", by: BigInt(n) } }];
const begin: Op[] = [{ path: [], slot: { op: "bound", value: 100n, min: 0n, max: null } }];

class Shop extends ReplicaCluster {
  sold = 0;

  constructor(names = ["eu", "us", "ap"]) {
    super(1, names);
  }

  /** Creates the counter once the nodes are linked, so that it is opened at once and each node gets a share. */
  async open(): Promise<void> {
    await this.startAll();
    const isLinked = ({ replica }: Member): boolean => replica.status().peers.every(({ link }) => link === "up");
    await this.until(() => [...this.members.values()].every(isLinked), "linked");
    await this.at("eu").write(write("tickets", begin));
    await this.kernel.sleep(2_000);
    await this.converged();
    const [counter] = boundedIn((await this.at("eu").read({ bucket: "test", key: "tickets" })).row);
    expect(counter?.held.map(({ down }) => down).sort()).toEqual([33n, 33n, 34n]);
  }

  /** Sells one after the other until one is refused. */
  async sellOut(node: string, most = 1_000): Promise<OutOfBounds | null> {
    for (let i = 0; i < most; i++)
      try {
        await this.at(node).write(write("tickets", by(-1)));
        this.sold += 1;
      } catch (error) {
        if (error instanceof OutOfBounds) return error;
        // A node that has just started asks for a retry.
        if (!(error instanceof Unavailable)) throw error;
        await this.kernel.sleep(1_000);
      }
    return null;
  }

  async left(node: string): Promise<unknown> {
    const shown = project((await this.at(node).read({ bucket: "test", key: "tickets" })).row);
    return shown?.type === "counter" ? Number(shown.value) : shown;
  }
}

describe("a counter that nodes share", () => {
  it("sells from both sides of a cut what each holds, never more, and the rest when the cut is healed", async () => {
    const shop = new Shop();
    await shop.kernel.run(async () => {
      await shop.open();
      for (const other of ["eu", "ap"]) shop.kernel.cut("us", other);
      await shop.sellOut("us");
      const soldByUs = shop.sold;
      const refusal = await shop.sellOut("eu");
      expect([soldByUs > 10, shop.sold > 60, shop.sold <= 100]).toEqual([true, true, true]);
      expect(refusal?.message).toMatch(/must not go below 0; the rest is held by us \d+ \(out of reach\)/);
      shop.kernel.heal();
      await shop.converged();
      await shop.sellOut("ap");
      await shop.converged();
      expect([shop.sold, await shop.left("eu"), await shop.left("us")]).toEqual([100, 0, 0]);
    });
  });

  it("loses nothing with a node that goes, also right after a start", async () => {
    const shop = new Shop();
    await shop.kernel.run(async () => {
      await shop.open();
      shop.members.get("ap")?.node.crash();
      await shop.start("ap");
      await shop.until(() => shop.at("ap").hasHandedOn(), "handed on");
      await shop.converged();
      shop.members.get("ap")?.node.crash();
      await shop.sellOut("eu");
      await shop.sellOut("us");
      expect(shop.sold).toBe(100);
    });
  });

  it("loses nothing with two that go at once, and count until they have gone", async () => {
    const shop = new Shop();
    await shop.kernel.run(async () => {
      await shop.open();
      const [us, ap] = [shop.at("us"), shop.at("ap")];
      const goes = (): boolean => [us.hasHandedOn(), ap.hasHandedOn()].every((isDone) => isDone);
      await shop.until(goes, "handed on");
      await shop.sellOut("us", 5);
      await ap.write(write("tickets", by(+7)));
      await shop.kernel.sleep(1_000);
      await shop.converged();
      for (const name of ["us", "ap"]) shop.members.get(name)?.node.crash();
      await shop.sellOut("eu");
      expect(shop.sold).toBe(107);
    });
  });

  it("hands on what lies in a map as well, beside what else a node keeps", async () => {
    const shop = new Shop();
    await shop.kernel.run(async () => {
      await shop.startAll();
      const mark = { id: new Uint8Array(16).fill(1), body: new Uint8Array(8).fill(1) };
      const stock: Op = { path: ["stock"], slot: { op: "bound", value: 100n, min: 0n, max: null } };
      const name: Op = { path: ["name"], slot: { op: "assign", contentType: "text/plain", bytes: utf8("a seat") } };
      await shop.at("ap").write(write("tickets", [name, stock], { idempotencyKey: mark }));
      await shop.converged();
      await shop.until(() => shop.at("ap").hasHandedOn(), "handed on");
      await shop.converged();
      shop.members.get("ap")?.node.crash();
      await shop.at("eu").write(write("tickets", [{ path: ["stock"], slot: { op: "increment", by: -100n } }]));
    });
  });

  it("stays deleted, also where nodes were just moving what it held", async () => {
    for (const waitMs of [0, 20, 50, 200]) {
      const shop = new Shop();
      await shop.kernel.run(async () => {
        await shop.open();
        await shop.sellOut("us", 24); // and asks for more
        await shop.kernel.sleep(waitMs);
        const ops = [...del("tickets").ops, ...(waitMs === 20 ? put("tickets", "none").ops : [])] as Op[];
        await shop.at("us").write(write("tickets", ops));
        await shop.kernel.sleep(1_000);
        await shop.converged();
        const { row } = await shop.at("eu").read({ bucket: "test", key: "tickets" });
        expect(
          [waitMs, ...row.cells.values()].map((cell) => (typeof cell === "number" ? cell : cell.content.kind)),
        ).toEqual(waitMs === 20 ? [waitMs, "register"] : [waitMs]);
      });
    }
  });

  it("is removed by a delete that is concurrent with a sale", async () => {
    const shop = new Shop();
    await shop.kernel.run(async () => {
      await shop.open();
      for (const other of ["eu", "ap"]) shop.kernel.cut("us", other);
      await shop.sellOut("us", 1);
      await shop.at("eu").write(del("tickets"));
      shop.kernel.heal();
      await shop.converged();
      expect([shop.sold, await shop.left("eu"), await shop.left("us")]).toEqual([1, null, null]);
    });
  });

  it.each([0, 100, 3_000])(
    "has its bounds once where its request was repeated at another node %i ms before they met",
    async (waitMs) => {
      const shop = new Shop();
      await shop.kernel.run(async () => {
        await shop.startAll();
        const mark = { id: new Uint8Array(16).fill(1), body: new Uint8Array(8).fill(1) };
        const bound: Op[] = [{ path: [], slot: { op: "bound", value: 90n, min: 10n, max: 110n } }];
        if (waitMs > 100) shop.kernel.cut("eu", "us");
        const both = ["eu", "us"].map((name) => shop.at(name).write(write("tickets", bound, { idempotencyKey: mark })));
        await Promise.all(both);
        await shop.kernel.sleep(waitMs);
        shop.kernel.heal();
        await shop.kernel.sleep(5_000);
        await shop.converged();
        expect(project((await shop.at("ap").read({ bucket: "test", key: "tickets" })).row)).toMatchObject({
          value: 90n,
          bounds: { min: 10n, max: 110n },
        });
        for (const name of ["us", "ap", "eu"]) await shop.sellOut(name);
        await shop.converged();
        expect([shop.sold, await shop.left("eu")]).toEqual([80, 10]);
      });
    },
  );

  it("keeps a delivery that may count elsewhere until all have heard of it, also after a restart", async () => {
    const shop = new Shop();
    await shop.kernel.run(async () => {
      await shop.open();
      await shop.sellOut("us");
      await shop.converged();
      const mark = { id: new Uint8Array(16).fill(1), body: new Uint8Array(8).fill(1) };
      for (const other of ["us", "ap"]) shop.kernel.cut("eu", other);
      for (const name of ["eu", "us"]) await shop.at(name).write(write("tickets", by(50), { idempotencyKey: mark }));
      shop.members.get("us")?.node.crash();
      await shop.start("us");
      for (const name of ["eu", "us", "ap"]) await shop.sellOut(name);
      expect([shop.sold, await shop.left("us")]).toEqual([100, 50]);
      await shop.at("us").write(write("tickets", by(3)));
      await shop.sellOut("us");
      shop.kernel.heal();
      await shop.converged();
      for (const name of ["ap", "us", "eu"]) await shop.sellOut(name);
      await shop.converged();
      expect([shop.sold, await shop.left("eu")]).toEqual([153, 0]);
    });
  });

  it("loses no delivery with a node that goes before all have heard of it", async () => {
    const shop = new Shop();
    await shop.kernel.run(async () => {
      await shop.open();
      const mark = { id: new Uint8Array(16).fill(1), body: new Uint8Array(8).fill(1) };
      for (const other of ["us", "ap"]) shop.kernel.cut("eu", other);
      for (const name of ["eu", "us"]) await shop.at(name).write(write("tickets", by(50), { idempotencyKey: mark }));
      await shop.until(() => shop.at("us").hasHandedOn(), "handed on");
      await shop.kernel.sleep(1_000);
      shop.members.get("us")?.node.crash();
      for (const name of ["eu", "ap"]) {
        const { owners } = shop.at(name);
        owners.set(owners.all.filter(({ id }) => id !== "us"));
      }
      for (const name of ["eu", "ap"]) await shop.sellOut(name);
      expect(shop.sold).toBe(100);
      shop.kernel.heal();
      await shop.converged();
      for (const name of ["ap", "eu"]) await shop.sellOut(name);
      await shop.converged();
      expect([shop.sold, await shop.left("eu")]).toEqual([150, 0]);
    });
  });

  it("is removed by a delete that saw both duplicates of a delivery, but not the sales from it", async () => {
    const shop = new Shop();
    await shop.kernel.run(async () => {
      await shop.open();
      const mark = { id: new Uint8Array(16).fill(1), body: new Uint8Array(8).fill(1) };
      for (const other of ["eu", "ap"]) shop.kernel.cut("us", other);
      for (const name of ["eu", "us"]) await shop.at(name).write(write("tickets", by(50), { idempotencyKey: mark }));
      shop.kernel.heal();
      await shop.converged();
      for (const other of ["eu", "ap"]) shop.kernel.cut("us", other);
      await shop.sellOut("us", 2);
      await shop.at("ap").write(del("tickets"));
      shop.kernel.heal();
      await shop.converged();
      await shop.kernel.sleep(2_000);
      const shown = await Promise.all(["eu", "us", "ap"].map((name) => shop.left(name)));
      expect([shop.sold, shown]).toEqual([2, [null, null, null]]);
    });
  });

  it("sells at once what a lone node began by a request that may be repeated", async () => {
    const shop = new Shop(["eu"]);
    await shop.kernel.run(async () => {
      await shop.startAll();
      const mark = { id: new Uint8Array(16).fill(1), body: new Uint8Array(8).fill(1) };
      await shop.at("eu").write(write("tickets", begin, { idempotencyKey: mark }));
      await shop.sellOut("eu");
      expect(shop.sold).toBe(100);
    });
  });

  it("goes on after a restart, and sells nothing twice after a disk went back", async () => {
    const shop = new Shop();
    await shop.kernel.run(async () => {
      await shop.open();
      const { node } = shop.members.get("eu") ?? expect.fail("eu runs");
      await shop.sellOut("eu", 5);
      const old = node.disk.snapshot("/data") ?? expect.fail("eu has a disk");
      node.crash();
      await shop.start("eu");
      await shop.sellOut("eu", 20);
      await shop.converged();
      const again = shop.members.get("eu")?.node ?? expect.fail("eu runs");
      again.crash();
      again.disk.restore("/data", old);
      for (const other of ["us", "ap"]) shop.kernel.cut("eu", other);
      await shop.start("eu");
      expect(await shop.sellOut("eu")).toBeInstanceOf(OutOfBounds);
      expect(shop.sold).toBe(25);
      shop.kernel.heal();
      await shop.converged();
      await shop.sellOut("us");
      await shop.sellOut("eu");
      await shop.converged();
      // What the run held that the disk forgot is sold by nobody.
      expect([shop.sold > 60, shop.sold + Number(await shop.left("ap"))]).toEqual([true, 100]);
    });
  });
});
