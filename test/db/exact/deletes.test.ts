import { describe, expect, it } from "vitest";
import { ABSENT_MAX, LASTING_MS, onceOf, TOMBSTONES_MAX } from "../../../crdt/index.ts";
import { startOne } from "../../cluster/control-plane/clusters.ts";
import { clientAt, numbered } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { newestState, setHome, settled } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { get, ops } from "../../sim/scenarios/kit.ts";
import { assign, feedOf, field, increment, inScene, REGIONS, removeField, rowsAt, type Scene } from "./kit.ts";

// A delete removes exactly the counts that its writer saw, and a counter with bounds as a whole.

const bottles = (by: number): object[] => [field("bottles", increment(by))];
const RESET = [field("bottles", { op: "reset" })];

async function withSix(scene: Scene): Promise<void> {
  await scene.write("us1", "cart", bottles(6));
  await scene.replicate();
}

const REMOVALS: Record<string, (scene: Scene, headers: Record<string, string>) => Promise<unknown>> = {
  delete: (scene, headers) => scene.delete("eu1", "cart", headers),
  removeField: (scene, headers) => scene.write("eu1", "cart", [removeField("bottles")], headers),
  reset: (scene, headers) => scene.write("eu1", "cart", RESET, headers),
};

describe("a cart with 6 bottles is emptied while 1 is added, which leaves 1", () => {
  /** Each kind of removal, with and without a context, has its own cart. */
  async function acrossPartition(scene: Scene, before = async (): Promise<void> => {}): Promise<void> {
    const carts = ["delete", "removeField", "reset"].flatMap((kind) => [kind, `${kind}-seen`]);
    for (const cart of carts) await scene.write("us1", cart, bottles(6));
    await scene.replicate();
    await before();
    scene.c.cutRegion("us");
    for (const cart of carts) {
      const headers = cart.endsWith("seen") ? await scene.context("eu1", cart) : {};
      if (cart.startsWith("delete")) await scene.delete("eu1", cart, headers);
      else await scene.write("eu1", cart, cart.startsWith("reset") ? RESET : [removeField("bottles")], headers);
      await scene.write("us1", cart, bottles(1));
    }
    await scene.heal();
    for (const cart of carts) await scene.shows(cart, { bottles: 1 });
    for (const cart of carts) await scene.write("us1", cart, bottles(1));
    await scene.replicate();
    for (const cart of carts) await scene.shows(cart, { bottles: 2 });
    for (const cart of carts) await scene.delete("ap1", cart);
    await scene.c.kernel.sleep(20_000);
    expect(scene.c.names.flatMap((node) => rowsAt(scene.c, node))).toEqual([]);
  }

  it("across a partition", () => inScene((scene) => acrossPartition(scene)));

  it("after a restart of the node that counted", () =>
    inScene((scene) => acrossPartition(scene, () => scene.restart("us1"))));

  it("after a move", () => inScene((scene) => acrossPartition(scene, () => scene.move())));

  it.each(Object.entries(REMOVALS))("by a %s with a context from before the count, also across a move", (_, remove) =>
    inScene(async (scene) => {
      for (const between of [() => scene.replicate(), () => scene.restart("us1"), () => scene.move()]) {
        await withSix(scene);
        const context = await scene.context("eu1", "cart");
        await scene.write("us1", "cart", bottles(1));
        await between();
        await remove(scene, context);
        await scene.replicate();
        await scene.shows("cart", { bottles: 1 });
        await scene.delete("us1", "cart");
      }
    }),
  );

  it("with a context that has more counts than the deleting node", () =>
    inScene(async (scene, c) => {
      await scene.write("us1", "cart", bottles(4));
      await scene.replicate();
      c.cutRegion("us");
      await scene.write("us1", "cart", bottles(2));
      const context = await scene.context("us1", "cart");
      await scene.write("us1", "cart", bottles(1));
      await scene.delete("eu1", "cart", context);
      await scene.heal();
      await scene.shows("cart", { bottles: 1 });
    }));

  it("also if the bucket moves while the tombstone cancels a part of the sum", () =>
    inScene(async (scene, c) => {
      await withSix(scene);
      c.cutRegion("us");
      await scene.delete("eu1", "cart");
      await scene.write("us1", "cart", bottles(1));
      await scene.heal();
      await scene.move();
      await scene.shows("cart", { bottles: 1 });
    }));

  it("and an undo of the removal brings the 6 back", () =>
    inScene(async (scene, c) => {
      c.cutRegion("us");
      await scene.write("us1", "cart", [increment(6)]);
      await scene.write("eu1", "cart", [assign("text")]);
      await scene.heal();
      c.cutRegion("us");
      const { conflict } = (await scene.must("eu1", "GET /v1/explain/b/cart")).json;
      await scene.must("eu1", `POST /v1/conflicts/${conflict}/resolve`, { value: "resolved" });
      expect(scene.tombstones("eu1", "cart")).not.toEqual([]);
      await scene.must("eu1", `POST /v1/conflicts/${conflict}/undo`, {});
      const counted = async (node: string): Promise<unknown> => {
        const { data } = (await feedOf(c, node, "bucket=b")).find(({ kind }) => kind === "record");
        return [data, ...(data.siblings ?? [])].find(({ type }) => type === "counter")?.value;
      };
      expect(await counted("eu1")).toBe(6);
      await scene.heal();
      for (const node of c.names) expect(await counted(node)).toBe(6);
    }));
});

