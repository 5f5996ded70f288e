import { readFileSync } from "node:fs";
import { beforeAll, describe, expect, test } from "vitest";
import { newestState } from "../../sim/homes.ts";
import { fileWith, Operator } from "./kit.ts";

// Issuers are hosts of the simulator, which has no way to a real network.
const issuer = (name: string, roles: string): string =>
  `${name}: { url: "https://${name}.example/", audiences: [app], roles: [${roles}] }`;

const ORDER = `{"type":"object","required":["title"],"additionalProperties":false,"properties":{"title":{"type":"string"},"id":{"maximum":9223372036854775807},"price":{"minimum":1.0}}}`;

/** The state's own rows, without what says when and by whom they were set. */
function rowsOf({ cluster }: Operator): unknown {
  const { buckets, policies, schemas, roles, issuers, tables, homes, limits } = newestState(cluster);
  const skipped = ["version", "by", "atMs", "reason", "history", "set", "holders", "first"];
  const text = JSON.stringify({ buckets, policies, schemas, roles, issuers, tables, homes, limits }, (name, value) => {
    if (name === "text") return JSON.parse(value);
    return value instanceof Map ? Object.fromEntries(value) : skipped.includes(name) ? undefined : value;
  });
  return JSON.parse(text);
}

test("an export, applied to an empty cluster, leaves no difference, and a second apply changes nothing", async () => {
  const source = await Operator.start();
  for (const line of [
    "home set eu --regions eu=1 --buckets eu-,invoices --shards 2 --outside refuse --together /",
    "bucket create app --quota 10GB --history 30d --ttl 1h30m --type map",
    "bucket create __proto__",
    `schema set app/order/ ${fileWith(ORDER, "s.json")}`,
    `schema set eu-people ${fileWith("true", "s.json")}`,
    "policy set app siblings --w MAJORITY --r session",
    "policy set carts region-order --regions us,eu --prefix 2024 --settle",
    "role set member read:app/order/ update(title=unchanged):app/order/{sub}/",
    "issuer set login --url https://login.example/ --audience app --role member --role reader --roles-claim roles --skew 5s",
    "table set orders --bucket app --prefix order/ --column title:text --column cost:real=price --column all:json= --index title,cost",
    "limits set member --writes 100/s --bytes 10MiB/s --streams 0",
    "limits set login:zoë --reads 5",
  ])
    await source.must(line);
  const { token, secret } = JSON.parse(await source.must("token create --role member --json"));
  const [yaml, json] = [await source.must("config export"), await source.must("config export --json")];
  expect(yaml).toContain("maximum: 9223372036854775807");
  expect(yaml).toContain("quota: 10GB");
  for (const hidden of [token, secret]) expect(yaml + json).not.toContain(hidden);
  expect(await source.apply(yaml, "--check", "--prune")).toMatchObject({ code: 0, err: "" });

  const target = await Operator.start();
  const empty = target.version;
  expect(await target.apply(yaml, "--check")).toMatchObject({ code: 1, err: expect.stringContaining("differs") });
  expect(await target.apply(yaml, "--dry-run")).toMatchObject({
    code: 0,
    out: expect.stringContaining("+ roles.member\n"),
  });
  expect(target.version).toBe(empty);
  expect(await target.apply(yaml, "--reason", "first")).toMatchObject({
    code: 0,
    out: expect.stringContaining("applied 12 changes"),
  });
  expect(rowsOf(target)).toEqual(rowsOf(source));
  expect(await target.must("config export")).toBe(yaml);
  expect(await target.must("role history member")).toContain("first");

  const applied = target.version;
  const otherwise = yaml
    .replace("30d", "720h")
    .replace("w: quorum", "w: majority")
    .replace(/"?login#.*:/, "login:zoë:")
    .replace("    shards: 2\n", "");
  for (const file of [fileWith(yaml), fileWith(json, "c.json"), fileWith(otherwise)])
    expect(JSON.parse(await target.must(`apply ${file} --prune --json`))).toEqual({
      file,
      applied: false,
      changes: [],
      kept: [],
    });
  expect(target.version).toBe(applied);

  expect(await target.apply("{}", "--prune", "--yes")).toMatchObject({ code: 0 });
  expect(await target.must("config export")).toBe("{}\n");
  // A removed policy or schema leaves a row for its history.
  expect(await target.apply(yaml)).toMatchObject({ code: 0 });
  expect(await target.must("config export")).toBe(yaml);
});

describe("a file with a mistake", () => {
  let operator: Operator;
  beforeAll(async () => {
    operator = await Operator.start();
    await operator.must("kv put filled k v");
    await operator.must("role set till read");
    await operator.must("token create --role till");
  });

  const manyRoles = Array.from({ length: 64 }, (_, at) => `r${at}: [read]`).join(", ");
  const bucket = (members: string): string => `  b: { ${members} }`;
  test.each([
    ["an unknown section", "rolls: {}", "line 3: rolls: unknown here: expected one of buckets, roles"],
    ["a duplicate key", "  fine: {}", "line 3: the key fine appears twice"],
    [
      "a wrong right",
      "roles:\n  member:\n    - read\n    - write\n    - reed:app",
      "line 7: roles.member[2]: verb: Invalid option",
    ],
    ["a built-in role", "roles: { admin: [read] }", "line 3: roles.admin: this role is built in"],
    ["a duration without a unit", bucket("ttl: 30"), "line 3: buckets.b.ttl: expected a text with a unit"],
    [
      "a bad JSON Schema",
      bucket("schemas: { a/: { typ: string } }"),
      /line 3: buckets.b.schemas\["a\/"\]: .*typ.*bad-schema/,
    ],
    ["a wildcard in a schema's prefix", bucket("schemas: { a/*: true }"), "prefix is plain text"],
    [
      "a policy without its regions",
      bucket('policies: { "": { policy: region-order } }'),
      'buckets.b.policies[""].regions: this is missing',
    ],
    ["an impossible level", bucket('policies: { "": { policy: lww, w: 3 } }'), "w=3 can't be met"],
    [
      "a level that this region can't meet",
      bucket('policies: { "": { policy: lww, r: "region:2" } }'),
      "r=region:2 can't be met",
    ],
    [
      "an index without its column",
      "tables: { t: { bucket: b, columns: [], indexes: [[x]] } }",
      "tables.t.indexes[0]: there is no column x",
    ],
    [
      "a default of another type",
      "tables: { t: { bucket: b, columns: [{ name: a, type: text, default: 1 }] } }",
      "tables.t.columns[0].default: ",
    ],
    ["an unknown region", "homes: { h: { regions: [mars=1] } }", "line 3: homes.h: no active node is in region mars"],
    [
      "a home for stored records",
      "homes: { h: { regions: [eu=1], buckets: [filled] } }",
      "starling move filled --to h",
    ],
    [
      "two homes with one prefix",
      "homes: { g: { regions: [eu=1], buckets: [x] }, h: { regions: [eu=1], buckets: [x] } }",
      "homes.h: home g has the buckets",
    ],
    [
      "too many shards for a node",
      "homes: { g: { regions: [eu=1], shards: 128 }, h: { regions: [eu=1] } }",
      "homes.h: eu1 would hold more than 128",
    ],
    [
      "an issuer's unknown role",
      `issuers: { ${issuer("a", "reader, membr")} }`,
      "line 3: issuers.a.roles[1]: there is no role membr",
    ],
    [
      "issuers that share records",
      `roles: { m: ["write:b/{email}/"] }\nissuers: { ${issuer("a", "m")}, ${issuer("b", "m")} }`,
      /line 4: issuers.b: .*same records/,
    ],
    ["too many roles", `roles: { ${manyRoles} }`, "roles.r63: there are at most 64 roles"],
  ])("changes nothing, and names its place: %s", async (_, rest, message) => {
    const before = operator.version;
    const { code, err } = await operator.apply(`buckets:\n  fine: { ttl: 1h }\n${rest}\n`);
    expect(err).toMatch(message);
    expect([code, err.includes("c.yaml"), operator.version]).toEqual([2, true, before]);
  });

  test("prunes nothing if a token has one of the roles", async () => {
    const before = operator.version;
    const { code, err } = await operator.apply("buckets: { fine: {} }", "--prune");
    expect(err).toMatch(/roles.till: this can't be pruned: token \S+ has role till/);
    expect([code, operator.version]).toEqual([2, before]);
  });
});

test("a reader can check and export, and a caller without one of the rights changes nothing", async () => {
  const operator = await Operator.start();
  const tokenOf = async (role: string): Promise<string> =>
    JSON.parse(await operator.must(`token create --role ${role} --json`)).secret;
  const [reader, limited] = [await tokenOf("reader"), await tokenOf("operator")];
  const before = operator.version;
  const yaml = "buckets:\n  a: { ttl: 1h }\n  b: { quota: 1GiB }\nroles:\n  member: [read]";
  operator.token = reader;
  expect(await operator.apply(yaml, "--check")).toMatchObject({ code: 1, out: expect.stringContaining("+ buckets.b") });
  expect(await operator.must("config export")).toBe("{}\n");
  operator.token = limited;
  const { code, err } = await operator.apply(yaml);
  expect(err).toMatch(/line 3: buckets.b: .* admin on bucket b.*\n.*line 5: roles.member: .* admin on all buckets/);
  expect([code, operator.version]).toEqual([4, before]);
  expect(await operator.apply("buckets: { a: { ttl: 1h } }")).toMatchObject({ code: 0 });
});

test("only --prune removes what the file doesn't declare, and it leaves the records", async () => {
  const operator = await Operator.start();
  await operator.apply("buckets: { a: { quota: 1GiB, ttl: 9d }, b: { history: 1d } }\nroles: { old: [read] }");
  await operator.must("kv put b k v");
  const yaml = "buckets: { a: { ttl: 1d } }";
  const { kept } = JSON.parse((await operator.apply(yaml, "--json")).out);
  expect(kept).toEqual(["buckets.a.quota", "buckets.b", "roles.old"]);
  expect(newestState(operator.cluster).buckets.get("a")).toMatchObject({ quotaBytes: 2 ** 30, ttlMs: 86_400_000 });
  expect([
    (await operator.apply(yaml, "--check")).code,
    (await operator.apply(yaml, "--check", "--prune")).code,
  ]).toEqual([0, 1]);
  await operator.apply(yaml, "--prune", "--yes");
  expect(await operator.must("config export")).toBe("buckets:\n  a:\n    ttl: 1d\n");
  expect(await operator.must("kv get b k")).toContain("v");
  await operator.apply("buckets: { a: { ttl: none } }");
  expect(await operator.must("config export")).toBe("buckets:\n  a: {}\n");
});

test("a schema that would refuse old edits needs --allow-breaking", async () => {
  const operator = await Operator.start();
  const withSchema = (schema: string): string => `buckets:\n  app:\n    schemas:\n      order/: ${schema}`;
  await operator.request("PUT", "/v1/kv/app/order/1", "{}");
  expect(await operator.apply(withSchema(ORDER))).toMatchObject({
    code: 0,
    err: expect.stringContaining('record "order/1" fails this schema'),
  });
  const [before, renamed] = [operator.version, withSchema(ORDER.replace('"price"', '"cost"'))];
  const { code, out, err } = await operator.apply(renamed);
  expect(out).toBe(
    '~ buckets.app.schemas["order/"]\n    - properties.price: {"minimum":1}\n    + properties.cost: {"minimum":1}\n',
  );
  expect(err).toMatch(/line 4: .*the field price is removed.*storedAs\("price".*\n.*--allow-breaking/);
  expect([code, operator.version]).toEqual([2, before]);
  expect(await operator.apply(renamed, "--allow-breaking")).toMatchObject({
    code: 0,
    err: expect.stringContaining("warning"),
  });
  expect(await operator.must("schema get app/order/")).toContain("cost");
});

test("after a failure halfway, the error says what was applied, and a repeat finishes", async () => {
  const operator = await Operator.start();
  const yaml = `issuers: { ${issuer("a", "m")} }\nroles: { m: [read] }\nbuckets: { b: { ttl: 1h } }`;
  operator.onRequest = (method, path) =>
    method === "PUT" && path === "/v1/roles/m" && Promise.reject(new TypeError("fetch failed"));
  const { code, err } = await operator.apply(yaml);
  expect(err).toMatch(/applied: buckets.b\n.*perhaps applied: roles.m\n.*not applied: issuers.a\n/);
  expect(code).toBe(5);
  operator.onRequest = () => {};
  expect((await operator.apply(yaml)).out).toContain("applied 2 changes");
  expect((await operator.apply(yaml, "--check")).code).toBe(0);
});

test("each request is repeated if the cluster has no leader for a moment", async () => {
  const operator = await Operator.start();
  const waiting = new Set(["GET /v1/config", "PUT /v1/roles/m"]);
  operator.onRequest = (method, path) =>
    waiting.delete(`${method} ${path}`) && Response.json({ type: "no-leader", title: "no leader" }, { status: 503 });
  expect([(await operator.apply("roles: { m: [read] }")).code, waiting.size]).toEqual([0, 0]);
});

test("a change that somebody makes meanwhile is not overwritten", async () => {
  const operator = await Operator.start();
  await operator.must("role set m read");
  const theirs = JSON.stringify({ grants: [{ verb: "read", bucketPrefix: "theirs" }] });
  operator.onRequest = (method, path) => method === "PUT" && operator.request(method, path, theirs);
  expect(await operator.apply("roles: { m: [write] }")).toMatchObject({
    code: 4,
    err: expect.stringContaining("roles.m: somebody has changed"),
  });
  expect(await operator.must("role ls")).toContain("read:theirs*");
});

test("a home gets a region and more shards in one apply, which says that its data enters the region", async () => {
  const operator = await Operator.start();
  await operator.apply("homes: { h: { regions: [eu=1], buckets: [b, a], shards: 1 } }");
  const yaml = "homes: { h: { regions: [us=1, eu=1], buckets: [a, b], shards: 2 } }";
  // The command polls in real time, so virtual time has to pass in between.
  operator.onRequest = (method, path) =>
    method === "GET" && path === "/cluster/homes/h" && operator.cluster.kernel.runFor(30_000);
  expect(await operator.apply(yaml, "--yes")).toMatchObject({
    code: 0,
    err: expect.stringContaining("will also be stored in us"),
  });
  expect(JSON.parse(await operator.must("home ls h --json"))).toMatchObject({
    shards: 2,
    regions: { eu: 1, us: 1 },
    holders: { length: 2 },
  });
  expect((await operator.apply(yaml, "--check")).code).toBe(0);
});

test("the file in the manual can be applied without a warning about its content", async () => {
  const page = readFileSync(new URL("../../../docs/operate/apply.md", import.meta.url), "utf8");
  const yaml = /```yaml\n(.*?)```/s.exec(page)?.[1]?.replace("eu=3", "eu=1") ?? "";
  const operator = await Operator.start();
  const { code, err } = await operator.apply(yaml, "--dry-run");
  expect([code, err.match(/warning.*/g)]).toEqual([0, null]);
});
