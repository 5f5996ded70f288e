import { expect, test } from "vitest";
import { grantOf } from "../../../src/client/app/grants.ts";
import { connect, type Options } from "../../../src/client/index.ts";
import type { Grant } from "../../../src/security/auth/principal.ts";
import { CUSTOMER, trustIn, withPersons } from "../../security/oidc/persons.ts";
import { deviceKit, problem, restoredEmpty } from "./kit.ts";

// Rights and a copy on the device together.

async function customers() {
  const session = { token: undefined as string | undefined, calls: [] as boolean[], renew: () => {} };
  const token = (wasRefused: boolean): string | undefined => {
    session.calls.push(wasRefused);
    if (wasRefused) session.renew();
    return session.token;
  };
  const kit = await deviceKit({ token });
  const issuer = await withPersons(kit.node.around);
  session.token = issuer.token("ada");
  await kit.shop.at("product/box").set("Nest box");
  await kit.shop.at("cart/bob/1").edit((it) => it.note.set("of bob"));
  const setRole = async (grants: readonly Grant[]): Promise<void> => {
    expect(await kit.node.json("PUT", "/v1/roles/customer", { grants })).toMatchObject({ role: "customer" });
    kit.node.advance(5_000);
  };
  return { kit, issuer, session, token, setRole };
}

test("while the token has expired the queue waits; it goes on with a new one", async () => {
  const { kit, issuer, session } = await customers();
  const copy = await kit.opened();
  expect(copy.entries()).toEqual([["product/box", "Nest box"]]);
  await kit.goOffline(copy);
  await copy.at("cart/ada/1").edit((it) => it.milk.increment());
  kit.node.advance(2 * 3_600_000);
  kit.fate = () => undefined;
  await kit.until(copy, () => copy.status === "sign-in");
  expect([copy.unsent.length, copy.refused, copy.entries().length]).toEqual([1, [], 2]);
  session.token = issuer.token("ada");
  await kit.settled(copy);
  expect(await kit.shop.at("cart/ada/1").get()).toEqual({ milk: 1 });
});

test("an application that renews a refused token never shows `sign-in`", async () => {
  const { kit, issuer, session } = await customers();
  session.renew = () => {
    session.token = issuer.token("ada");
  };
  const copy = await kit.opened();
  const states = new Set<string>();
  copy.onChange(() => states.add(copy.status));
  kit.node.advance(2 * 3_600_000);
  await copy.at("cart/ada/1").edit((it) => it.milk.increment());
  await kit.settled(copy);
  expect([[...states], session.calls.filter(Boolean).length]).toEqual([["live"], 1]);
});

