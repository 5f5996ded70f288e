import { expect, it } from "vitest";
import type { Json } from "../../api/http/harness.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { monthPasses } from "../../sim/scenarios/seen-kit.ts";
import { assign, feedOf, field, increment, inScene, removeField, type Scene } from "./kit.ts";

// What a node does with the names in a device's edit. The batches are written out, so that no client library decides anything.

/** Sends edit number `n` of one device, and resolves with `ok` or the type of the refusal. */
async function send({ c }: Scene, node: string, n: number, item: object, edit: object, more = {}): Promise<string> {
  const items = [{ action: "ops", bucket: "b", key: "k", ...item, edit: { id: 1_000 + n, n, ...edit } }];
  const batch = { seen: "", late: true, edits: { device: "phone", marks: {} }, items, ...more };
  const { status, json } = await clientAt(c, node)("POST /v1/batch?atomic", batch);
  return status === 200 ? "ok" : json.type;
}

/** The record as the change feed sends it to a device. */
async function recordAt({ c }: Scene, node: string): Promise<Json> {
  return (await feedOf(c, node, "bucket=b&device=phone")).find(({ kind }) => kind === "record").data;
}

const PAY = { ops: [field("paid", assign(true))], ifMatch: "*" };

it("a condition holds for its incarnation, also after a move and when all values were replaced", () =>
  inScene(async (scene) => {
    await scene.write("eu1", "k", [field("item", assign("tea"))]);
    const { incarnations } = await recordAt(scene, "eu1");
    await scene.write("eu1", "k", [field("item", assign("coffee"))]);
    await scene.move();
    expect(await send(scene, "eu1", 1, PAY, { names: [[]], incarnations })).toBe("ok");
    await scene.delete("eu1", "k");
    await scene.write("eu1", "k", [field("item", assign("tea"))]);
    expect(await send(scene, "eu1", 2, PAY, { names: [[]], incarnations })).toBe("seen-lost");
  }));

it("a value keeps all incarnations of a record that was created twice", () =>
  inScene(async (scene, c) => {
    c.cutRegion("us");
    for (const node of ["eu1", "us1"]) await scene.write(node, "k", [field("item", assign(node))]);
    const halves = [await recordAt(scene, "eu1"), await recordAt(scene, "us1")];
    await scene.heal();
    await scene.write("eu1", "k", [field("item", assign("both"))]);
    for (const { incarnations } of halves)
      expect(await send(scene, "eu1", 1, PAY, { names: [[]], incarnations })).toBe("seen-lost");
    const incarnations = halves.flatMap((half) => half.incarnations);
    expect(await send(scene, "eu1", 1, PAY, { names: [[]], incarnations })).toBe("ok");
  }));

it("a counter with bounds is removed only at the number that the device showed", () =>
  inScene(async (scene) => {
    await scene.write("eu1", "k", [field("stock", { op: "bound", value: 10, min: 0 })]);
    const remove = ({ names }: Json) =>
      send(scene, "eu1", 1, { ops: [removeField("stock")] }, { names: [[names.stock]] });
    const before = await recordAt(scene, "eu1");
    await scene.write("eu1", "k", [field("stock", { op: "take", by: 1 })]);
    expect([await remove(before), await remove(await recordAt(scene, "eu1"))]).toEqual(["seen-lost", "ok"]);
  }));

it("a removal from before a loss is refused if it would leave a value", () =>
  inScene(async (scene) => {
    await scene.write("eu1", "k", [field("note", assign("older"))]);
    const remove = (beforeLoss: boolean) =>
      send(scene, "eu1", 1, { ops: [removeField("note")] }, { names: [["7"]], beforeLoss }, { seen: "AAAA" });
    expect([await remove(true), await remove(false)]).toEqual(["seen-lost", "ok"]);
  }));

it("an edit removes the device's own value that its node lacks", () =>
  inScene(async (scene, c) => {
    c.cutRegion("us");
    expect(await send(scene, "us1", 1, { ops: [field("note", assign("first"))] }, { names: [[]] })).toBe("ok");
    const edits = { device: "phone", marks: { 0: { upTo: 1, has: [[0, 1]], heard: [] } } };
    const edit = { names: [[]], own: [[1_001, 1_001]] };
    expect(await send(scene, "eu1", 2, { ops: [removeField("note")] }, edit, { edits })).toBe("ok");
    await scene.heal();
    await scene.shows("k", 404);
  }));

it("a count that is sent again keeps its range, so its removal takes both copies", () =>
  inScene(async (scene, c) => {
    const count = { ops: [field("n", increment(3))] };
    c.cutRegion("us");
    expect(await send(scene, "us1", 1, count, { names: [[]] })).toBe("ok");
    const range = (await recordAt(scene, "us1")).names.n;
    expect(await send(scene, "eu1", 2, count, { id: 1_001, names: [[]], counts: [[["n"], range]] })).toBe("ok");
    await scene.replicate();
    expect((await recordAt(scene, "ap1")).names.n).toBe(range);
    await scene.delete("ap1", "k");
    await scene.heal();
    await scene.shows("k", 404);
  }));

it("an edit that is sent again after its receipt has expired counts once, by the mark", () =>
  inScene(async (scene, c) => {
    const count = () => send(scene, "eu1", 1, { ops: [increment(3)] }, { names: [[]] });
    expect(await count()).toBe("ok");
    await monthPasses(c);
    expect(await count()).toBe("ok");
    await scene.replicate();
    await scene.shows("k", 3);
  }));

it("the removal of a field that the device didn't show is refused if the node has it", () =>
  inScene(async (scene) => {
    await scene.write("eu1", "k", [field("note", assign("theirs"))]);
    const remove = (name: string) =>
      send(scene, "eu1", 1, { ops: [removeField(name)] }, { names: [[]], unseen: [{ path: [name] }] });
    expect([await remove("note"), await remove("other")]).toEqual(["seen-lost", "ok"]);
  }));

it("a refused edit leaves no mark, so it counts when it is sent again", () =>
  inScene(async (scene) => {
    const pay = () => send(scene, "eu1", 1, PAY, { names: [[]] });
    expect(await pay()).not.toBe("ok");
    await scene.write("eu1", "k", [field("item", assign("tea"))]);
    expect(await pay()).toBe("ok");
    await scene.replicate();
    await scene.shows("k", { item: "tea", paid: true });
  }));