const bound = (value: number): object => ({ op: "bound", value, min: 0 });
const TAKE = [field("stock", { op: "take", by: 1 })];

async function sellOut(c: SimCluster): Promise<number> {
  let sold = 0;
  for (const node of c.names) while (sold < 200 && (await ops(c, node, "box", TAKE, "?w=all")).status === 200) sold++;
  return sold;
}

describe("a counter with bounds", () => {
  it.each([false, true])("that is created again with 10 sells 10, whatever the old one sold (moved: %s)", (isMoved) =>
    inScene(async (scene, c) => {
      await scene.write("eu1", "box", [field("stock", bound(100))]);
      if (isMoved) await scene.move();
      await scene.replicate();
      await scene.write("us1", "box", [field("stock", { op: "take", by: 20 })]);
      await scene.write("us1", "box", [field("stock", { op: "giveBack", by: 20 })]);
      await c.kernel.sleep(5_000);
      c.cutRegion("us");
      await scene.write("eu1", "box", [removeField("stock"), field("stock", bound(10))]);
      await scene.write("us1", "box", TAKE);
      await scene.heal();
      await scene.shows("box", { stock: 10 });
      expect(await sellOut(c)).toBe(10);
    }),
  );

  it("that was created concurrently with a deleted one stays whole", () =>
    inScene(async (scene, c) => {
      c.cutRegion("us");
      await scene.write("us1", "box", [field("stock", bound(7))]);
      await scene.write("eu1", "box", [field("stock", bound(100))]);
      await c.kernel.sleep(5_000);
      await scene.write("ap1", "box", TAKE);
      c.cutRegion("ap");
      await scene.delete("eu1", "box");
      await scene.write("ap1", "box", TAKE);
      await scene.heal();
      await scene.shows("box", { stock: 7 });
      expect(await sellOut(c)).toBe(7);
    }));
});

