import { expect, test } from "vitest";
import type { openOn } from "../../../src/client/offline/offline.ts";
import { PROVENANCE_CHARS_MAX } from "../../../src/db/records/edits/names.ts";
import { earlierClient, whyNotBuildable } from "../../e2e/earlier-release.ts";
import { deviceKit, type Kit } from "./kit.ts";

// Under `json-merge`, the names of a value tell a device which writes led to that value. The device sends them back with its edit.

async function withPolicy(show: string): Promise<Kit> {
  const kit = await deviceKit();
  kit.node.policies.agreed = () => kit.node.plane.state;
  expect(await kit.node.json("PUT", "/v1/policies/shop", { show })).toMatchObject({ bucket: "shop" });
  return kit;
}

/** The names with provenance in the batches so far. */
const provenanceSent = (kit: Kit): string[] => JSON.stringify(kit.batches()).match(/\d+~[\w-]+~[\w-]+/g) ?? [];

/** Ada changes `a` offline, and Bob changes `b` twice. The node can't use Ada's token, as after a move.
 *  @param rewrite changes the body of Ada's batch */
async function mergedWithoutToken(kit: Kit, rewrite = (body: string) => body): Promise<unknown> {
  await kit.shop.at("note/a").set({ a: 0, b: 0 });
  await kit.shop.at("note/a").set({ a: 0, b: 1 });
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("note/a").set({ a: 1, b: 1 });
  kit.node.advance(1_000);
  await kit.shop.at("note/a").set({ a: 0, b: 2 });
  await kit.shop.at("note/a").set({ a: 0, b: 3 });
  const call = kit.node.call.bind(kit.node);
  kit.node.call = (method, path, init) =>
    path.startsWith("/v1/batch")
      ? call(method, path, { ...init, body: rewrite(JSON.stringify({ ...JSON.parse(String(init?.body)), seen: "" })) })
      : call(method, path, init);
  await kit.goOnline(copy);
  expect(copy.refused).toEqual([]);
  return kit.shop.at("note/a").get();
}

test("an edit merges field by field although the node can't use its token", async () => {
  expect(await mergedWithoutToken(await withPolicy("json-merge"))).toEqual({ a: 1, b: 3 });
});

test("the library of ac4463c sends provenance back, too", async ({ skip }) => {
  const why = whyNotBuildable("ac4463c");
  skip(why !== null, why ?? "");
  const kit = await withPolicy("json-merge");
  kit.openOn = (await import(earlierClient("ac4463c", "offline/offline.ts"))).openOn as typeof openOn;
  expect(await mergedWithoutToken(kit)).toEqual({ a: 1, b: 3 });
});

test("provenance that a client has changed is ignored, and the latest value wins", async () => {
  const kit = await withPolicy("json-merge");
  const withOtherMac = (body: string): string => body.replace(/(~[\w-]+~)[\w-]+/, "$1AAAAAAAAAAAAAAAA");
  expect(await mergedWithoutToken(kit, withOtherMac)).toEqual({ a: 0, b: 3 });
  expect(provenanceSent(kit)).toHaveLength(1);
});

test("there is no provenance under another policy", async () => {
  const kit = await withPolicy("lww");
  await mergedWithoutToken(kit);
  expect([kit.batches().length, provenanceSent(kit)]).toEqual([1, []]);
});

test("a delete with a condition takes a value that has provenance", async () => {
  const kit = await withPolicy("json-merge");
  await kit.shop.at("note/a").set({ a: 0 });
  const copy = await kit.opened();
  await copy.at("note/a").delete({ onlyIf: "present" });
  await kit.settled(copy);
  expect([copy.refused, await kit.shop.at("note/a").get()]).toEqual([[], undefined]);
  expect(provenanceSent(kit)).not.toEqual([]);
});

test("the provenance of a record has a limit, and a delete also takes the values beyond it", async () => {
  const kit = await withPolicy("json-merge");
  const assign = (field: number) => ({ op: "update", field: `f${field}`, ops: [{ op: "assign", value: { a: 0 } }] });
  for (let field = 0; field < 400; field++)
    await kit.node.json("POST", "/v1/ops/shop/cart/a", { ops: [assign(field)] });
  expect(Object.keys((await kit.shop.at("cart/a").get()) ?? {})).toHaveLength(400);
  const copy = await kit.opened();
  await copy.at("cart/a").delete();
  await kit.settled(copy);
  expect([copy.refused, await kit.shop.at("cart/a").get()]).toEqual([[], undefined]);
  const chars = provenanceSent(kit).join("").length;
  expect(chars).toBeLessThanOrEqual(PROVENANCE_CHARS_MAX);
  expect(chars).toBeGreaterThan(PROVENANCE_CHARS_MAX - 200);
});