test("a refused delete of a record that its author could not see doesn't pass for done when it is repeated", async () => {
  const { kit, setRole } = await customers();
  const copy = await kit.opened();
  const cart = copy.at("cart/bob/1");
  await cart.delete();
  await kit.until(copy, () => copy.refused.length === 1);
  await setRole(["read:shop*", "write:shop/cart/"].map((right) => grantOf(right) as Grant));
  await kit.until(copy, () => cart.now !== undefined);
  await copy.refused[0]?.again();
  await kit.settled(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost" }]);
  await copy.refused[0]?.again();
  await kit.settled(copy);
  expect([copy.refused, await kit.shop.at("cart/bob/1").get()]).toEqual([[], undefined]);
});

test("the online client asks its function for each request, and again after a refusal", async () => {
  const { kit, issuer, session, token } = await customers();
  const send: NonNullable<Options["fetch"]> = (url, init) => kit.node.call(init?.method ?? "GET", String(url), init);
  const box = connect({ nodes: [""], token, fetch: send })
    .bucket("shop")
    .at("product/box");
  expect(await box.get()).toBe("Nest box");
  kit.node.advance(2 * 3_600_000);
  await expect(box.get()).rejects.toMatchObject({ status: 401 });
  session.renew = () => {
    session.token = issuer.token("ada");
  };
  expect(await box.get()).toBe("Nest box");
  expect(session.calls).toEqual([false, false, true, false, true]);
});

test.each(["online", "offline"])(
  "a right that goes while the device is %s takes records and edits with it",
  async (when) => {
    const { kit, setRole } = await customers();
    await kit.shop.at("cart/ada/1").edit((it) => it.note.set("a secret"));
    const copy = await kit.opened();
    await copy.at("cart/ada/3").edit((it) => it.note.set("a secret of her own"));
    await kit.settled(copy);
    if (when === "offline") await kit.goOffline(copy);
    await setRole(CUSTOMER.filter(({ verb }) => verb === "read"));
    await copy.at("cart/ada/2").edit((it) => it.note.set("my words"));
    await kit.goOnline(copy);
    await kit.until(copy, () => copy.entries().length === 1);
    expect(copy.refused).toMatchObject([
      { key: "cart/ada/2", slug: "forbidden", ops: [{ ops: [{ value: "my words" }] }] },
    ]);
    expect(JSON.stringify([...kit.device.copy.values()])).not.toContain("a secret");
  },
);

test("a person who may read nothing any more keeps only her refused edits, and can send them when the right is back", async () => {
  const { kit, setRole } = await customers();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/ada/1").edit((it) => it.milk.increment());
  await setRole([{ verb: "read", bucketPrefix: "other" }]);
  kit.fate = () => undefined;
  await kit.until(copy, () => copy.status === "forbidden");
  expect([copy.entries(), copy.unsent, copy.refused.map(({ slug }) => slug)]).toEqual([[], [], ["forbidden"]]);
  expect(JSON.stringify([...kit.device.copy.values()])).not.toContain("Nest box");
  await setRole(CUSTOMER);
  await kit.until(copy, () => copy.status === "live");
  await copy.refused[0]?.again();
  await kit.settled(copy);
  expect(copy.entries().map(([key]) => key)).toEqual(["cart/ada/1", "product/box"]);
});

test("after a refused delete, the edits of the new record with that key don't land on the old one", async () => {
  const { kit, setRole } = await customers();
  await setRole(["read:shop*", "create:shop/cart/", "update:shop/cart/"].map((right) => grantOf(right) as Grant));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/bob/1").delete();
  await copy.at("cart/bob/1").edit((it) => it.milk.increment(40));
  await kit.goOnline(copy);
  await kit.settled(copy);
  expect([await kit.shop.at("cart/bob/1").get(), copy.refused.length]).toEqual([{ note: "of bob" }, 2]);
});

test("edits of a record whose creation rules refuse don't land on somebody else's record with that key", async () => {
  const { kit, setRole } = await customers();
  await setRole(["read:shop*", "write(note=unchanged):shop/cart/"].map((right) => grantOf(right) as Grant));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  const present = { onlyIf: "present" } as const;
  for (const key of ["cart/taken", "cart/free"] as const) {
    await copy.at(key).edit((it) => it.note.set("of Ada"));
    // The record of this refused edit is her own, so the next edit, which has no condition, goes on.
    if (key === "cart/free") await copy.at(key).edit((it) => it.note.set("of Cy"), present);
    await copy.at(key).edit((it) => it.milk.increment());
  }
  await kit.shop.at("cart/taken").edit((it) => it.note.set("of Bob"));
  await kit.goOnline(copy);
  await kit.settled(copy);
  expect(await kit.shop.at("cart/taken").get()).toEqual({ note: "of Bob" });
  expect(await kit.shop.at("cart/free").get()).toEqual({ note: "of Ada", milk: 1 });
  expect(copy.refused).toMatchObject([
    { key: "cart/taken", slug: "forbidden-field", field: "note" },
    {
      key: "cart/taken",
      slug: "forbidden-field",
      detail: expect.stringMatching(/^an earlier edit was refused: .*note/),
    },
    { key: "cart/free", slug: "forbidden-field", field: "note" },
  ]);
});

test.each([true, false])(
  "a copy that is forbidden lists its confirmed work only after a restore: %s",
  async (isRestored) => {
    const kit = await deviceKit();
    const copy = await kit.opened();
    await copy.at("cart/1").edit((it) => it.milk.increment());
    await kit.settled(copy);
    await kit.goOffline(copy);
    const isOld = (path: string): boolean => isRestored && path.includes("since=");
    kit.fate = ({ path }) => (isOld(path) ? problem(400, "bad-feed") : problem(403, "forbidden"));
    const asked = kit.asked.length;
    await kit.until(copy, () => copy.status === "forbidden" && kit.asked.length > asked + 5);
    expect(copy.entries()).toEqual([]);
    expect(copy.refused).toMatchObject(isRestored ? [{ key: "cart/1", slug: "outcome-unknown" }] : []);
    if (isRestored) await expect(copy.remove()).rejects.toMatchObject({ slug: "unsent" });

    // With her rights, the person learns that the backup has this work.
    await kit.goOnline(copy);
    expect([copy.refused, copy.entries()]).toEqual([[], [["cart/1", { milk: 1 }]]]);
  },
);

test("whatever refuses a creation also refuses the edits that build on it, and those that build on these", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/taken").edit((it) => it.note.set("of Ada"));
  await copy.edit((at) => [at("cart/taken").milk.increment(), at("cart/next").note.set("of Ada")], { ttl: "1h" });
  await copy.at("cart/next").edit((it) => it.milk.increment());
  await copy.at("cart/other").edit((it) => it.milk.increment());
  for (const key of ["cart/taken", "cart/next"] as const) await kit.shop.at(key).edit((it) => it.note.set("of Bob"));
  kit.fate = ({ body }) => (body?.items[0]?.key === "cart/taken" ? problem(422, "invalid-record") : undefined);
  await kit.settled(copy);
  expect(copy.refused.map(({ slug }) => slug)).toEqual(Array(3).fill("invalid-record"));
  expect(copy.entries()).toEqual([
    ["cart/next", { note: "of Bob" }],
    ["cart/other", { milk: 1 }],
    ["cart/taken", { note: "of Bob" }],
  ]);
});