describe("a context", () => {
  const tags = (op: string, ...elements: string[]): object => field("tags", { op, elements });

  async function reshard(c: SimCluster): Promise<void> {
    await clientAt(c, "eu1")("PUT /cluster/homes/all", { shards: 2 });
    await c.until(() => !newestState(c).sharding?.resharding, 120_000, "the resharding ends");
    await settled(c);
  }

  it.each([
    ["a move", async () => {}, (scene: Scene) => scene.move()],
    ["a resharding after a move", (scene: Scene) => scene.move(), ({ c }: Scene) => reshard(c)],
    [
      "a move there and back",
      async () => {},
      (scene: Scene) => scene.move().then(() => moved(scene.c, "eu1", "everywhere")),
    ],
  ])("survives %s, and replaces only what it saw", (_, before, between) =>
    inScene(async (scene, c) => {
      for (const key of ["alone", "changed"]) await scene.must("eu1", `PUT /v1/kv/b/${key}`, '"first"');
      const page = [field("title", assign("a")), tags("add", "old"), field("on", { op: "enable" }), ...bottles(6)];
      await scene.write("eu1", "page", [...page, field("stock", bound(3))]);
      await before(scene);
      await scene.replicate();
      const [alone, changed, ofPage] = await Promise.all(
        ["alone", "changed", "page"].map((key) => scene.context("eu1", key)),
      );
      await scene.must("eu1", "PUT /v1/kv/b/changed", '"other"');
      await scene.write("eu1", "page", [tags("add", "new"), ...bottles(1)]);
      const home = newestState(c).sharding?.version;
      await between(scene);
      expect(newestState(c).sharding?.version).not.toBe(home);
      await scene.must("us1", "PUT /v1/kv/b/alone", '"second"', alone);
      await scene.must("us1", "PUT /v1/kv/b/changed", '"second"', changed);
      await scene.delete("us1", "page", ofPage);
      await scene.replicate();
      expect(["alone", "changed"].map((key) => onceOf(scene.row("eu1", key)).cells.size)).toEqual([1, 2]);
      await scene.shows("alone", "second");
      await scene.shows("page", { tags: ["new"], bottles: 1 });
    }),
  );

  it("from after a move there and back replaces what it saw at a node that was rolled back to before the moves", () =>
    inScene(async (scene, c) => {
      await scene.must("eu1", "PUT /v1/kv/b/note", '"first"');
      await scene.write("eu1", "page", [
        field("title", assign("a")),
        tags("add", "old"),
        field("on", { op: "enable" }),
      ]);
      await scene.replicate();
      const { data } = c.wholeImage("us1");
      await scene.move();
      await moved(c, "eu1", "everywhere");
      await scene.replicate();
      const [ofNote, ofPage] = await Promise.all(["note", "page"].map((key) => scene.context("eu1", key)));
      c.crash("us1");
      c.restoreImage("us1", data);
      c.cutRegion("us");
      await startOne(c, "us1");
      await scene.write("us1", "page", [tags("add", "new")]);
      await scene.must("us1", "PUT /v1/kv/b/note", '"second"', ofNote);
      await scene.delete("us1", "page", ofPage);
      expect(["note", "page"].map((key) => onceOf(scene.row("us1", key)).cells.size)).toEqual([1, 1]);
      await scene.heal();
      await scene.shows("note", "second");
      await scene.shows("page", { tags: ["new"] });
    }));

  it("whose names don't fit works in its home, and is refused after a move", () =>
    inScene(async (scene, c) => {
      await setHome(c, "first", { buckets: ["b"], regions: REGIONS, shards: 1 });
      const counts = numbered(150).map((name) => field(name, increment(1)));
      for (const key of ["before", "after"]) await scene.write("eu1", key, counts);
      await scene.delete("eu1", "before", await scene.context("eu1", "before"));
      const context = await scene.context("eu1", "after");
      await scene.move();
      const { status, json } = await clientAt(c, "eu1")("DELETE /v1/kv/b/after", undefined, context);
      expect([status, json.type]).toEqual([400, "bad-context"]);
      await scene.shows("before", 404);
      expect(Object.keys((await get(c, "eu1", "after")) as object)).toHaveLength(150);
    }));
});

/** A device's delete of values that it has seen at another node. */
function editOf(n: number, key: string, names: readonly string[]): object {
  const edit = { id: 1_000_000 + n, n, names: [names], namesMissing: true };
  const items = [{ action: "delete", bucket: "b", key, edit }];
  return { seen: "", late: true, edits: { device: "phone", marks: {} }, items };
}

