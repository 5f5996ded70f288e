import { describe, expect, test } from "vitest";
import { grantOf } from "../../../src/client/app/grants.ts";
import { newlyShared, type Rights } from "../../../src/core/metadata/issuer-overlap.ts";
import { sizesOf } from "../../../src/kernel/memory-sizes.ts";
import { type Grant, RULES_OF_PATTERN_MAX } from "../../../src/security/auth/key-rules.ts";
import { exchange, type Json, until } from "../../api/http/harness.ts";
import { DISK, readUntil, Shop } from "../../db/rules/shop.ts";
import { connect } from "../../db/rules/sockets.ts";
import { withPersons } from "./persons.ts";
import { adding, removing, teamRules } from "./teams.ts";

// Rights that come from sets in the database, at one node. test/sim/scenarios/sharing.test.ts has cuts, homes and restarts.

const rule = (keyPattern: string): Grant => ({ verb: "write", bucketPrefix: "shop", keyPattern });

async function teams(grants = teamRules("shop")) {
  const shop = new Shop(0);
  const issuer = await withPersons(shop.node, grants);
  const [ada = "", bob = ""] = ["ada", "bob"].map((name) => issuer.token(name, { email: `${name}@x.test/%` }));
  const change = (name: string, body: unknown): Promise<Json> =>
    shop.admin("POST", `/v1/ops/shop/members/${name}`, body);
  const put = (token: string, key: string): Promise<Response> =>
    shop.ask(token, { method: "PUT", path: `/v1/kv/shop/${key}`, body: 1 });
  const may = async (token: string, key: string): Promise<boolean> => {
    const { status } = await put(token, key);
    expect([204, 403]).toContain(status);
    return status === 204;
  };
  return { shop, issuer, ada, bob, change, put, may, access: shop.node.app.parts.access };
}

test("one write invites a member, and one removes the member with a reason", async () => {
  const { shop, ada, bob, change, put, may } = await teams();
  await shop.json(ada, "POST", "/v1/ops/shop/members/red", adding("ada"));
  expect([await may(ada, "team/red/x"), await may(bob, "team/red/x")]).toEqual([true, false]);
  await shop.json(ada, "POST", "/v1/ops/shop/members/red", adding("bob"));
  expect([await may(bob, "team/red/x"), await may(bob, "team/redder/x")]).toEqual([true, false]);
  await change("red", removing("bob"));
  expect(await (await put(bob, "team/red/x")).json()).toMatchObject({
    status: 403,
    detail: expect.stringMatching(/"bob" is in no set under members\/; otherwise, an administrator/),
  });
  for (const team of "abcde") await change(team, adding("bob"));
  expect(await (await put(bob, "team/red/x")).json()).toMatchObject({
    detail: expect.stringContaining('no set under members/ but "a", "b", "c" and 2 more;'),
  });
  await shop.admin("DELETE", "/v1/kv/shop/members/red");
  expect(await may(ada, "team/red/x")).toBe(false);
});

test("a member has one element, so one removal ends the right, also where the claim is a number", async () => {
  const { issuer, change, put, may } = await teams([rule("team/{uid in members/}/")]);
  const token = issuer.token("ada", { uid: 42 });
  await change("red", { ops: [{ op: "add", elements: [42, "42"] }] });
  expect(await may(token, "team/red/x")).toBe(true);
  await change("red", removing("42"));
  const refusal = await put(token, "team/red/x");
  expect([refusal.status, await refusal.text()]).toEqual([403, expect.stringMatching(/the text .*42.* is in no set/)]);
});

test("under the manual's role anybody founds a team, only its owners invite, and the last one can't leave", async () => {
  const rights = [
    "create:shop/owners/",
    "update:shop/owners/{sub in owners/}",
    "write:shop/members/{sub in owners/}",
    "read:shop/members/{sub in members/}",
    "write:shop/team/{sub in members/}/",
  ];
  const { shop, ada, bob, may } = await teams(rights.map((right) => grantOf(right) as Grant));
  const steps: [string, string, unknown, number][] = [
    [ada, "members/red", adding("ada"), 403],
    [ada, "owners/red", adding("ada"), 200],
    [bob, "owners/red", adding("bob"), 403],
    [ada, "members/red", adding("ada", "bob"), 200],
    [bob, "members/red", adding("eve"), 403],
    [ada, "owners/red", removing("ada"), 403],
  ];
  for (const [token, key, body, status] of steps)
    expect((await shop.ask(token, { method: "POST", path: `/v1/ops/shop/${key}`, body })).status, key).toBe(status);
  expect(await may(bob, "team/red/x")).toBe(true);
});

test("any claim can be an element, as it is, and so can the label of a token", async () => {
  const { shop, issuer, ada, change, may } = await teams([
    rule("team/{email in members/}/"),
    rule("own/{sub in members/}"),
  ]);
  await shop.setRole("robot", "write:shop/job/{sub in robots/}");
  const { secret } = await shop.admin("POST", "/v1/tokens", { roles: ["robot"], label: "robot" });
  expect(await may(secret, "job/red")).toBe(false);
  await change("red", adding("ada@x.test/%", "17"));
  await shop.admin("POST", "/v1/ops/shop/robots/red", adding("robot"));
  const numbered = issuer.token("17");
  expect([await may(ada, "team/red/x"), await may(secret, "job/red"), await may(numbered, "own/red")]).toEqual([
    true,
    true,
    true,
  ]);
  expect(await may(ada, "own/red")).toBe(false);
  await shop.admin("POST", "/v1/ops/shop/robots/red", removing("robot"));
  expect(await may(secret, "job/red")).toBe(false);
});

