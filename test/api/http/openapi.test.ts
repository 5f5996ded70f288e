import { isDeepStrictEqual } from "node:util";
import { describe, expect, test } from "vitest";
import type { ClusterSecurity, HttpDeps } from "../../../src/api/http/deps.ts";
import { jsonOf } from "../../../src/api/http/openapi.ts";
import { QUERY, REQUEST_HEADERS } from "../../../src/api/http/request/parameters.ts";
import type { BackupRun } from "../../../src/cluster/backup/create/runner.ts";
import type { QueriesApi } from "../../../src/db/sql/api.ts";
import { CALLS as ELSEWHERE } from "../../../src/runtime/config/aliases.ts";
import { CALLS_ABOUT_HOMES } from "../../cluster/placement/described-calls.ts";
import { ROUTES } from "./all-routes.ts";
import { DECLARED } from "./declared-routes.ts";
import { exchange, type Json, makeNode, type Node, slugOf, testConfig } from "./harness.ts";
import { AP, body, tokenOf } from "./life.ts";

describe("the API describes itself", () => {
  test("OpenAPI 3.1 lists every route, and each that it lists is served", async () => {
    const node = makeNode();
    const document = await node.json("GET", "/openapi.json");
    expect(document.openapi).toBe("3.1.0");
    const listed = Object.entries<Json>(document.paths).flatMap(([path, methods]) =>
      Object.keys(methods).map((method) => `${method} ${path}`),
    );
    expect(listed.sort()).toEqual([...ROUTES, ...Object.keys(ELSEWHERE)].sort());
    for (const route of listed) {
      const [method = "", path = ""] = route.split(" ");
      const real = path.replaceAll("{bucket}", "b").replaceAll("{key}", "k").replaceAll("{id}", "none");
      const { status, headers } = await node.call(method.toUpperCase(), real);
      const type = status === 404 ? await slugOf(await node.call(method.toUpperCase(), real)) : "";
      expect([route, status === 405, headers.get("allow")]).toEqual([route, false, null]);
      // This request has no body. An invitation is refused without a reason.
      const isRequired = document.paths[path][method].requestBody?.required ?? false;
      if (route !== "post /cluster/invite") expect([route, isRequired]).toEqual([route, status === 415]);
      expect([
        "",
        "unknown",
        "not-found",
        "settled",
        "no-such-bucket",
        "no-such-token",
        "no-such-role",
        "no-such-schema",
        "no-such-table",
        "no-such-limits",
        "no-such-text",
        "no-such-home",
        "no-such-drop",
        "no-such-issuer",
        "no-such-move",
        "unknown-node",
      ]).toContain(type);
    }
  });

  test("every route's parameters and schemas are described", async () => {
    const { paths, components } = await makeNode().json("GET", "/openapi.json");
    expect(components.schemas).toHaveProperty("Op");
    expect(components.schemas).toHaveProperty("Problem");
    const get = paths["/v1/kv/{bucket}/{key}"].get;
    expect(get.parameters.map(({ name }: Json) => name)).toEqual(
      expect.arrayContaining(["bucket", "key", "view", "siblings", "int", "r", "Starling-Session"]),
    );
    expect(Object.keys(paths["/v1/kv/{bucket}/{key}"].patch.requestBody.content)).toEqual([
      "application/vnd.starling.ops+json",
      "application/merge-patch+json",
    ]);
  });

  test("each parameter is explained, each answer has its headers, each method a name of its own", async () => {
    const { paths, components } = await makeNode().json("GET", "/openapi.json");
    const operations = Object.values<Json>(paths).flatMap((methods) => Object.values<Json>(methods));
    const names = operations.map(({ operationId }) => operationId);
    expect(names.every((name) => /^[a-z][A-Za-z]+$/.test(name))).toBe(true);
    expect(new Set(names).size).toBe(operations.length);
    for (const { parameters = [], responses } of operations) {
      for (const { name, in: place } of parameters)
        if (place !== "path") expect(Object.keys({ ...QUERY, ...REQUEST_HEADERS })).toContain(name);
      for (const { headers } of Object.values<Json>(responses)) expect(headers).toHaveProperty("Starling-Node");
    }
    const read = paths["/v1/kv/{bucket}/{key}"].get.responses[200];
    expect(read.headers["Starling-Staleness"]).toEqual({ $ref: "#/components/headers/Starling-Staleness" });
    expect(components.headers["Starling-Staleness"].description).toMatch(/^How old/);
  });
});

