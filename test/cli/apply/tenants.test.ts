import { expect, test } from "vitest";
import { itemsOf } from "../../../src/cli/apply/check-configuration.ts";
import { configurationOf } from "../../../src/cli/apply/file-form.ts";
import { lossesOf } from "../../../src/cli/apply/losses.ts";
import { planOf } from "../../../src/cli/apply/plan.ts";
import { requestFor } from "../../../src/cli/apply/requests.ts";
import { stepsOf } from "../../../src/cli/apply/steps.ts";
import type { NodeClient } from "../../../src/cli/framework/http-client.ts";
import { Operator } from "./kit.ts";

const fileWithHome = (settings: string): string => `
buckets: { eu-app: { schemas: { ticket/: true, comment/: true } } }
homes: { eu: { regions: [eu=1], buckets: [eu-], shards: 2, together: /, ${settings} } }
`;

test("a new home that groups by the kind of record is refused, and an existing one only gets a warning", async () => {
  const operator = await Operator.start();
  const { version } = operator;
  const refused = await operator.apply(fileWithHome("segment: 1"), "--as-written");
  expect(refused).toMatchObject({ code: 2, err: expect.stringMatching(/homes\.eu: together: .*Set segment: 2/) });
  expect(operator.version).toBe(version);
  await operator.must("home set eu --regions eu=1 --buckets eu- --shards 2 --together /");
  const warned = await operator.apply(fileWithHome("outside: refuse"));
  expect(warned).toMatchObject({ code: 0, err: expect.stringContaining("a new home with segment: 2") });
  expect((await operator.apply(fileWithHome("segment: 2"))).err).toContain("can't change");
});

test("after a failed apply, no write creates a bucket outside its home, and existing buckets keep working", async () => {
  const operator = await Operator.start();
  await operator.must("kv put carts k v");
  const file = `declaredBucketsOnly: true${fileWithHome("segment: 2")}`;
  expect((await operator.apply(file)).err).toMatch(/line 1: declaredBucketsOnly: .*carts\. Declare them/);
  const whole = file.replace("buckets: {", "buckets: { carts: { ttl: 1h },");
  let homeRequests = 0;
  // The first request is the dry run.
  operator.onRequest = (method, path) =>
    method === "PUT" && path === "/cluster/homes/eu" && ++homeRequests > 1 && Response.json({}, { status: 409 });
  expect((await operator.apply(whole, "--yes")).err).toContain("applied: declaredBucketsOnly\n");
  expect((await operator.run("kv", "put", "eu-app", "ticket/acme/1", "v")).err).toContain("bucket-undeclared");
  await operator.must("kv put carts k w");

  operator.onRequest = () => {};
  expect(await operator.apply(whole, "--yes")).toMatchObject({ code: 0 });
  const exported = await operator.must("config export");
  expect(exported).toMatch(/declaredBucketsOnly: true[\s\S]*segment: 2/);
  expect(await operator.apply(exported, "--check", "--prune")).toMatchObject({ code: 0 });

  expect((await operator.apply(file, "--prune")).err).toMatch(/carts: .*refuses writes[\s\S]*--yes/);
  const off = whole.replace("Only: true", "Only: false");
  expect((await operator.apply(off)).err).toContain("--yes");
  expect(await operator.apply(off, "--yes")).toMatchObject({ code: 0 });
  expect(await operator.apply(off, "--check")).toMatchObject({ code: 0 });
  expect(await operator.must("config declared-buckets-only")).toMatch(/^off/);

  await operator.must("kv put notes k v");
  expect(await operator.must("config declared-buckets-only on --create")).toMatch(/^created notes\non/);
  await operator.must("config declared-buckets-only off");
  await operator.must("kv put drafts k v");
  expect(await operator.apply(whole.replace("buckets: {", "buckets: { drafts: { ttl: 1h },"))).toMatchObject({
    code: 0,
  });
});

test("unique prefixes, policies of fields and columns of segments reach their routes, and an export has them", () => {
  const policy = { policy: "lww", fields: { seen: "max" } };
  const buckets = { app: { unique: ["email/", "slug/"], policies: { "ticket/": policy } } };
  const tableWith = (column: object): object => ({ t: { bucket: "app", columns: [column] } });
  const items = itemsOf({ buckets, tables: tableWith({ name: "tenant", segment: 2 }) });
  expect(stepsOf(planOf(items, [], false)).map((step) => requestFor(step).body)).toEqual([
    { type: null, quota: null, history: null, ttl: null, unique: ["email/", "slug/"] },
    { show: "lww", fields: { seen: "max" } },
    { bucket: "app", columns: [{ name: "tenant", type: "text", path: [], segment: 2 }], indexes: [] },
  ]);
  expect(configurationOf(items)).toEqual({ buckets, tables: tableWith({ name: "tenant", type: "text", segment: 2 }) });
});

test.each([
  [{}, false, [], []],
  [{ unique: ["e"] }, false, [["e"]], []],
  [{ unique: ["email/eu/"] }, false, [["email/eu/"]], ["email/"]],
  [{ unique: "none" }, false, [null], ["email/"]],
  [{ unique: [] }, false, [null], ["email/"]],
  [{}, true, [null], ["email/"]],
])("a unique prefix is removed only with consent: %j, pruning %s", async (app, prune, sent, lost) => {
  const plan = planOf(itemsOf({ buckets: { app } }), itemsOf({ buckets: { app: { unique: ["email/"] } } }), prune);
  expect(stepsOf(plan).map((step) => Object(requestFor(step).body).unique)).toEqual(sent);
  expect(await lossesOf({} as NodeClient, plan)).toEqual(lost.map((prefix) => expect.stringContaining(prefix)));
});