test("only a plain set right under the prefix, in the same bucket, gives a right", async () => {
  const { shop, ada, change, may } = await teams();
  await change("red/x", adding("ada"));
  await shop.admin("PUT", "/v1/kv/shop/members/list", ["ada"]);
  await shop.admin("POST", "/v1/ops/shop2/members/far", adding("ada"));
  await change("clash", adding("ada"));
  expect(await may(ada, "team/clash/x")).toBe(true);
  await shop.other.call("PUT", "/v1/kv/shop/members/clash", { body: "hides the set" });
  exchange(shop.node, shop.other);
  for (const name of ["red/x", "list", "far", "clash"]) expect(await may(ada, `team/${name}/y`), name).toBe(false);
});

test("invitations over the limit cost nobody an older team, and the refusal says so", async () => {
  const { shop, ada, change, put, may } = await teams();
  await change("zebra", adding("ada"));
  for (let i = 0; i < RULES_OF_PATTERN_MAX; i++) {
    shop.node.advance(1);
    await change(`spam${i}`, adding("ada"));
  }
  expect(await may(ada, "team/zebra/x")).toBe(true);
  expect(await (await put(ada, "team/spam99/x")).text()).toContain("in more than 100 sets under members/");
});

test("only those who join or leave get new rules", async () => {
  const { ada, bob, change, may, access } = await teams();
  await change("red", adding("ada"));
  for (const token of [ada, bob]) await may(token, "team/red/x");
  const before = [access.holderOf(ada), access.holderOf(bob)];
  await change("red", adding("ada", "bob"));
  expect([access.holderOf(ada) === before[0], access.holderOf(bob) === before[1]]).toEqual([true, false]);
});

test("a removal ends the member's idle stream and editor while no time passes, and nobody else's", async () => {
  const { shop, ada, bob, change } = await teams();
  await change("red", adding("ada", "bob"));
  const follow = async (token: string) => {
    const reader = (
      await shop.ask(token, { method: "GET", path: "/v1/changes?bucket=shop&prefix=team/" })
    ).body?.getReader();
    await readUntil(reader, /event: token/);
    return reader;
  };
  const [staying, leaving] = [await follow(ada), await follow(bob)];
  const path = "/v1/yjs/shop/team/red/note";
  const editors = [await connect(shop, path, ada), await connect(shop, path, bob)];
  let hasEnded = false;
  void readUntil(leaving, /never/).then(() => {
    hasEnded = true;
  });
  await change("red", removing("bob"));
  shop.node.advance(0);
  await until(() => hasEnded);
  await until(() => editors[1]?.closed.length === 1);
  await shop.admin("PUT", "/v1/kv/shop/team/red/plan", 1);
  expect(await readUntil(staying, /plan/)).toContain("team/red/plan");
  expect(editors[0]?.closed).toEqual([]);
  await staying?.cancel();
});

test("sets that don't fit into memory give 503 to those who need them, until they fit again", async () => {
  const { shop, ada, change, put, may } = await teams();
  Object.assign(shop.node.deps.env, { memory: { sizes: { ...sizesOf(), membershipsBytes: 20_000 } } });
  await change("red", adding("ada"));
  expect(await may(ada, "team/red/x")).toBe(true);
  await change("crowd", adding(...Array.from({ length: 100 }, (_, i) => `p${i}`)));
  expect(await (await put(ada, "team/red/x")).json()).toMatchObject({ status: 503, type: "too-many-members" });
  const health: Json = await (await shop.ask(DISK, { method: "GET", path: "/cluster/health" })).json();
  expect(health.checks).toContainEqual({ name: "sets", ok: false, detail: expect.stringContaining("didn't fit") });
  await shop.admin("DELETE", "/v1/kv/shop/members/crowd");
  shop.node.advance(10_000);
  expect(await may(ada, "team/red/x")).toBe(true);
});

test("a trial takes the caller's sets from the case, and refuses to guess them", async () => {
  const { shop } = await teams();
  const tried = async (record: string, claims: Json = {}): Promise<string> => {
    const body = { cases: [{ as: "ada", verb: "write", record, claims }] };
    const answer: Json = await (await shop.ask(DISK, { method: "POST", path: "/v1/roles/customer/try", body })).json();
    return answer.cases?.[0].decision ?? answer.detail;
  };
  expect(await tried("shop/team/red/x")).toContain("members/=red");
  expect(await tried("shop/team/red/x", { "members/": ["blue", "red"] })).toBe("allow");
  expect(await tried("shop/team/red/x", { "members/": [""] })).toBe("deny");
  expect(await tried("shop/other")).toBe("deny");
});

describe("roles that name sets", () => {
  test.each([
    ["a/{iss}/{sub in members/}/", "a/{iss}/{sub in members/}/", /in the same sets/],
    ["a/{sub in members/}/", "b/{email in members/}/", /in the same sets/],
    ["a/{sub in staff/}/", "a/{sub in guests/}/", /the same records/],
    ["a/{sub in staff/}/", "b/{sub in guests/}/", /^null$/],
  ])("keep the persons of two issuers apart: %s and %s", (one, other, said) => {
    const issuers = new Map(["one", "other"].map((issuer) => [issuer, { issuer, roles: [issuer] }]));
    const roles = new Map(Object.entries({ one, other }).map(([role, pattern]) => [role, { grants: [rule(pattern)] }]));
    const rights = { issuers, roles, apiTokens: new Map() } as unknown as Rights;
    expect(String(newlyShared({ ...rights, roles: new Map() }, rights))).toMatch(said);
  });
});