const json = (data: unknown): RequestInit => body(data);
const ops = json({ ops: [{ op: "increment" }] });
const merge = { headers: { "content-type": "application/merge-patch+json" }, body: '{"a":1}' };
const lines = { headers: { "content-type": "application/x-ndjson" }, body: '{"bucket":"b","key":"i","value":1}\n{}' };
const items = [
  { action: "put", bucket: "b", key: "x", value: 1 },
  { action: "ops", bucket: "b", key: "n", ops: [{ op: "increment" }] },
  { action: "get", bucket: "b", key: "text" },
  { action: "get", bucket: "b", key: "none" },
];

const SINCE_EVER = { author: "anonymous", from: "2020-01-01T00:00:00Z" };

const CARTS = {
  bucket: "carts",
  columns: [{ name: "total", type: "integer" as const, path: ["total"] }],
  indexes: [["total"]],
};
const queries: QueriesApi = {
  tables: () => [{ table: "carts", version: 1, declaration: CARTS }],
  statuses: async () => [
    { table: "carts", version: 1, declaration: CARTS, state: "ready", done: 1, total: 1, behind: 0, problem: null },
  ],
  run: async () => ({ columns: [{ name: "total", type: "integer" }], rows: [[1], [null]] }),
  subscribe: () => Promise.reject(new Error("nobody asks for it here")),
};

const HASH = "0".repeat(64);
const authority = { key: HASH, certificate: "AAAA", bridge: null, trusted: true };
const certificate = { key: HASH, authority: HASH, generation: 0, fromMs: 0, untilMs: 1 };
const security: ClusterSecurity = {
  authorities: "",
  fingerprint: "abc",
  mayIssue: true,
  admit: () => Promise.reject(new Error("nobody asks for it here")),
  introduce: async () => undefined,
  makeGossipKey: () => HASH,
  makeAuthority: async () => authority,
  found: async (_, agree) => {
    const gossipKeys = { now: HASH, next: null, last: null };
    await agree({ authorities: [authority], gossipKeys, generation: 0, plain: true });
  },
};

const run: BackupRun = {
  id: "backup-1",
  isFull: false,
  to: "/backups",
  progress: { startedMs: 0, rows: 1, entries: 2, partitionsDone: 64, partitions: 64, storedBytes: 100 },
  ended: { atMs: 1, made: null, reason: "no room" },
};
const newest = { name: "20300101T000000.000Z-eu-1-0", atMs: 0 };
const backups: NonNullable<HttpDeps["backups"]> = {
  begin: () => run,
  view: () => ({ to: "/backups", everyMs: 900_000, newest, isLate: false, run, trouble: "no room", failures: 1 }),
};

