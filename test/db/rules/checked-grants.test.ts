import { expect, test } from "vitest";
import * as Y from "yjs";
import { FIELDS_OF_RULE_MAX } from "../../../src/core/metadata/field-rules.ts";
import { grantText } from "../../../src/security/auth/grant-text.ts";
import { fillIn } from "../../../src/security/auth/key-rules.ts";
import { callerFrom, grantsText, Principal } from "../../../src/security/auth/principal.ts";
import { DISK, grantsOf, Shop } from "./shop.ts";
import { connect } from "./sockets.ts";

// Rules with verbs and fields as an administrator sets and tries them, and as they travel.

const MEMBER = [
  "create(author={sub}):app/team/{groups}/",
  "update(by={https://example.com/id},author=unchanged):app/team/{groups}/",
  "delete(author={sub}):app/team/{groups}/",
].join(" ");

test("a role reads back as it was written", async () => {
  const shop = new Shop(0);
  await shop.setRole("member", MEMBER);
  const { roles } = await shop.admin("GET", "/v1/roles");
  expect(roles.at(-1).grants.map(grantText).join(" ")).toBe(MEMBER);
});

const many = (length: number, name = "f"): string =>
  `write(${Array.from({ length }, (_, i) => `${name}${i}=unchanged`)}):app/`;

test.each([
  ["create:app", "write shop/"],
  ["write(a={sub}):app", "given on keys"],
  ["read(a={sub}):app/", "only write, create, update and delete can have conditions"],
  ["delete(a=unchanged):app/", "be a condition on deletes"],
  ["write(a=ada):app/", "must be unchanged, or a claim"],
  ["write(a..b={sub}):app/", "must name a field"],
  [many(FIELDS_OF_RULE_MAX + 1), "8"],
  [many(FIELDS_OF_RULE_MAX, "f".repeat(60)), "600 bytes"],
])("%s is refused", async (right, why) => {
  const answer = await new Shop(0).ask(DISK, { method: "PUT", path: "/v1/roles/r", body: { grants: grantsOf(right) } });
  expect([answer.status, await answer.text()]).toEqual([400, expect.stringContaining(why)]);
});

test("a trial knows the verbs, and says the conditions", async () => {
  const shop = new Shop(0);
  const tried = async (rights: string, verb: string): Promise<string> => {
    const cases = [{ as: "ada", claims: { groups: "red" }, verb, record: "app/team/red/x" }];
    const [verdict] = (await shop.admin("POST", "/v1/roles/r/try", { grants: grantsOf(rights), cases })).cases;
    return `${verdict.decision}: ${verdict.rights.at(-1).why}`;
  };
  expect(await tried(MEMBER, "delete")).toMatch(/^allow: .*; author must be "ada"$/);
  expect(await tried("update(author=unchanged):app/", "write")).toMatch(
    /^allow: .*only to update; no update may change author/,
  );
  expect(await tried("create(by=unchanged):app/", "create")).toMatch(/^allow: .*; a new record must not have by$/);
  expect(await tried("update:app/", "create")).toBe("deny: gives no right to create");
  expect(await tried("create:app/", "resolve")).toBe("deny: gives no right to resolve");
  expect(await tried("write:app", "delete")).toMatch(/^allow/);
  expect(await tried("delete:app/other/", "delete")).toMatch(/^deny/);
  await expect(tried("update:app/team/{sub in members/}/", "write")).rejects.toThrow("depends on the sets");
});

test("conditions travel once for each pattern, with the values of their claims", () => {
  const groups = Array.from({ length: 100 }, (_, i) => `g${i}`);
  const caller = new Principal("ada", fillIn(grantsOf(MEMBER), { sub: "a (d): ä", groups }).grants);
  const text = grantsText(caller) ?? "";
  expect(text.split("author")).toHaveLength(4);
  expect(callerFrom("ada", text).grants).toEqual(caller.grants);
  expect(() => callerFrom("ada", "write():app/")).toThrow("doesn't know");
});

test.each([
  ["update:shop/", 404],
  ["write(author={sub}):shop/", 404],
  ["create:shop/ update:shop/", 200],
])("an editor's socket with %s leaves a document that answers %i", async (rights, status) => {
  const shop = new Shop(0);
  const doc = new Y.Doc();
  doc.getText("text").insert(0, "x");
  const update = Y.encodeStateAsUpdate(doc);
  const client = await connect(shop, "/v1/yjs/shop/note", await shop.token("editor", rights));
  client.send(Uint8Array.of(0, 2, update.length, ...update));
  await client.until(/./s);
  client.leave();
  expect((await shop.ask(DISK, { method: "GET", path: "/v1/documents/shop/note" })).status).toBe(status);
});
