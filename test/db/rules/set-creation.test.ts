import { expect, test } from "vitest";
import { grantOf } from "../../../src/client/app/grants.ts";
import { connect, ONE_NODE, withRedis } from "../../api/redis/cluster.ts";
import { expectReplies } from "../../api/redis/script.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { adding } from "../../security/oidc/teams.ts";
import { DISK, Shop } from "./shop.ts";

const TEAMS =
  "create:app/owners/ update:app/owners/{sub in owners/} write:app/members/{sub in owners/} write:app/team/{sub in members/}/";

async function shopWith(rights: string, shards = 0): Promise<{ shop: Shop; token: string }> {
  const shop = new Shop(shards);
  return { shop, token: await shop.token("member", rights) };
}

test.each([
  [TEAMS, "team/red/plan", 403],
  [TEAMS, "members/red", 403],
  [TEAMS, "team/redder/plan", 200],
  [TEAMS, "members/redder", 200],
  [`${TEAMS} write:app/owners/`, "team/red/plan", 200],
  ["create:app/owners/ read:app/members/{sub in owners/} write:app/team/{sub in members/}/", "team/red/plan", 200],
  ["create:app/owners/ read:app/org/{org}/{sub in owners/}/", "org/b/red/plan", 403],
  ["create:app/owners/ read:app/org/{org}/{sub in owners/}/", "org/b/blue/red/plan", 200],
  ["create:app/owners/ read:app/vote/{sub in owners/}/{sub}", "vote/red/bob", 403],
])("with %s and the record %s, the creation of owners/red gets %i", async (rights, key, status) => {
  const { shop, token } = await shopWith(rights);
  for (const existing of ["org/a/green/plan", key]) await shop.admin("PUT", `/v1/kv/app/${existing}`, 1);
  const create = { method: "POST", path: "/v1/ops/app/owners/red", body: adding("ada") };
  expect((await shop.ask(token, create)).status).toBe(status);
});

test.each([0, 4])("no way to write creates a set that another role's rule uses, with %i shards", async (shards) => {
  const { shop, token } = await shopWith("create:app/owners/", shards);
  await shop.setRole("other", "read:app/team/{sub in owners/}/");
  await shop.admin("PUT", "/v1/kv/app/team/red/plan", 1);
  const item = { action: "ops", bucket: "app", key: "owners/red", ...adding("ada") };
  const line = JSON.stringify({ bucket: "app", key: "owners/red", type: "set", value: ["ada"] });
  for (const request of [
    { path: "/v1/ops/app/owners/red", body: adding("ada"), headers: { "idempotency-key": "first-attempt" } },
    { path: "/v1/batch", body: { items: [item] } },
    { path: "/v1/batch?atomic", body: { items: [item] } },
    { path: "/v1/import", body: `${line}\n`, headers: { "content-type": "application/x-ndjson" } },
  ])
    expect(await (await shop.ask(token, { method: "POST", ...request })).text()).toContain(
      "records that exist already",
    );
  expect((await shop.ask(DISK, { method: "GET", path: "/v1/kv/app/owners/red" })).status).toBe(404);
});

test("neither a Redis command nor a script creates such a set", () =>
  withRedis(
    async (c) => {
      const admin = clientAt(c, "eu");
      const grants = ["create:redis/owners/", "read:redis/team/{sub in owners/}/"].map(grantOf);
      await admin("PUT /v1/roles/member", { grants });
      await admin("PUT /v1/kv/redis/team/red/plan", 1);
      const { secret } = (await admin("POST /v1/tokens", { roles: ["member"], label: "eve" })).json;
      await expectReplies(await connect(c, "eu"), [
        [`AUTH ${secret}; SADD owners/red eve`, /records that exist already/],
        [`EVAL return(redis.call('sadd','owners/red','eve')) 0`, /records that exist already/],
        ["SADD owners/blue eve", 1],
      ]);
    },
    {},
    { ...ONE_NODE, secured: true },
  ));