/** Good calls in an order in which each succeeds, by route; `ID` stands for a conflict's id. */
const CALLS: readonly (readonly [route: string, path: string, init?: RequestInit])[] = [
  ["get /v1/kv", "/v1/kv"],
  ["get /v1/kv/{bucket}", "/v1/kv/b?values&limit=2"],
  ["get /v1/kv/{bucket}/{key}", "/v1/kv/b/k?view=record"],
  ["post /v1/ops/{bucket}/{key}", "/v1/ops/b/n", ops],
  ["patch /v1/kv/{bucket}/{key}", "/v1/kv/b/json", merge],
  ["post /v1/ops/{bucket}/{key}", "/v1/ops/b/seats", json({ ops: [{ op: "bound", value: 3, min: 0 }] })],
  [
    "post /v1/holds/{bucket}/{key}",
    "/v1/holds/b/hold?ttl=1h",
    json({ op: "take", counter: { bucket: "b", key: "seats" } }),
  ],
  ["post /v1/batch", "/v1/batch", json({ items })],
  ["get /v1/receipts/{id}", "/v1/receipts/RECEIPT"],
  ["post /v1/import", "/v1/import", lines],
  ["get /v1/explain/{bucket}/{key}", "/v1/explain/b/k"],
  ["get /v1/explain/{bucket}/{key}", "/v1/explain/b/gone"],
  ["get /v1/explain/{bucket}/{key}", "/v1/explain/b/n"],
  ...["/v1/conflicts", "/cluster/conflicts"].flatMap((at) => [
    [`get ${at}`, `${at}?limit=1`] as const,
    [`get ${at}/summary`, `${at}/summary`] as const,
    [`get ${at}/summary/fields`, `${at}/summary/fields`] as const,
    [`get ${at}/{id}`, `${at}/ID`] as const,
    [`post ${at}/resolve`, `${at}/resolve?dryRun&olderThanMs=0`, json({ take: "shown" })] as const,
    [`post ${at}/{id}/resolve`, `${at}/ID/resolve?dryRun`, json({ value: 1 })] as const,
  ]),
  ["post /v1/conflicts/{id}/resolve", "/v1/conflicts/ID/resolve", json({ value: 1 })],
  ...["/v1/conflicts", "/cluster/conflicts"].flatMap((at) => [
    [`get ${at}/{id}/settled`, `${at}/ID/settled`] as const,
    [`post ${at}/{id}/undo`, `${at}/ID/undo?dryRun`, json({})] as const,
  ]),
  ["post /v1/conflicts/{id}/undo", "/v1/conflicts/ID/undo", json({ reason: "too fast" })],
  ["get /v1/history/{bucket}/{key}", "/v1/history/b/k"],
  ["get /v1/documents/{bucket}/{key}", "/v1/documents/b/doc"],
  ["get /v1/documents/{bucket}/{key}/history", "/v1/documents/b/doc/history"],
  ["post /v1/documents/{bucket}/{key}/undo", "/v1/documents/b/doc/undo?dryRun", json(SINCE_EVER)],
  ["get /cluster/status", "/cluster/status"],
  ["get /cluster/nodes", "/cluster/nodes"],
  ["get /cluster/peers", "/cluster/peers"],
  ["get /cluster/nodes/{id}", "/cluster/nodes/us-1"],
  ["get /cluster/health", "/cluster/health"],
  ["post /cluster/sync", "/cluster/sync"],
  ["get /cluster/sync/status", "/cluster/sync/status"],
  ["get /cluster/last-hour", "/cluster/last-hour"],
  ["get /cluster/debug", "/cluster/debug"],
  ["get /cluster/debug/{id}", "/cluster/debug/eu-1"],
  ["get /cluster/performance", "/cluster/performance"],
  ["get /cluster/load", "/cluster/load"],
  ["get /cluster/reach", "/cluster/reach"],
  ["get /cluster/rtt", "/cluster/rtt?to=us-1"],
  ["get /cluster/gossip/keys", "/cluster/gossip/keys"],
  ["post /cluster/gossip/keys", "/cluster/gossip/keys", json({ operation: "use", key: "AAAAAAAAAAAAAAAAAAAAAA==" })],
  ["get /cluster/gossip/seeds", "/cluster/gossip/seeds"],
  ["post /cluster/repair", "/cluster/repair"],
  ["post /cluster/repair/accept", "/cluster/repair/accept"],
  ["post /cluster/stock/reclaim", "/cluster/stock/reclaim"],
  ["get /cluster/repair", "/cluster/repair"],
  ["get /v1/operations/{id}", "/v1/operations/repair-1"],
  ["post /v1/backup", "/v1/backup", json({})],
  ["get /v1/backup", "/v1/backup"],
  ["get /v1/partitions", "/v1/partitions"],
  ["get /v1/partitions/{id}", "/v1/partitions/1"],
  ["get /v1/dev/network", "/v1/dev/network"],
  ["put /v1/dev/network", "/v1/dev/network", json({ cut: [["eu", "us"]], delayMs: { "eu-us": 80 } })],
  ["get /cluster/leader", "/cluster/leader"],
  ["get /cluster/consensus", "/cluster/consensus"],
  ["post /cluster/snapshot", "/cluster/snapshot"],
  ["get /cluster/upgrade", "/cluster/upgrade"],
  ["post /cluster/upgrade/finalize", "/cluster/upgrade/finalize?dryRun", json({ cluster: "test" })],
  ["put /v1/config/texts/{id}", "/v1/config/texts/access", json({ admins: ["ada"] })],
  ["get /v1/config/texts", "/v1/config/texts"],
  ["get /v1/config/texts/{id}", "/v1/config/texts/access"],
  ["get /v1/config/texts/{id}/history", "/v1/config/texts/access/history"],
  ["get /v1/config", "/v1/config"],
  ["post /v1/reload", "/v1/reload"],
  [
    "put /v1/config/autopilot",
    "/v1/config/autopilot",
    json({ on: true, deadAfterMs: 60_000, stabiliseMs: 0, votersMax: 3 }),
  ],
  ["delete /v1/kv/{bucket}", "/v1/kv/b?prefix=none&dryRun"],
  ["delete /v1/kv/{bucket}", "/v1/kv/b?prefix=none"],
  ["put /v1/buckets/{bucket}", "/v1/buckets/carts", json({ ttl: "30d" })],
  ["get /v1/buckets/{bucket}", "/v1/buckets/carts"],
  ...["put", "get"].map((how) => [`${how} /v1/buckets/{bucket}/key`, "/v1/buckets/patients/key"] as const),
  ["delete /v1/buckets/{bucket}/key", "/v1/buckets/patients/key?dryRun"],
  ["put /v1/tables/{id}", "/v1/tables/carts", json(CARTS)],
  ["get /v1/tables", "/v1/tables"],
  ["get /v1/tables/{id}", "/v1/tables/carts"],
  ["post /v1/query", "/v1/query", json({ sql: "SELECT total FROM carts" })],
  ["post /v1/schemas/{bucket}/try", "/v1/schemas/b/try", json({ type: "null" })],
  ["put /v1/schemas/{bucket}", "/v1/schemas/b?prefix=task/", json({ type: "object" })],
  ["get /v1/schemas", "/v1/schemas"],
  ["get /v1/schemas/{bucket}", "/v1/schemas/b?prefix=task/"],
  ["get /v1/schemas/{bucket}/history", "/v1/schemas/b/history?prefix=task/"],
  ["get /v1/invalid-records", "/v1/invalid-records"],
  ["put /v1/policies/{bucket}", "/v1/policies/carts", json({ show: "region-order", regions: ["eu"] })],
  ["put /cluster/conflicts/policies", "/cluster/conflicts/policies", json({ bucket: "b", policy: { show: "min" } })],
  ["get /v1/policies", "/v1/policies"],
  ["get /cluster/conflicts/policies", "/cluster/conflicts/policies"],
  ["post /v1/policies/{bucket}/simulate", "/v1/policies/b/simulate", json({ show: "fww" })],
  ["get /v1/policies/{bucket}", "/v1/policies/carts"],
  ["get /v1/policies/{bucket}", "/v1/policies/other"],
  ["get /v1/policies/{bucket}/history", "/v1/policies/carts/history"],
  ["post /cluster/tokens", "/cluster/tokens", json({})],
  ["get /cluster/tokens", "/cluster/tokens"],
  ["put /cluster/nodes/{id}/maintenance", "/cluster/nodes/us-1/maintenance"],
  ["delete /cluster/nodes/{id}/maintenance", "/cluster/nodes/us-1/maintenance"],
  ["post /cluster/join", "/cluster/join", json({ token: "TOKEN", node: AP })],
  ["post /cluster/leave", "/cluster/leave", json({ node: "ap-1", cluster: "test" })],
  ["post /cluster/nodes/{id}/drain", "/cluster/nodes/us-1/drain?dryRun"],
  ["post /cluster/nodes/{id}/drain", "/cluster/nodes/us-1/drain"],
  ["get /cluster/nodes/{id}", "/cluster/nodes/us-1"],
  ["get /v1/operations/{id}", "/v1/operations/drain-us-1"],
  ["delete /cluster/nodes/{id}/drain", "/cluster/nodes/us-1/drain"],
  ["post /cluster/nodes/{id}/decommission", "/cluster/nodes/us-1/decommission?dryRun"],
  ["post /cluster/nodes/{id}/decommission", "/cluster/nodes/us-1/decommission"],
  ["delete /v1/operations/{id}", "/v1/operations/drain-us-1"],
  ["post /cluster/leave", "/cluster/leave", json({ node: "us-1", cluster: "test" })],
  ["delete /cluster/leave/{id}", "/cluster/leave/us-1?cluster=test&dryRun"],
  ["post /cluster/nodes/{id}/remove", "/cluster/nodes/us-1/remove?evenAlive", json({ cluster: "test" })],
  ["put /v1/roles/{id}", "/v1/roles/till", json({ grants: [{ verb: "write", bucketPrefix: "shop" }] })],
  ["get /v1/roles", "/v1/roles"],
  ["get /v1/roles/{id}/history", "/v1/roles/till/history"],
  ["post /v1/roles/{id}/try", "/v1/roles/till/try", json({ cases: [{ as: "a", verb: "read", record: "b/k" }] })],
  ["post /v1/tokens", "/v1/tokens", json({ roles: ["till", "reader"], label: "ci" })],
  ["post /v1/tokens/{id}/renew", "/v1/tokens/APITOKEN/renew"],
  ["get /v1/tokens", "/v1/tokens"],
  ["put /v1/limits/{id}", "/v1/limits/ci", json({ writes: 100, streams: 2 })],
  ["get /v1/services", "/v1/services"],
  ["post /v1/locks/{id}", "/v1/locks/other?level=node", json({ ttl: "1m" })],
  ["put /v1/locks/{id}", "/v1/locks/job?level=node", json({ ttl: "1m", lease: "LEASE" })],
  ["get /v1/locks/{id}", "/v1/locks/job?level=node"],
  ["get /v1/limits", "/v1/limits"],
  ["put /v1/issuers/{id}", "/v1/issuers/shop", json({ url: "https://a.test", audiences: ["a"], roles: ["reader"] })],
  ["get /v1/issuers/{id}", "/v1/issuers/shop"],
  ["get /v1/issuers", "/v1/issuers"],
  ["get /v1/login", "/v1/login"],
  ["post /v1/login", "/v1/login", json({ token: "APISECRET" })],
  ["post /cluster/offer", "/cluster/offer?proof=PROOF", { headers: { "content-type": "application/octet-stream" } }],
  ["post /cluster/security", "/cluster/security", json({})],
  ["post /cluster/security/rotate", "/cluster/security/rotate", json({ what: "gossip-key" })],
  ["post /cluster/security/finalize", "/cluster/security/finalize", json({})],
  ["get /cluster/security", "/cluster/security"],
  ["get /health/ready", "/health/ready"],
  ["get /readyz", "/readyz"],
  ["get /openapi.json", "/openapi.json"],
];

