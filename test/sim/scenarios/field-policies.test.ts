import { expect, test } from "vitest";
import { FEATURES } from "../../../src/kernel/features.ts";
import { exchange, type Json } from "../../api/http/harness.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { clientAt, numbered, withHome } from "../../cluster/placement/records-kit.ts";
import { DISK, Shop } from "../../db/rules/shop.ts";
import { bearer, type SimCluster } from "../cluster.ts";
import { founded, nodesIn, settled } from "../homes.ts";

const MERGE_PATCH = { "content-type": "application/merge-patch+json" };
const TICKET = "/v1/kv/support/ticket/1";
const POLICY = "/v1/policies/support";
const FIELDS = { lastActivity: "max" };

/** The response's JSON, after checking that the request succeeded. */
async function must(c: SimCluster, node: string, request: string, body?: unknown, headers = {}): Promise<Json> {
  const type = request.startsWith("PATCH") ? MERGE_PATCH : {};
  const { status, text, json } = await clientAt(c, node)(request, body, { ...type, ...headers });
  expect(status, text).toBeLessThan(300);
  return json;
}

function inTwoRegions(seed: number, run: (c: SimCluster) => Promise<void>): Promise<void> {
  return inCluster(seed, (c) => founded(c).then(() => run(c)), { nodes: nodesIn({ eu: 1, us: 1 }) });
}

/** Sends the same request with two bodies on both sides of a network partition. The second one is later. */
async function concurrently(c: SimCluster, request: string, first: unknown, second: unknown): Promise<void> {
  await c.converged();
  c.cutRegion("eu");
  await must(c, "eu1", request, first);
  await c.kernel.sleep(100);
  await must(c, "us1", request, second);
  c.heal();
  await c.converged();
}

/** `max` for the whole record would choose zoe, and `lww` would choose 100. */
const comment = (c: SimCluster): Promise<void> =>
  concurrently(c, `PATCH ${TICKET}`, { lastActivity: 200, assignee: "zoe" }, { lastActivity: 100, assignee: "bob" });

async function openFields(c: SimCluster, node: string, query = ""): Promise<unknown[]> {
  const { groups, complete } = await must(c, node, `GET /v1/conflicts/summary/fields${query}`);
  expect(complete).toBe(true);
  return groups.map(({ bucket, prefix, field, open }: Json) => [`${bucket}/${prefix}`, field, open]);
}

test("a field's policy is simulated, shown and resolved, and the conflict of another field stays open", () =>
  inTwoRegions(1, async (c) => {
    await comment(c);
    const [assignee, lastActivity] = ["assignee", "lastActivity"].map((field) => ["support/ticket/", field, 1]);
    expect(await openFields(c, "us1")).toEqual([assignee, lastActivity]);
    const policy = { show: "lww", fields: FIELDS };
    const after = { lastActivity: 200, assignee: "bob" };
    expect((await must(c, "us1", `POST ${POLICY}/simulate?prefix=ticket/`, policy)).changes).toEqual([
      { key: "ticket/1", before: { lastActivity: 100, assignee: "bob" }, after },
    ]);
    await must(c, "eu1", `PUT ${POLICY}?prefix=ticket/`, policy);
    await c.kernel.sleep(5_000);
    for (const node of c.names) {
      expect(await must(c, node, `GET ${TICKET}`)).toEqual(after);
      expect(await openFields(c, node)).toEqual([assignee]);
    }
    const { dots } = await must(c, "us1", "GET /v1/explain/support/ticket/1");
    expect(dots.at(-1)).toMatchObject({ path: ["lastActivity"], author: "policy max" });
  }));

test("reads, contexts and listings follow a field's policy before its conflict is resolved", () =>
  inTwoRegions(2, async (c) => {
    await must(c, "eu1", `PUT ${POLICY}`, { show: "siblings", fields: FIELDS });
    await concurrently(c, `PATCH ${TICKET}`, { lastActivity: 200 }, { lastActivity: 100 });
    const { json, headers } = await clientAt(c, "us1")(`GET ${TICKET}`);
    expect([json, headers.has("starling-conflict")]).toEqual([{ lastActivity: 200 }, true]);
    expect((await must(c, "us1", "GET /v1/conflicts")).conflicts).toMatchObject([{ state: "shown-by-policy" }]);
    // The read showed only 200, so this write leaves 100, which then wins.
    const context = { "starling-context": headers.get("starling-context") };
    await must(c, "us1", `PATCH ${TICKET}`, { lastActivity: 50 }, context);
    expect(await must(c, "us1", `GET ${TICKET}`)).toEqual({ lastActivity: 100 });
    await comment(c);
    const [{ state, places }] = (await must(c, "us1", "GET /v1/conflicts")).conflicts;
    expect([state, places.map(({ shown }: Json) => shown)]).toEqual(["needs-person", [null, expect.any(String)]]);
  }));

test("a write replaces the resolved value of a field if it had read all values of that field", () =>
  inTwoRegions(3, async (c) => {
    await comment(c);
    const { context } = await must(c, "us1", `GET ${TICKET}?view=record`);
    await must(c, "eu1", `PUT ${POLICY}`, { show: "lww", fields: FIELDS });
    await c.kernel.sleep(5_000);
    await must(c, "us1", `PATCH ${TICKET}`, { lastActivity: 50 }, { "starling-context": context });
    expect(await must(c, "us1", `GET ${TICKET}`)).toMatchObject({ lastActivity: 50 });
  }));

