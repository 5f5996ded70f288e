import { expect, test } from "vitest";
import type { Json } from "../../api/http/harness.ts";
import { deviceKit, type Kit } from "../../client/offline/kit.ts";

// The required fields of nested maps, under a schema of the form that a declaration derives.

const STEP = { type: "object", properties: { text: { type: "string" } }, "x-starling-required": ["text"] };
const SCHEMA = { required: ["title"], properties: { steps: { type: "object", additionalProperties: STEP } } };

const update = (field: string, ...ops: object[]): object => ({ op: "update", field, ops });
const set = (field: string, value: unknown): object => update(field, { op: "assign", value });
const drop = (field: string): object => ({ op: "removeField", field });
const inStep = (name: string, ...ops: object[]): object => update("steps", update(name, ...ops));

async function ask(kit: Kit, request: string, body?: unknown, headers = {}): Promise<Json> {
  const [method = "", path = ""] = request.split(" ");
  const response = await kit.node.call(method, path, {
    ...(body !== undefined && { body: JSON.stringify(body) }),
    headers: { "content-type": "application/json", ...headers },
  });
  return { status: response.status, ...JSON.parse((await response.text()) || "{}") };
}

const edit = (kit: Kit, ...ops: object[]): Promise<Json> => ask(kit, "POST /v1/ops/shop/order/1", { ops });
const stepsAt = async (kit: Kit): Promise<unknown> => (await ask(kit, "GET /v1/kv/shop/order/1")).steps;
const setSchema = (kit: Kit): Promise<Json> => ask(kit, "PUT /v1/schemas/shop?prefix=order/", SCHEMA);

/** An order with the complete step `a`. */
async function kitWithOrder(): Promise<Kit> {
  const kit = await deviceKit();
  await setSchema(kit);
  await edit(kit, set("title", "Roof"), inStep("a", set("text", "Climb")));
  return kit;
}

test("no edit creates an entry without its required field", async () => {
  const kit = await kitWithOrder();
  const value = { title: "Door", steps: { b: { done: true } } };
  const item = { bucket: "shop", key: "order/2", value };
  const responses = [
    await edit(kit, inStep("b", set("done", true))),
    await edit(kit, update("steps", set("b", { done: true }))),
    await ask(kit, "PATCH /v1/kv/shop/order/1", value, { "content-type": "application/merge-patch+json" }),
    await ask(kit, "PUT /v1/kv/shop/order/2", value),
    await ask(kit, "POST /v1/batch", { items: [{ action: "put", ...item }] }),
  ];
  for (const response of responses) expect(JSON.stringify(response)).toMatch(/field steps\.b\.text .*is required/);
  expect(await stepsAt(kit)).toEqual({ a: { text: "Climb" } });
  expect((await ask(kit, "GET /v1/kv/shop/order/2")).status).toBe(404);
});

test("an import brings back a record whose entry a merge has left incomplete", async () => {
  const kit = await kitWithOrder();
  const line = { bucket: "shop", key: "order/2", value: { title: "Door", steps: { b: { done: true } } } };
  await ask(kit, "POST /v1/import", line, { "content-type": "application/x-ndjson" });
  expect((await ask(kit, "GET /v1/kv/shop/order/2")).status).toBe(200);
});

test("a required field can be removed only with its entry", async () => {
  const kit = await kitWithOrder();
  await edit(kit, inStep("a", set("done", true)));
  expect(await edit(kit, inStep("a", drop("text")))).toMatchObject({ status: 422, field: "steps.a.text" });
  await edit(kit, update("steps", drop("a")));
  expect(await stepsAt(kit)).toBeUndefined();
});

test("a record with incomplete entries can be edited, and repaired one entry at a time", async () => {
  const kit = await deviceKit();
  await edit(kit, set("title", "Roof"), ...["a", "b", "c"].map((name) => inStep(name, set("done", true))));
  await ask(kit, "PUT /v1/kv/shop/order/2", { title: "Door", steps: { a: {} } });
  await setSchema(kit);
  await edit(kit, inStep("a", set("done", false)));
  await edit(kit, inStep("b", set("text", "Climb")));
  await edit(kit, update("steps", drop("c")));
  expect(await stepsAt(kit)).toEqual({ a: { done: false }, b: { done: true, text: "Climb" } });
  expect((await ask(kit, "PUT /v1/kv/shop/order/2", { title: "Gate", steps: { a: {} } })).status).toBe(204);
  expect((await ask(kit, "PUT /v1/kv/shop/order/2", { title: "Gate", steps: { b: {} } })).status).toBe(422);
});

test("the drop of an entry is accepted although it leaves a value that its writer has not seen", async () => {
  const kit = await kitWithOrder();
  const context = (await kit.node.call("GET", "/v1/kv/shop/order/1")).headers.get("starling-context");
  await edit(kit, inStep("a", set("done", true)));
  await ask(kit, "POST /v1/ops/shop/order/1", { ops: [update("steps", drop("a"))] }, { "starling-context": context });
  expect(await stepsAt(kit)).toEqual({ a: { done: true } });
});

test("a device's edit of an entry is accepted although the entry was dropped meanwhile", async () => {
  const kit = await kitWithOrder();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await (copy as Json).at("order/1").edit((it: Json) => it.steps.a.done.set(true));
  await edit(kit, update("steps", drop("a")));
  await kit.goOnline(copy);
  expect([copy.refused, await stepsAt(kit)]).toEqual([[], { a: { done: true } }]);
});