/** With a record of each kind, a conflict, and a key that was deleted. */
async function nodeWithAll(): Promise<Node> {
  const gossip = { ...testConfig().gossip, keys: [new Uint8Array(16)] };
  const [node, other] = [makeNode(0, { config: { gossip }, deps: { queries, security, backups } }), makeNode(1)];
  await node.call("PUT", "/v1/kv/b/json", json({ a: 0 }));
  await node.call("PUT", "/v1/kv/b/text", { body: "text" });
  await node.call("PUT", "/v1/documents/b/doc", { headers: { "content-type": "text/plain" }, body: "text" });
  await node.call("PUT", "/v1/kv/b/gone", { body: "x" });
  await node.call("DELETE", "/v1/kv/b/gone", { headers: { "starling-reason": "old" } });
  for (const one of [node, other]) await one.call("PUT", "/v1/kv/b/k", { body: one.replica.node });
  exchange(node, other);
  const load = { requestsPerSecond: 3, writesPerSecond: 1.5, answeredMs: 2, conflicts: 1, diskFreeBytes: null };
  const condition = { ready: true, checks: [], disk: "ample", behindEntries: 0, load } as const;
  node.others.reports.set("us-1", { ...condition, atMs: node.nowMs });
  node.others.lastHour.note("us-1", condition);
  const said = { by: "test", reason: null, ifVersion: null };
  for (const member of node.plane.state?.members.keys() ?? [])
    await node.plane.propose({ kind: "certify", member, certificate, ...said });
  await node.plane.propose({ kind: "set-placement", minOwners: 1, by: "test", reason: null, ifVersion: null });
  return node;
}