test("no request of Ada's copy carries a token of somebody else, or none", async () => {
  const { kit, issuer, session } = await customers();
  const ada = session.token;
  const copy = await kit.opened({ issuer: issuer.url });
  const others = [issuer.token("bob"), issuer.token("ada", { iss: "https://other.test" }), undefined];
  for (const [at, token] of others.entries()) {
    session.token = token;
    await copy.at("cart/ada/1").edit((it) => it.milk.increment());
    await kit.until(copy, () => copy.status === "sign-in");
    expect(copy.unsent).toHaveLength(1);
    session.token = ada;
    await kit.settled(copy);
    expect(await kit.shop.at("cart/ada/1").get()).toEqual({ milk: at + 1 });
  }
  expect(new Set(kit.asked.map(({ token }) => token))).toEqual(new Set([ada]));
});

test("of an API token, the node says whose it is", async () => {
  const kit = await deviceKit({ token: "stl_secret" });
  const login = (name: string) => (request: { path: string }) =>
    request.path === "/v1/login" ? Response.json({ name }, { headers: { "starling-node": "eu" } }) : undefined;
  kit.fate = login("bob");
  const copy = await kit.open();
  await kit.until(copy, () => copy.status === "sign-in");
  expect(new Set(kit.asked.map(({ path }) => path))).toEqual(new Set(["/v1/login"]));
  kit.fate = login("ada");
  await kit.until(copy, () => copy.status === "live");
});

test("a name beyond ASCII is the same person in a token", async () => {
  const { kit, issuer, session } = await customers();
  session.token = issuer.token("zoë>?~");
  expect((await kit.opened({ person: "zoë>?~" })).isLoaded).toBe(true);
});

test("`arrived` rejects once for an edit that was refused before the call", async () => {
  const { kit } = await customers();
  const copy = await kit.opened();
  await copy.at("cart/bob/1").edit((it) => it.milk.increment());
  await kit.until(copy, () => copy.refused.length === 1);
  await expect(copy.arrived()).rejects.toMatchObject({ slug: "forbidden" });
  await expect(copy.arrived()).resolves.toBeUndefined();
  await expect((await kit.opened()).arrived()).resolves.toBeUndefined();
  const [entry] = copy.refused;
  await entry?.dismiss();
  await expect(entry?.again()).rejects.toMatchObject({ slug: "dismissed" });
});

