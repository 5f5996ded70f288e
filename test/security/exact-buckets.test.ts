import { expect, test } from "vitest";
import { grantOf } from "../../src/client/app/grants.ts";
import { coversBucketsOf } from "../../src/core/metadata/bucket-rights.ts";
import { levelNeeded } from "../../src/core/metadata/commands.ts";
import { grantSchema } from "../../src/core/metadata/schemas.ts";
import { BASE_LEVEL, FEATURES } from "../../src/kernel/features.ts";
import { grantText } from "../../src/security/auth/grant-text.ts";
import { callerFrom, grantsText, Principal } from "../../src/security/auth/principal.ts";
import { Operator } from "../cli/apply/kit.ts";
import { DISK, grantsOf, Shop } from "../db/rules/shop.ts";

test.each([
  ["read:shop", [200, 403]],
  ["read:shop*", [200, 200]],
  ["read", [200, 200]],
])("%s reads the buckets shop and shoppers with %j, also at another node", async (right, statuses) => {
  const shop = new Shop(0);
  const token = await shop.token("till", right);
  const arrived = callerFrom("ada", grantsText(new Principal("ada", grantsOf(right))));
  for (const [at, bucket] of ["shop", "shoppers"].entries()) {
    await shop.admin("PUT", `/v1/kv/${bucket}/a`, 1);
    expect((await shop.ask(token, { method: "GET", path: `/v1/kv/${bucket}/a` })).status).toBe(statuses[at]);
    expect(arrived.may("read", bucket)).toBe(statuses[at] === 200);
  }
  expect((await shop.json(token, "GET", "/v1/login")).grants.map(grantText)).toEqual([right]);
});

test("a prefix is stored and sent as in earlier releases, and needs no new feature level", () => {
  const [prefix, exact] = [grantsOf("read:shop*"), grantsOf("read:shop")];
  expect(prefix).toStrictEqual([{ verb: "read", bucketPrefix: "shop" }]);
  expect(grantsText(new Principal("", prefix))).toBe("read:shop");
  expect([prefix, exact].map((grants) => levelNeeded({ kind: "set-role", grants }))).toEqual([
    BASE_LEVEL,
    FEATURES.exactBuckets,
  ]);
});

test.each(["read:", "read:Shop", "read:sh*p", "read:shop**", "read:shop*/a/", "read:a,b"])("%s is refused", (right) => {
  expect(grantSchema.safeParse(grantOf(right)).success).toBe(false);
});

test.each([
  ["read:shop", "read:shop*", false],
  ["read:shop", "read:shoppers", false],
  ["read:shop", "read:shop/a/", true],
  ["read:shop*", "read:shop", true],
  ["read:sh*", "read:shop*", true],
])("%s covers the buckets of %s: %s", (wide, other, covers) => {
  expect(coversBucketsOf(grantOf(wide), grantOf(other))).toBe(covers);
});

test("below its feature level, a right on one bucket is refused and not widened", async () => {
  const shop = new Shop(0);
  const value = { ...shop.node.plane.state, featureLevel: FEATURES.exactBuckets - 1 };
  Object.defineProperty(shop.node.plane, "state", { value });
  const response = await shop.ask(DISK, {
    method: "PUT",
    path: "/v1/roles/a",
    body: { grants: grantsOf("read:shop") },
  });
  expect(await response.json()).toMatchObject({
    type: "level-not-final",
    detail: expect.stringMatching(/upgrade finalize.*'read:shop\*'/),
  });
});

test("an export keeps both forms, and `role set` refuses only new rights that look like mistakes", async () => {
  const operator = await Operator.start();
  await operator.must("role set till read:shop write:eu-*");
  const exported = await operator.must("config export");
  expect(exported).toMatch(/read:shop(?!\*).*write:eu-\*/s);
  const { version } = operator;
  expect(await operator.apply(exported)).toMatchObject({ code: 0 });
  for (const rights of [["write:app/a/*"], ["update(by={sub}):app/a/", "write:app"]])
    expect(await operator.run("role", "set", "till", ...rights)).toMatchObject({
      code: 2,
      err: expect.stringContaining("--as-written"),
    });
  expect(operator.version).toBe(version);
  await operator.must("role set till write:app/a/* --as-written");
  await operator.must("role set till write:app/a/* read:news");
});
