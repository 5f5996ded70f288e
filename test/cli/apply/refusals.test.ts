import { beforeEach, expect, test } from "vitest";
import { Operator } from "./kit.ts";

// Configurations that a node would accept, but that can't have their intended effect, or drop a protection.

let operator: Operator;
const LOGIN = 'url: "https://login.example/", audiences: [app], roles: [reader, admin]';
const CLOSED = "{ properties: { total: { type: integer } }, additionalProperties: false }";
beforeEach(async () => {
  operator ??= await Operator.start();
  const yaml = `buckets: { shop: { schemas: { "": ${CLOSED} } } }\nissuers: { login: { ${LOGIN}, rolesClaim: roles } }`;
  expect(await operator.apply(yaml)).toMatchObject({ code: 0 });
});

test.each([
  ["an issuer without its claim", `issuers: { login: { ${LOGIN} } }`, "--roles-claim none"],
  ["a wildcard in a key pattern", 'roles: { r: ["read:shop/cart/*"] }', "not a wildcard"],
  ["a condition on a forbidden field", 'roles: { r: ["update(totl=unchanged):shop/"] }', "no field totl"],
  ["a condition that another right lifts", 'roles: { r: ["update(total=unchanged):shop/", write] }', "rights add up"],
  ["a column that is always null", "tables: { t: { bucket: shop, columns: [{ name: totl, type: real }] } }", "null"],
  ["a column without a type", "tables: { t: { bucket: other, columns: [{ name: total }] } }", "needs a type"],
])("%s is refused before the first change", async (_, rest, problem) => {
  const before = operator.version;
  const { code, err } = await operator.apply(`buckets: { fine: { ttl: 1h } }\n${rest}`, "--yes");
  expect([code, operator.version]).toEqual([2, before]);
  expect(err).toMatch(new RegExp(`line 2: .*${problem}`));
});

test("--as-written accepts a flaw, which then doesn't keep the role from changing", async () => {
  expect(await operator.apply('roles: { old: ["read:shop/a*"] }', "--as-written")).toMatchObject({ code: 0 });
  expect(await operator.apply('roles: { old: ["read:shop/a*", "read:shop/b/"] }')).toMatchObject({ code: 0 });
});

test("a column without a type gets that of the schema, or of the stored table", async () => {
  const tables = (type: string): string =>
    `tables: { a: { bucket: shop, columns: [{ name: total }] }, b: { bucket: b, columns: [{ name: price${type} }] } }`;
  expect(await operator.apply(tables(", type: real"))).toMatchObject({ code: 0 });
  expect(await operator.apply(tables(""), "--check")).toMatchObject({ code: 0 });
  expect(await operator.must("config export")).toMatch(/name: total\s+type: integer.*name: price\s+type: real/s);
});