test("`again` keeps the order of refused edits, and their times", async () => {
  const { kit, setRole } = await customers();
  const copy = await kit.opened();
  const [first, second] = [copy.at("cart/ada/1"), copy.at("cart/ada/2")];
  await setRole(CUSTOMER.map((grant) => ({ ...grant, verb: "read" })));
  const editedMs = kit.time.nowMs;
  for (const cart of [first, second]) for (const text of ["older", "old"]) await cart.edit((it) => it.note.set(text));
  await kit.until(copy, () => copy.refused.length === 4);
  await setRole(CUSTOMER);
  kit.time.advance(1_000);
  await second.edit((it) => it.note.set("new"));
  await kit.settled(copy);
  await kit.goOffline(copy);
  for (const edit of copy.refused.slice(0, 3)) await edit.again();
  expect(copy.unsent.map(({ at }) => at.getTime())).toEqual([editedMs, editedMs, editedMs]);
  await kit.goOnline(copy);
  expect([await kit.shop.at("cart/ada/1").read(), await kit.shop.at("cart/ada/2").get()]).toMatchObject([
    { value: { note: "old" }, conflict: null },
    { note: "new" },
  ]);
  expect(second.siblings).toMatchObject([{ value: "older" }]);
});

test("after a restore, a device names the work that it forgot with a right, and keeps the condition of other work", async () => {
  const { kit, setRole } = await customers();
  const copy = await kit.opened();
  await copy.at("cart/ada/1").edit((it) => it.note.set("forgotten"));
  await kit.settled(copy);
  await setRole(CUSTOMER.filter(({ verb }) => verb === "read"));
  await kit.until(copy, () => copy.entries().length === 1);
  await setRole(CUSTOMER);
  await kit.until(copy, () => copy.entries().length === 2);
  await copy.at("cart/ada/1").edit((it) => it.milk.increment(), { onlyIf: "present" });
  await kit.settled(copy);
  copy.tab.kill();

  const restored = await restoredEmpty(kit);
  const after = await restored.opened();
  await expect(after.arrived()).rejects.toMatchObject({ slug: "restored" });
  const [forgotten, conditional] = after.refused.toSorted((a, b) => a.ops.length - b.ops.length);
  expect([after.refused.length, forgotten?.ops]).toEqual([2, []]);
  await expect(forgotten?.again()).rejects.toThrow("no longer has it");
  await expect(conditional?.again()).rejects.toMatchObject({ slug: "precondition-failed" });
  await forgotten?.dismiss();
  expect(after.refused).toHaveLength(1);
});

test("a batch without an answer is not repeated under another name of the person, where it would count again", async () => {
  const { kit, issuer } = await customers();
  await kit.shop.at("cart/ada/1").edit((it) => it.milk.increment(100));
  const copy = await kit.opened();
  kit.fate = ({ body }) => {
    if (!body) return kit.batches().length > 0 ? "down" : undefined;
    kit.cutStreams();
    return "lost";
  };
  await copy.at("cart/ada/1").edit((it) => it.milk.increment(10));
  await kit.until(copy, () => copy.status === "offline");
  await copy.at("cart/ada/1").edit((it) => it.milk.increment(1));
  const [{ issuer: name }] = (await kit.node.json("GET", "/v1/issuers")).issuers;
  await kit.node.call("DELETE", `/v1/issuers/${name}`);
  await kit.node.json("PUT", "/v1/issuers/renamed", trustIn(issuer, "customer"));
  kit.node.advance(5_000);
  await kit.goOnline(copy);
  expect([await kit.shop.at("cart/ada/1").get(), copy.at("cart/ada/1").now]).toEqual([{ milk: 111 }, { milk: 111 }]);
  expect(copy.refused).toMatchObject([{ slug: "outcome-unknown", ops: [{ ops: [{ by: 10 }] }] }]);
});

test("a copy that its node forbids asks the next one only when that node is away", async () => {
  const kit = await deviceKit({ nodes: ["http://eu", "http://us"] });
  await kit.shop.at("note/a").set("of the team");
  const copy = await kit.opened();
  kit.fate = ({ node }) => (node === "eu" ? problem(403, "forbidden") : undefined);
  kit.cutStreams();
  await kit.until(copy, () => kit.asked.length > 5 || kit.asked.some(({ node }) => node === "us"));
  expect([copy.status, copy.entries()]).toEqual(["forbidden", []]);
  kit.fate = ({ node }) => (node === "eu" ? "down" : undefined);
  await kit.until(copy, () => copy.status === "live");
});