describe("a tombstone", () => {
  it("stays until all owners have it, however long that takes", () =>
    inScene(async (scene, c) => {
      await withSix(scene);
      c.cutRegion("us");
      await scene.delete("eu1", "cart");
      await c.kernel.sleep(120_000);
      await scene.write("us1", "cart", bottles(1));
      await scene.heal();
      await scene.shows("cart", { bottles: 1 });
    }));

  it("stays until all owners have the removal of what it hid", () =>
    inScene(async (scene, c) => {
      await scene.write("us1", "box", [field("stock", bound(100))]);
      await scene.replicate();
      c.cutRegion("us");
      await scene.delete("eu1", "box");
      await scene.write("us1", "box", TAKE);
      c.heal();
      const hiddenAt = (node: string): number =>
        rowsAt(c, node).length && scene.row(node, "box").cells.size - scene.tombstones(node, "box").length;
      await c.until(() => hiddenAt("eu1") > 0 && hiddenAt("ap1") > 0, 30_000, "the sale has arrived");
      while (hiddenAt("eu1") > 0) await c.kernel.sleep(1);
      // The removal of the hidden share is still on its way to this owner.
      c.crash("ap1");
      await c.kernel.sleep(120_000);
      expect(hiddenAt("ap1")).toBeGreaterThan(0);
      for (const node of c.names) expect(scene.tombstones(node, "box")).not.toEqual([]);
      await c.startAll();
      await c.kernel.sleep(20_000);
      expect(c.names.flatMap((node) => rowsAt(c, node))).toEqual([]);
    }));

  it("is removed although its writer has crashed meanwhile", () =>
    inScene(async (scene, c) => {
      await withSix(scene);
      await scene.delete("eu1", "cart");
      await c.kernel.sleep(500);
      c.crash("eu1");
      await c.kernel.sleep(90_000);
      await c.startAll();
      await c.kernel.sleep(60_000);
      expect(c.names.flatMap((node) => rowsAt(c, node))).toEqual([]);
    }));

  it(`is one of at most ${TOMBSTONES_MAX} in its row, and the oldest still applies`, () =>
    inScene(async (scene, c) => {
      await withSix(scene);
      c.cutRegion("us");
      await scene.write("us1", "cart", bottles(1));
      await scene.delete("eu1", "cart");
      for (let round = 0; round < TOMBSTONES_MAX; round++) {
        await scene.must("ap1", "POST /v1/ops/b/cart?w=2", { ops: bottles(10) });
        await scene.must("eu1", "DELETE /v1/kv/b/cart?w=2");
      }
      expect(scene.tombstones("eu1", "cart").length).toBeGreaterThan(TOMBSTONES_MAX / 2);
      expect(scene.tombstones("eu1", "cart").length).toBeLessThanOrEqual(TOMBSTONES_MAX);
      await scene.heal();
      await scene.shows("cart", { bottles: 1 });
    }));

  it(`names at most ${ABSENT_MAX} absent values in a row, for 30 days, also after a move`, () =>
    inScene(async (scene, c) => {
      const ids = Array.from({ length: ABSENT_MAX + 1 }, (_, at) => String(2 * at + 1));
      const send = (batch: object) => clientAt(c, "eu1")("POST /v1/batch?atomic", batch);
      c.cutRegion("us");
      await scene.must("eu1", "POST /v1/batch?atomic", editOf(1, "k", ids.slice(0, -1)));
      expect((await send(editOf(2, "k", ids.slice(-1)))).json.type).toBe("seen-not-here");
      // An id that is hidden already takes no room.
      expect((await send(editOf(3, "k", ids.slice(0, 1)))).status).toBe(200);
      await scene.heal();
      // Now the node can find out that no owner has the value.
      expect((await send(editOf(4, "k", ids.slice(-1)))).status).toBe(200);
      await scene.write("eu1", "other", bottles(1));
      await c.kernel.sleep(90_000);
      await scene.move();
      const assigning = (id: number, n: number): object => ({
        seen: "",
        edits: { device: "tablet", marks: {} },
        items: [{ action: "ops", bucket: "b", key: "k", ops: [assign(id)], edit: { id, n, names: [[]] } }],
      });
      await scene.must("us1", "POST /v1/batch?atomic", assigning(1, 1));
      await scene.replicate();
      await scene.shows("k", 404);
      await scene.must("us1", "POST /v1/batch?atomic", assigning(2, 2));
      await scene.replicate();
      await scene.shows("k", 2);
      for (const node of c.names) c.member(node).node?.clock.jump(LASTING_MS);
      for (const node of c.names) await scene.restart(node);
      await c.kernel.sleep(120_000);
      expect(c.names.flatMap((node) => scene.tombstones(node, "k"))).toEqual([]);
      await scene.shows("k", 2);
    }));
});

describe("an increment that two nodes accepted", () => {
  /** The copy at us1 doesn't count, and is all that the delete leaves of that node's sum. */
  async function acceptedTwice(scene: Scene, c: SimCluster): Promise<Record<string, string>> {
    await scene.write("us1", "k", [increment(1)]);
    await scene.replicate();
    const context = await scene.context("ap1", "k");
    for (const region of ["eu", "us"]) c.cutRegion(region);
    for (const node of ["eu1", "us1"]) await scene.write(node, "k", [increment(5)], { "idempotency-key": "once" });
    return context;
  }

  it("survives the collection of a concurrent delete", () =>
    inScene(async (scene, c) => {
      await acceptedTwice(scene, c);
      await scene.delete("ap1", "k");
      await scene.heal();
      await c.kernel.sleep(120_000);
      await scene.shows("k", 5);
      await scene.delete("ap1", "k");
      await c.kernel.sleep(120_000);
      expect(c.names.flatMap((node) => rowsAt(c, node))).toEqual([]);
    }));

  it("survives a delete with an earlier context", () =>
    inScene(async (scene, c) => {
      const context = await acceptedTwice(scene, c);
      await scene.heal();
      await scene.delete("ap1", "k", context);
      await c.kernel.sleep(120_000);
      await scene.shows("k", 5);
    }));
});