test("json-merge merges the JSON of a field, and the other fields follow the record's policy", () =>
  inTwoRegions(4, async (c) => {
    await must(c, "eu1", `PUT ${POLICY}`, { show: "min", settle: true, fields: { address: "json-merge" } });
    await c.kernel.sleep(1_000);
    const set = (address: object, rank: number): object => ({
      ops: Object.entries({ address, constructor: rank }).map(([field, value]) => ({
        op: "update",
        field,
        ops: [{ op: "assign", value }],
      })),
    });
    await must(c, "eu1", "POST /v1/ops/support/ticket/1", set({ city: "Oslo", zip: 1 }, 0));
    await concurrently(
      c,
      "POST /v1/ops/support/ticket/1",
      set({ city: "Rome", zip: 1 }, 1),
      set({ city: "Oslo", zip: 2 }, 2),
    );
    await c.kernel.sleep(5_000);
    expect(await must(c, "us1", `GET ${TICKET}`)).toEqual({ address: { city: "Rome", zip: 2 }, constructor: 1 });
    expect(await openFields(c, "us1")).toEqual([]);
  }));

test("a single JSON value follows only the record's policy", () =>
  inTwoRegions(5, async (c) => {
    await must(c, "eu1", `PUT ${POLICY}`, { show: "lww", fields: FIELDS });
    await concurrently(c, `PUT ${TICKET}`, { lastActivity: 200 }, { lastActivity: 100 });
    await c.kernel.sleep(5_000);
    expect(await must(c, "us1", `GET ${TICKET}`)).toEqual({ lastActivity: 100 });
    expect(await openFields(c, "us1")).toEqual([["support/ticket/", null, 1]]);
  }));

test("an import keeps the winner of each field", () =>
  inTwoRegions(6, async (c) => {
    await must(c, "eu1", `PUT ${POLICY}`, { show: "lww", fields: { creator: "fww" } });
    await concurrently(c, `PATCH ${TICKET}`, { creator: "zoe", assignee: "zoe" }, { creator: "bob", assignee: "bob" });
    const { text } = await clientAt(c, "eu1")("GET /v1/export?bucket=support");
    expect(JSON.parse(text).siblings).toHaveLength(2);
    await must(c, "eu1", "POST /v1/import", text.replace("ticket/1", "ticket/2"));
    expect(await must(c, "eu1", "GET /v1/kv/support/ticket/2")).toEqual({ creator: "zoe", assignee: "bob" });
  }));

test("the shards of a home are summed up by field, and resolve the named field", () =>
  withHome(
    7,
    { regions: { eu: 1, us: 1 } },
    async (c) => {
      c.cutRegion("eu");
      for (const [lastActivity, node] of ["eu1", "us1"].entries()) {
        for (const key of numbered(8, "ticket/"))
          await must(c, node, `PATCH /v1/kv/homed/${key}`, {
            lastActivity,
            assignee: key < "ticket/0002" ? node : "ada",
          });
        await must(c, node, "PUT /v1/kv/homed/motd", { node });
      }
      c.heal();
      await settled(c);
      const ofTickets = [
        ["homed/ticket/", "lastActivity", 8],
        ["homed/ticket/", "assignee", 2],
      ];
      expect(await openFields(c, "ap1")).toEqual([...ofTickets, ["homed/", null, 1]]);
      expect(await openFields(c, "ap1", "?bucket=homed&prefix=ticket/")).toEqual(ofTickets);
      const policy = { show: "lww", fields: { lastActivity: "min" } };
      expect((await must(c, "ap1", "POST /v1/policies/homed/simulate", policy)).open.changes).toBe(8);
      await must(c, "eu1", "PUT /v1/policies/homed", policy);
      await c.kernel.sleep(5_000);
      expect(await openFields(c, "ap1", "?bucket=homed&prefix=ticket/")).toEqual(ofTickets.slice(1));
    },
    { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) },
  ));

test("a summary with too many groups says that it is incomplete", async () => {
  const shop = new Shop(0);
  for (const [value, node] of [shop.node, shop.other].entries()) {
    const body = JSON.stringify(Object.fromEntries(numbered(200).map((field) => [field, value])));
    const headers = { ...MERGE_PATCH, ...(node === shop.node && bearer(DISK)) };
    for (const key of numbered(6)) await node.call("PATCH", `/v1/kv/shop/${key}/1`, { headers, body });
  }
  exchange(shop.node, shop.other);
  const { groups, complete } = await shop.admin("GET", "/v1/conflicts/summary/fields");
  expect([groups.length, complete]).toEqual([1_000, false]);
});

test("the name __proto__ is refused by each route that takes a policy", async () => {
  const shop = new Shop(0);
  const policy = '{"show":"lww","fields":{"__proto__":"max"}}';
  for (const [method, path, body] of [
    ["PUT", POLICY, policy],
    ["POST", `${POLICY}/simulate`, policy],
    ["PUT", "/cluster/conflicts/policies", `{"bucket":"support","policy":${policy}}`],
  ] as const)
    expect(await (await shop.ask(DISK, { method, path, body })).json()).toMatchObject({
      type: "bad-policy",
      detail: expect.stringContaining("__proto__"),
    });
});

test("below its feature level, a policy that names fields is refused", () =>
  inCluster(
    8,
    async (c) => {
      await founded(c);
      const { json } = await clientAt(c, "eu1")(`PUT ${POLICY}`, { show: "lww", fields: FIELDS });
      expect(json).toMatchObject({ type: "level-not-final" });
      expect((await must(c, "eu1", `PUT ${POLICY}`, { show: "max", fields: {} })).policy).toEqual({ show: "max" });
    },
    { nodes: nodesIn({ eu: 1 }), extras: () => ({ levelKnown: FEATURES.fieldPolicies - 1 }) },
  ));