test("what routes answer is as their types say, with nothing that they don't name", async () => {
  const node = await nodeWithAll();
  const id = (await node.json("GET", "/v1/conflicts")).conflicts[0].id;
  const token = await tokenOf(node);
  const api = await node.json("POST", "/v1/tokens", { roles: ["reader"] });
  const { receipt } = await node.json("PUT", "/v1/kv/b/text?w=all&timeoutMs=0", "text");
  const { lease } = await node.json("POST", "/v1/locks/job?level=node", { ttl: "1m" });
  const proof = node.plane.state?.cluster.saltProof ?? "";
  const seen = new Set(CALLS_ABOUT_HOMES.map(([route]) => `${route} 200`));
  // This node has no chunks. The client in test/db/files/kit.ts parses each such answer by its schema.
  seen.add("get /v1/uploads/{bucket}/{key} 200");
  const wrong: unknown[] = [];
  for (const [route, path, init = {}] of CALLS) {
    const [method = ""] = route.split(" ");
    const given =
      typeof init.body === "string"
        ? { ...init, body: init.body.replace("APISECRET", api.secret).replace("TOKEN", token).replace("LEASE", lease) }
        : init;
    const real = path
      .replace("APITOKEN", api.token)
      .replace("ID", id)
      .replace("RECEIPT", receipt)
      .replace("PROOF", proof);
    const response = await node.call(method.toUpperCase(), real, given);
    const answer: Json = await response.json();
    const schema = jsonOf(DECLARED[route], response.status);
    // A member that the type doesn't name is left out by it.
    const typed = schema?.safeParse(answer);
    if (!isDeepStrictEqual(typed?.data, answer))
      wrong.push({ route, status: response.status, answer, error: typed?.error });
    seen.add(`${route} ${response.status}`);
  }
  expect(wrong).toEqual([]);
  // Calls under names of other systems answer as ours do.
  const own = Object.entries(DECLARED).filter(([route]) => !(route in ELSEWHERE));
  const typed = own.filter(([, described]) => jsonOf(described, 200) || jsonOf(described, 202));
  expect(
    typed.map(([route]) => route).filter((route) => ![...seen].some((one) => one.startsWith(`${route} 2`))),
  ).toEqual([]);
});
